//! The scanner must agree with serde_json, because saved indexes contain values that serde_json parsed.

use std::collections::BTreeMap;
use std::fmt;

use proptest::prelude::*;
use serde::de::{Deserializer, Visitor};

use super::*;

/// Reads a string as bytes, which lets unpaired surrogates through.
struct AsBytes;

impl Visitor<'_> for AsBytes {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }
}

fn string() -> impl Strategy<Value = String> {
    r#""([a-cé😀 ]|x{20,70}|\\["\\/bfnrt]|\\u(d83d|de00|DBFF|dc00|00e9|0000|ffff)){0,12}""#
}

/// An object or array, valid or with up to two characters inserted or replaced.
fn document() -> impl Strategy<Value = String> {
    let array = |values: Vec<String>| format!("[{}]", values.join(", "));
    let object = |fields: Vec<(String, String)>| {
        let fields: Vec<_> = fields.iter().map(|(name, value)| format!("{name}: {value}")).collect();
        format!("{{{}}}", fields.join(","))
    };
    let leaf = prop_oneof![
        string(),
        r"null|true|false|-?(0|[1-9][0-9]{0,3})(\.[0-9])?(e-?[0-9]{1,3})?"
    ];
    let value = leaf.prop_recursive(3, 12, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(array),
            prop::collection::vec((string(), inner), 0..4).prop_map(object),
        ]
    });
    let letter = prop::sample::select("\"\\{}[],:0-.eu \n\u{1}é".chars().collect::<Vec<_>>());
    let edits = prop::collection::vec((any::<prop::sample::Index>(), letter, 0..2_usize), 0..3);
    (value, edits).prop_map(|(value, edits)| {
        let mut letters: Vec<_> = value.chars().collect();
        for (at, letter, replaced) in edits {
            let at = at.index(letters.len());
            letters.splice(at..at + replaced, [letter]);
        }
        letters.into_iter().collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn strings_are_unescaped_as_serde_json_does(string in string()) {
        let expected = serde_json::Deserializer::from_str(&string).deserialize_bytes(AsBytes).unwrap();
        let text = Text::of(string.as_bytes()).unwrap();
        prop_assert_eq!(text.unescaped(&mut Vec::new()).to_vec(), expected.clone());
        prop_assert_eq!(text.to_str().map(Cow::into_owned), serde_json::from_str::<String>(&string).ok());
        prop_assert_eq!(text.read(&mut Vec::new()).is_some(), text.to_str().is_some());
        prop_assert_eq!(string_lossy(&string).unwrap(), String::from_utf8_lossy(&expected));
    }

    #[test]
    fn documents_are_split_as_serde_json_does(document in document()) {
        prop_assert_eq!(is_value(document.as_bytes()), serde_json::from_str::<&RawValue>(&document).is_ok());
        let array = serde_json::from_str::<Vec<&RawValue>>(&document).ok();
        prop_assert_eq!(elements(&document), array.map(|all| all.into_iter().map(RawValue::get).collect()));
        let object = serde_json::from_str::<BTreeMap<Cow<'_, str>, &RawValue>>(&document).ok();
        let object = object.map(|all| all.into_iter().map(|(name, value)| (name, value.get())).collect());
        prop_assert_eq!(members(&document).map(BTreeMap::from_iter), object);
    }
}

#[test]
fn rows_may_have_control_characters_in_top_level_names_only() {
    assert!(is_object(b"{\"a\x01\":1}") && members("{\"a\x01\":1}").is_none());
    assert!(!is_object(b"{\"a\":{\"b\x01\":1}}") && !is_object(b"{\"a\":\"\x01\"}"));
}

/// Names that look like JSON syntax, or share a suffix.
const NAMES: [&str; 8] = ["a", "ba", ",", ":", ":1,", "{", "a long name", "not a long name"];

/// A valid object with duplicate and nested names, and strings that look like syntax.
fn row() -> impl Strategy<Value = String> {
    fn object(values: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        let field = (prop::sample::select(&NAMES[..]), "[ \n]?", values);
        prop::collection::vec(field, 0..7).prop_map(|fields| {
            let fields = fields
                .iter()
                .map(|(name, space, value)| format!("{space}\"{name}\":{space}{value}"));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        })
    }
    let leaf = r#""[a:{},é\[\] ]{0,70}"|null|true|-?[1-9][0-9]{0,3}(\.[0-9])?"#;
    object(leaf.prop_recursive(3, 12, 4, |inner| {
        let array = prop::collection::vec(inner.clone(), 0..3).prop_map(|values| format!("[{}]", values.join(",")));
        prop_oneof![array, object(inner)]
    }))
}

fn by_finder(row: &[u8]) -> Option<BTreeMap<usize, &[u8]>> {
    let mut found = BTreeMap::new();
    let finder = FieldFinder::new(NAMES).unwrap();
    finder
        .find(row, |name, mut scanner| {
            found.extend(scanner.value().map(|value| (name, value)))
        })
        .then_some(found)
}

fn by_scanner(row: &[u8]) -> Option<BTreeMap<usize, &[u8]>> {
    let mut found = BTreeMap::new();
    each_field(row, |name, value| {
        let name = name.to_str();
        found.extend(
            NAMES
                .iter()
                .position(|it| name.as_deref() == Some(it))
                .map(|name| (name, value)),
        );
    })?;
    Some(found)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn the_finder_agrees_with_the_scanner(row in row()) {
        prop_assert!(by_scanner(row.as_bytes()).is_some());
        prop_assert_eq!(by_finder(row.as_bytes()), by_scanner(row.as_bytes()));
    }

    #[test]
    fn a_substring_search_agrees_with_the_scanner(
        fields in prop::collection::vec((prop::sample::select(&NAMES[..]), r#""(a|ba|[a:, ]{0,40})"|\["a","ba"\]|7|\{"a":1\}"#), 0..6),
        space in "[ ]?",
    ) {
        let fields: Vec<_> = fields.iter().map(|(name, value)| format!("\"{name}\":{space}{value}{space}")).collect();
        let row = format!("{{{}}}", fields.join(","));
        let (mut expected, mut found) = (by_scanner(row.as_bytes()).unwrap(), BTreeMap::new());
        expected.retain(|name, _| *name < 2);
        let finder = FieldFinder::new(NAMES[..2].iter().copied()).unwrap();
        prop_assert!(finder.find(row.as_bytes(), |name, mut scanner| found.extend(scanner.value().map(|value| (name, value)))));
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn the_finder_survives_any_input(document in document()) {
        if let (Some(found), Some(expected)) = (by_finder(document.as_bytes()), by_scanner(document.as_bytes())) {
            prop_assert_eq!(found, expected);
        }
    }
}

#[test]
fn the_finder_declines_escapes_and_spaces_before_colons() {
    for padding in 0..130 {
        for field in [r#""\u0061":1"#, r#""a" :1"#, r#""b":"\",\"a\":1""#] {
            let row = format!(r#"{{"x":"{}",{field}}}"#, "x".repeat(padding));
            assert_eq!(by_finder(row.as_bytes()), None, "{row}");
        }
    }
    for names in [&[r#"a":"b"#][..], &[""], &["a"; 9]] {
        assert!(FieldFinder::new(names.iter().copied()).is_none(), "{names:?}");
    }
}
