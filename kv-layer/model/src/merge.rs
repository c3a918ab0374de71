//! Changes to a row as a part of one: JSON Merge Patch, RFC 7396.
//!
//! Fields that are not named keep their bytes and their places.

use std::collections::HashMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde::ser::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::{Error, Result};

/// So deep a change may go.
const DEEPEST: usize = 100;
/// So many fields are tried one by one where a row does not read with all of them.
const MAX_TRIED: usize = 100;

/// A row with the fields of `change`: each takes the place of the row's own, an object is merged into the one there, `null`
/// takes a field away.
pub fn merge(row: &[u8], change: &[u8]) -> Result<Vec<u8>> {
    let text = |what: &str, json: &[u8]| {
        let text = std::str::from_utf8(json).map_err(|error| Error::invalid(format!("{what} is no text: {error}")))?;
        match text.trim_start().starts_with('{') {
            true => Ok(text.to_owned()),
            false => Err(Error::invalid(format!("{what} is no JSON object"))),
        }
    };
    merged(&text("the row", row)?, &text("the change", change)?, DEEPEST).map(String::into_bytes)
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
    let broken = |error: serde_json::Error| Error::invalid(error.to_string());
    let (mut kept, mut any) = (new.to_vec(), false);
    let stored: Object = serde_json::from_slice(stored).map_err(broken)?;
    for (name, value) in stored.into_fields().take(MAX_TRIED) {
        let mut one = Object::default();
        one.set(name, Some(value));
        let one = serde_json::to_vec(&one).map_err(broken)?;
        if let Some(with_one) = with_all(&kept, known, &one)?.filter(|with_one| reads(with_one)) {
            (kept, any) = (with_one, true);
        }
    }
    Ok(any.then_some(kept))
}

fn with_all(new: &[u8], known: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>> {
    let object = |json: &[u8]| {
        serde_json::from_slice::<Object>(json).map_err(|error| Error::invalid(format!("no JSON object: {error}")))
    };
    let mut new = object(new)?;
    let has_unknown = add_unknown(&mut new, &object(known)?, object(stored)?, DEEPEST)?;
    if !has_unknown {
        return Ok(None);
    }
    let whole = serde_json::to_vec(&new).map_err(|error| Error::invalid(error.to_string()))?;
    Ok(Some(whole))
}

/// Whether there were any.
fn add_unknown(new: &mut Object, known: &Object, stored: Object, deep: usize) -> Result<bool> {
    let inner = |value: &RawValue| serde_json::from_str::<Object>(value.get()).ok();
    let mut any = false;
    for (name, value) in stored.into_fields() {
        match (new.get(&name), known.get(&name)) {
            (None, None) => {
                new.set(name, Some(value));
                any = true;
            }
            // A list that was left as it was keeps what its elements have beyond what is known.
            (Some(of_new), Some(of_known)) if value.get().starts_with('[') && of_new.get() == of_known.get() => {
                any |= value.get() != of_new.get();
                new.set(name, Some(value));
            }
            (Some(of_new), Some(of_known)) if deep > 0 && value.get().starts_with('{') => {
                if let (Some(mut inside), Some(known), Some(stored)) = (inner(of_new), inner(of_known), inner(&value))
                    && add_unknown(&mut inside, &known, stored, deep - 1)?
                {
                    let text = serde_json::to_string(&inside);
                    let raw = text.and_then(RawValue::from_string);
                    new.set(name, Some(raw.map_err(|error| Error::invalid(error.to_string()))?));
                    any = true;
                }
            }
            _ => {}
        }
    }
    Ok(any)
}

fn merged(old: &str, change: &str, deep: usize) -> Result<String> {
    let refused = |error: serde_json::Error| Error::invalid(format!("the change cannot be merged: {error}"));
    if deep == 0 {
        return Err(Error::invalid(format!(
            "the change is more than {DEEPEST} objects deep"
        )));
    }
    let mut object = match old.trim_start().starts_with('{') {
        true => serde_json::from_str(old)
            .map_err(|error| Error::invalid(format!("what is stored is no JSON object: {error}: write it anew")))?,
        false => Object::default(),
    };
    let change: Object = serde_json::from_str(change).map_err(refused)?;
    for (name, value) in change.into_fields() {
        let value = match value.get() {
            "null" => None,
            inner if inner.starts_with('{') => {
                let old = object.get(&name).map_or("null", RawValue::get);
                Some(RawValue::from_string(merged(old, inner, deep - 1)?).map_err(refused)?)
            }
            _ => Some(value),
        };
        object.set(name, value);
    }
    serde_json::to_string(&object).map_err(refused)
}

/// An object's fields in their order, each once.
#[derive(Default)]
struct Object {
    /// Without a value where one was taken away.
    fields: Vec<(String, Option<Box<RawValue>>)>,
    places: HashMap<String, usize>,
}

impl Object {
    fn get(&self, name: &str) -> Option<&RawValue> {
        let (_, value) = &self.fields[*self.places.get(name)?];
        value.as_deref()
    }

    fn set(&mut self, name: String, value: Option<Box<RawValue>>) {
        match self.places.get(&name) {
            Some(place) => self.fields[*place].1 = value,
            None => {
                self.places.insert(name.clone(), self.fields.len());
                self.fields.push((name, value));
            }
        }
    }

    fn into_fields(self) -> impl Iterator<Item = (String, Box<RawValue>)> {
        self.fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(object: D) -> Result<Self, D::Error> {
        object.deserialize_map(Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Object;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Object, A::Error> {
        let mut object = Object::default();
        while let Some((name, value)) = fields.next_entry()? {
            // The last of several with one name counts.
            object.set(name, Some(value));
        }
        Ok(object)
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let there = self
            .fields
            .iter()
            .filter_map(|(name, value)| Some((name, value.as_ref()?)));
        serializer.collect_map(there)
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
