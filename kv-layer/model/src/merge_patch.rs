//! Partial updates of a row: JSON Merge Patch, RFC 7396.
//!
//! Fields that the patch does not mention keep their exact text and position.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::{Result, json};

/// Maximum nesting depth of a patch.
const MAX_DEPTH: usize = 100;
/// Maximum number of fields to try individually if a row does not deserialize with all its unknown fields.
const MAX_FIELDS_TRIED: usize = 100;

/// Applies a merge patch to a row: values replace the row's fields, objects are merged recursively, and `null` removes
/// a field.
pub fn merge(row: &[u8], patch: &[u8]) -> Result<Vec<u8>> {
    let (row, patch) = (
        Object::parse("the stored row", row)?,
        Object::parse("the patch", patch)?,
    );
    apply_patch(row, patch, MAX_DEPTH).map(String::into_bytes)
}

/// Returns `new` plus the fields that the writer's type does not know: those in `stored` but not in `known`, which is
/// the stored row as that type serializes it. Drops fields that make `decodes` fail, such as a field under its former
/// name. Returns `None` if there is nothing to add.
pub fn with_unknown(
    new: &[u8],
    known: &[u8],
    stored: &[u8],
    decodes: impl Fn(&[u8]) -> bool,
) -> Result<Option<Vec<u8>>> {
    let Some(whole) = with_all_unknown_fields(new, known, stored)? else {
        return Ok(None);
    };
    if decodes(&whole) {
        return Ok(Some(whole));
    }
    // Add the fields one at a time, keeping those with which the row still decodes.
    let (mut kept, mut changed) = (new.to_vec(), false);
    for (name, value) in Object::parse("the stored row", stored)?
        .into_fields()
        .take(MAX_FIELDS_TRIED)
    {
        let mut one = Object::default();
        one.set(name, Some(value));
        if let Some(with_one) =
            with_all_unknown_fields(&kept, known, one.into_json().as_bytes())?.filter(|with_one| decodes(with_one))
        {
            (kept, changed) = (with_one, true);
        }
    }
    Ok(changed.then_some(kept))
}

fn with_all_unknown_fields(new: &[u8], known: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>> {
    let (new, known) = (Object::parse("the row", new)?, Object::parse("the row", known)?);
    Ok(add_unknown_fields(new, &known, Object::parse("the stored row", stored)?, MAX_DEPTH).map(String::into_bytes))
}

/// Returns `None` if there are no unknown fields.
fn add_unknown_fields<'j>(mut new: Object<'j>, known: &Object<'_>, stored: Object<'j>, depth: usize) -> Option<String> {
    let mut changed = false;
    for (name, value) in stored.into_fields() {
        let replacement = match (new.get(&name), known.get(&name)) {
            (None, None) => Some(value),
            // If the writer did not change an array, keep the stored one, including its elements' unknown fields.
            (Some(of_new), Some(of_known)) if value.starts_with('[') && of_new == of_known => {
                Some(value).filter(|value| value != of_new)
            }
            (Some(of_new), Some(of_known)) if depth > 0 => match [of_new, of_known, &*value].map(Object::from_json) {
                [Some(new), Some(known), Some(stored)] => {
                    add_unknown_fields(new, &known, stored, depth - 1).map(Cow::Owned)
                }
                _ => None,
            },
            _ => None,
        };
        if replacement.is_some() {
            new.set(name, replacement);
            changed = true;
        }
    }
    changed.then(|| new.into_json())
}

fn apply_patch<'j>(mut object: Object<'j>, patch: Object<'j>, depth: usize) -> Result<String> {
    if depth == 0 {
        bail!("the patch is nested more than {MAX_DEPTH} levels deep");
    }
    for (name, value) in patch.into_fields() {
        let value = match &*value {
            "null" => None,
            inner if inner.starts_with('{') => {
                let old = object.get(&name).filter(|old| old.starts_with('{')).unwrap_or("{}");
                let old = Object::parse("a field of the stored row", old.as_bytes())?;
                Some(apply_patch(old, Object::parse("the patch", inner.as_bytes())?, depth - 1)?.into())
            }
            _ => Some(value),
        };
        object.set(name, value);
    }
    Ok(object.into_json())
}

/// An object's distinct fields in document order. Values are JSON text.
#[derive(Default)]
struct Object<'j> {
    /// A removed field has the value `None`.
    fields: Vec<(Name<'j>, Option<Cow<'j, str>>)>,
    positions: HashMap<Cow<'j, [u8]>, usize>,
}

/// A field's name. It need not be Unicode, because JSON allows unpaired surrogates.
struct Name<'j> {
    written: json::Text<'j>,
    unescaped: Cow<'j, [u8]>,
}

impl<'j> Object<'j> {
    /// If a name is repeated, its last value wins.
    fn from_json(text: &'j str) -> Option<Self> {
        let mut object = Object::default();
        json::each_member(text, |written, value| {
            let unescaped = written.to_bytes();
            object.set(Name { written, unescaped }, Some(value.into()));
        })?;
        Some(object)
    }

    fn parse(what: &str, bytes: &'j [u8]) -> Result<Self> {
        let object = str::from_utf8(bytes).ok().and_then(Object::from_json);
        object.ok_or_else(|| json::not_an_object(what, bytes))
    }

    fn get(&self, name: &Name<'_>) -> Option<&str> {
        let (_, value) = &self.fields[*self.positions.get(&*name.unescaped)?];
        value.as_deref()
    }

    fn set(&mut self, name: Name<'j>, value: Option<Cow<'j, str>>) {
        match self.positions.get(&name.unescaped) {
            Some(index) => self.fields[*index].1 = value,
            None => {
                self.positions.insert(name.unescaped.clone(), self.fields.len());
                self.fields.push((name, value));
            }
        }
    }

    fn into_fields(self) -> impl Iterator<Item = (Name<'j>, Cow<'j, str>)> {
        self.fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    fn into_json(self) -> String {
        let mut text = vec![b'{'];
        for (name, value) in self.into_fields() {
            text.extend((text.len() > 1).then_some(b','));
            name.written.push_to(&mut text);
            text.push(b':');
            text.extend_from_slice(value.as_bytes());
        }
        text.push(b'}');
        String::from_utf8(text).expect("all parts come from strings")
    }
}

#[cfg(test)]
mod tests {
    fn merge(row: &str, patch: &str) -> String {
        String::from_utf8(super::merge(row.as_bytes(), patch.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn names_with_unpaired_surrogates_are_kept_apart() {
        let merged = merge(r#"{"\ud800":1,"\ud801":2}"#, r#"{"\uD801":3,"a":4}"#);
        assert_eq!(merged, r#"{"\ud800":1,"\ud801":3,"a":4}"#);
    }

    /// The examples in RFC 7396, Appendix A, in which both inputs are objects.
    #[test]
    fn merge_follows_rfc_7396() {
        for (row, patch, expected) in [
            (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"b":"c"}"#, r#"{"a":"b","b":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"a":null}"#, "{}"),
            (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
            (r#"{"a":["b"]}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"c"}"#, r#"{"a":["b"]}"#, r#"{"a":["b"]}"#),
            (
                r#"{"a":{"b":"c"}}"#,
                r#"{"a":{"b":"d","c":null}}"#,
                r#"{"a":{"b":"d"}}"#,
            ),
            (r#"{"a":[{"b":"c"}]}"#, r#"{"a":[1]}"#, r#"{"a":[1]}"#),
            (r#"{"e":null}"#, r#"{"a":1}"#, r#"{"e":null,"a":1}"#),
            ("{}", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
        ] {
            assert_eq!(merge(row, patch), expected, "{row} {patch}");
        }
    }

    #[test]
    fn unpatched_fields_keep_text_and_position() {
        let row = r#"{"z":1.10,"big":123456789012345678901234567890,"a":{"y":"\u00e9","x":2},"n":1}"#;
        assert_eq!(
            merge(row, r#"{"n":2,"a":{"x":3}}"#),
            r#"{"z":1.10,"big":123456789012345678901234567890,"a":{"y":"\u00e9","x":3},"n":2}"#
        );
        assert_eq!(merge(r#" {"a":1,"a":2,"b":3}"#, "{}"), r#"{"a":2,"b":3}"#);
    }

    #[test]
    fn preserves_fields_unknown_to_writer() {
        // Simulates a type in which `old` is an alias of `name`.
        let reads = |json: &[u8]| {
            let json = str::from_utf8(json).unwrap();
            !(json.contains("\"old\"") && json.contains("\"name\""))
        };
        let with_unknown = |new: &str, known: &str, stored: &str| {
            let whole = super::with_unknown(new.as_bytes(), known.as_bytes(), stored.as_bytes(), reads).unwrap();
            whole.map(|whole| String::from_utf8(whole).unwrap())
        };
        let stored = r#"{"vip":true,"age":1,"at":{"zip":"1","floor":3},"tags":{"a":1},"nick":"x"}"#;
        let known = r#"{"age":1,"at":{"zip":"1"},"tags":{"a":1},"nick":"x","new":0}"#;
        assert_eq!(
            with_unknown(r#"{"age":2,"at":{"zip":"2"},"tags":{},"new":0}"#, known, stored).as_deref(),
            Some(r#"{"age":2,"at":{"zip":"2","floor":3},"tags":{},"new":0,"vip":true}"#)
        );
        assert_eq!(with_unknown(r#"{"age":2}"#, r#"{"age":1}"#, r#"{"age":1}"#), None);
        assert_eq!(
            with_unknown(r#"{"name":1}"#, r#"{"name":1}"#, r#"{"old":1,"vip":true}"#).as_deref(),
            Some(r#"{"name":1,"vip":true}"#)
        );
        let (new, known) = (r#"{"l":[{"a":1}],"n":2}"#, r#"{"l":[{"a":1}],"n":1}"#);
        assert_eq!(
            with_unknown(new, known, r#"{"l":[{"a":1,"b":2}],"n":1}"#).as_deref(),
            Some(r#"{"l":[{"a":1,"b":2}],"n":2}"#)
        );
        assert_eq!(
            with_unknown(r#"{"at":null}"#, r#"{"at":{}}"#, r#"{"at":{"x":1}}"#),
            None
        );
    }

    #[test]
    fn rejects_malformed_or_too_deep_input() {
        let depth = format!("{}1{}", r#"{"a":"#.repeat(200), "}".repeat(200));
        for (row, patch) in [
            ("{}", "[]"),
            ("{}", "x"),
            ("{}", "{"),
            ("[1]", "{}"),
            ("{\"a\":}", "{}"),
            ("{}", depth.as_str()),
        ] {
            assert!(super::merge(row.as_bytes(), patch.as_bytes()).is_err(), "{row} {patch}");
        }
        assert!(super::merge(b"{}", b"{\"\xff\":1}").is_err());
    }
}
