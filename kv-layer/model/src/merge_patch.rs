//! Partial updates of a row: JSON Merge Patch, RFC 7396.
//!
//! Fields that are not named keep their bytes and their places.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::{Result, json};

/// So deep a change may go.
const DEEPEST: usize = 100;
/// So many fields are tried one by one where a row does not read with all of them.
const MAX_TRIED: usize = 100;

/// A row with the fields of `change`: each takes the place of the row's own, an object is merged into the one there, `null`
/// takes a field away.
pub fn merge(row: &[u8], change: &[u8]) -> Result<Vec<u8>> {
    let (row, change) = (
        Object::parse("the stored row", row)?,
        Object::parse("the patch", change)?,
    );
    merged(row, change, DEEPEST).map(String::into_bytes)
}

/// `new`, with the fields that `stored` has and `known` does not: whoever wrote `known` of the stored row does not know them. Those
/// are left out with which the row does not read any more (`reads`), such as a field under an older name. `None` where there are
/// none.
pub fn with_unknown(new: &[u8], known: &[u8], stored: &[u8], reads: impl Fn(&[u8]) -> bool) -> Result<Option<Vec<u8>>> {
    let Some(whole) = with_all(new, known, stored)? else {
        return Ok(None);
    };
    if reads(&whole) {
        return Ok(Some(whole));
    }
    // One after the other: each is there or not.
    let (mut kept, mut any) = (new.to_vec(), false);
    for (name, value) in Object::parse("the stored row", stored)?.into_fields().take(MAX_TRIED) {
        let mut one = Object::default();
        one.set(name, Some(value));
        if let Some(with_one) = with_all(&kept, known, one.into_json().as_bytes())?.filter(|with_one| reads(with_one)) {
            (kept, any) = (with_one, true);
        }
    }
    Ok(any.then_some(kept))
}

fn with_all(new: &[u8], known: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>> {
    let (new, known) = (Object::parse("the row", new)?, Object::parse("the row", known)?);
    Ok(add_unknown(new, &known, Object::parse("the stored row", stored)?, DEEPEST).map(String::into_bytes))
}

/// `None` if there are no unknown fields.
fn add_unknown<'j>(mut new: Object<'j>, known: &Object<'_>, stored: Object<'j>, deep: usize) -> Option<String> {
    let mut any = false;
    for (name, value) in stored.into_fields() {
        let replacement = match (new.get(&name), known.get(&name)) {
            (None, None) => Some(value),
            // A list that was left as it was keeps what its elements have beyond what is known.
            (Some(of_new), Some(of_known)) if value.starts_with('[') && of_new == of_known => {
                Some(value).filter(|value| value != of_new)
            }
            (Some(of_new), Some(of_known)) if deep > 0 => match [of_new, of_known, &*value].map(Object::of) {
                [Some(new), Some(known), Some(stored)] => add_unknown(new, &known, stored, deep - 1).map(Cow::Owned),
                _ => None,
            },
            _ => None,
        };
        if replacement.is_some() {
            new.set(name, replacement);
            any = true;
        }
    }
    any.then(|| new.into_json())
}

fn merged<'j>(mut object: Object<'j>, change: Object<'j>, deep: usize) -> Result<String> {
    if deep == 0 {
        bail!("the patch is nested more than {DEEPEST} levels deep");
    }
    for (name, value) in change.into_fields() {
        let value = match &*value {
            "null" => None,
            inner if inner.starts_with('{') => {
                let old = object.get(&name).filter(|old| old.starts_with('{')).unwrap_or("{}");
                let old = Object::parse("a field of the stored row", old.as_bytes())?;
                Some(merged(old, Object::parse("the patch", inner.as_bytes())?, deep - 1)?.into())
            }
            _ => Some(value),
        };
        object.set(name, value);
    }
    Ok(object.into_json())
}

/// An object's fields in their order, each once. Values are JSON text.
#[derive(Default)]
struct Object<'j> {
    /// Without a value where one was taken away.
    fields: Vec<(Cow<'j, str>, Option<Cow<'j, str>>)>,
    places: HashMap<Cow<'j, str>, usize>,
}

impl<'j> Object<'j> {
    /// If a name is repeated, its last value wins.
    fn of(text: &'j str) -> Option<Self> {
        let mut object = Object::default();
        for (name, value) in json::members(text)? {
            object.set(name, Some(value.into()));
        }
        Some(object)
    }

    fn parse(what: &str, bytes: &'j [u8]) -> Result<Self> {
        let object = str::from_utf8(bytes).ok().and_then(Object::of);
        object.ok_or_else(|| json::not_an_object(what, bytes))
    }

    fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = &self.fields[*self.places.get(name)?];
        value.as_deref()
    }

    fn set(&mut self, name: Cow<'j, str>, value: Option<Cow<'j, str>>) {
        match self.places.get(&name) {
            Some(place) => self.fields[*place].1 = value,
            None => {
                self.places.insert(name.clone(), self.fields.len());
                self.fields.push((name, value));
            }
        }
    }

    fn into_fields(self) -> impl Iterator<Item = (Cow<'j, str>, Cow<'j, str>)> {
        self.fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    fn into_json(self) -> String {
        let mut text = String::from("{");
        for (name, value) in self.into_fields() {
            let comma = if text.len() > 1 { "," } else { "" };
            let name = serde_json::to_string(&name).expect("a string can be serialized");
            text.extend([comma, &name, ":", &value]);
        }
        text + "}"
    }
}

#[cfg(test)]
mod tests {
    fn merge(row: &str, change: &str) -> String {
        String::from_utf8(super::merge(row.as_bytes(), change.as_bytes()).unwrap()).unwrap()
    }

    /// The cases of RFC 7396, Appendix A, whose both sides are objects.
    #[test]
    fn changes_are_merged_as_the_standard_says() {
        for (row, change, expected) in [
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
            assert_eq!(merge(row, change), expected, "{row} {change}");
        }
    }

    #[test]
    fn other_fields_keep_their_bytes_and_places() {
        let row = r#"{"z":1.10,"big":123456789012345678901234567890,"a":{"y":"\u00e9","x":2},"n":1}"#;
        assert_eq!(
            merge(row, r#"{"n":2,"a":{"x":3}}"#),
            r#"{"z":1.10,"big":123456789012345678901234567890,"a":{"y":"\u00e9","x":3},"n":2}"#
        );
        assert_eq!(merge(r#" {"a":1,"a":2,"b":3}"#, "{}"), r#"{"a":2,"b":3}"#);
    }

    #[test]
    fn fields_that_a_writer_does_not_know_stay() {
        // As a type that also reads `old` where it has `name`.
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
    fn what_cannot_be_merged_is_an_error() {
        let deep = format!("{}1{}", r#"{"a":"#.repeat(200), "}".repeat(200));
        for (row, change) in [
            ("{}", "[]"),
            ("{}", "x"),
            ("{}", "{"),
            ("[1]", "{}"),
            ("{\"a\":}", "{}"),
            ("{}", deep.as_str()),
        ] {
            assert!(
                super::merge(row.as_bytes(), change.as_bytes()).is_err(),
                "{row} {change}"
            );
        }
        assert!(super::merge(b"{}", b"{\"\xff\":1}").is_err());
    }
}
