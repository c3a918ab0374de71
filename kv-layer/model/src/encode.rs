//! The order-preserving encoding of index entries: byte order follows the sort order, [`Found::order`].
//!
//! ```text
//! null, missing  10
//! false, true    20, 21
//! number         30, its anchor as a sortable f64 (8), from 2^53 also the remainder (2), then 01
//!   wide         30, its anchor likewise, then 00 if below it or 02 if above, and a hash of the digits (16)
//! text           40, its bytes with 00 as 00 FF, then 00 01
//!   over 256     40, the first 256 bytes escaped likewise, then 00 02 and a hash of the whole string (16)
//!   a time       40, its sort text, then 00 03 and a checksum of its spelling (4)
//! list, object   50
//! ```
//!
//! - Scalars have the same encoding exactly if they are equal. The encoding is prefix-free, so values can be concatenated.
//! - Strings that share their first 256 bytes, and numbers on one side of an [anchor](crate::Number), are adjacent but not in order.
//!   Queries read all such rows, and compare their values.

use std::cmp::Ordering;
use std::ops::Range;

use twox_hash::XxHash3_128;

use crate::index::intersect;
use crate::{Found, Test, Value, instant};

/// Length in bytes of the prefix by which an index sorts a string.
const TEXT_SORTED: usize = 256;

/// Length of the prefix by which the key index sorts a key. Equals the maximum key size for Weir's own writers.
pub const KEY_SORTED: usize = 16 << 10;

const TAG_NULL: u8 = 0x10;
const TAG_FALSE: u8 = 0x20;
const TAG_TRUE: u8 = 0x21;
const TAG_NUMBER: u8 = 0x30;
const TAG_TEXT: u8 = 0x40;
const TAG_OTHER: u8 = 0x50;

/// Appends the encoding of one value. An array is encoded like an object; use [`entries`] to encode its elements.
pub fn append(value: &Found<'_>, bytes: &mut Vec<u8>) {
    match value {
        Found::Null => bytes.push(TAG_NULL),
        Found::Bool(false) => bytes.push(TAG_FALSE),
        Found::Bool(true) => bytes.push(TAG_TRUE),
        Found::Number(number) => {
            bytes.push(TAG_NUMBER);
            number.encode(bytes);
        }
        Found::Text(text) => match instant::sort_text(text) {
            sorted if sorted == *text => append_text(text.as_bytes(), TEXT_SORTED, bytes),
            sorted => {
                append_text_prefix(sorted.as_bytes(), bytes);
                bytes.extend_from_slice(&[0, 3]);
                bytes.extend_from_slice(&crc32fast::hash(text.as_bytes()).to_be_bytes());
            }
        },
        Found::List(_) | Found::Other => bytes.push(TAG_OTHER),
    }
}

/// Encodes a key for the key index. The encoding is prefix-free and preserves order, except among keys that share their
/// first [`KEY_SORTED`] bytes.
pub fn key(key: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_text(key, KEY_SORTED, &mut bytes);
    bytes
}

/// Appends the first `sorted` bytes of a string and a terminator, which includes a hash if the string is longer.
fn append_text(text: &[u8], sorted: usize, bytes: &mut Vec<u8>) {
    bytes.push(TAG_TEXT);
    escape_zero_bytes(&text[..text.len().min(sorted)], bytes);
    if text.len() <= sorted {
        bytes.extend_from_slice(&[0, 1]);
    } else {
        bytes.extend_from_slice(&[0, 2]);
        bytes.extend_from_slice(&XxHash3_128::oneshot(text).to_be_bytes());
    }
}

/// Compares two keys in key index order.
pub fn compare_keys(one: &[u8], other: &[u8]) -> Ordering {
    match one.len().max(other.len()) > KEY_SORTED {
        true => key(one).cmp(&key(other)),
        false => one.cmp(other),
    }
}

/// The range of the key index that holds the keys with `prefix`, starting after the key `after`.
pub fn keys(prefix: &[u8], after: Option<&[u8]>) -> Range<Vec<u8>> {
    let mut begin = vec![TAG_TEXT];
    escape_zero_bytes(&prefix[..prefix.len().min(KEY_SORTED)], &mut begin);
    let all = beginning_with(begin);
    let from = after.map_or_else(Vec::new, |after| prefix_end(key(after)));
    all.start.max(from)..all.end
}

/// The sorted index entries for a field: one for a scalar, or one per distinct array element. An empty array has the
/// same entry as an object.
pub fn entries(field: &Found<'_>) -> Vec<Vec<u8>> {
    match field {
        Found::List(elements) => {
            let mut entries = Vec::with_capacity(elements.len());
            field.each_leaf(&mut |leaf| entries.push(encode_value(leaf)));
            if entries.is_empty() {
                entries.push(encode_value(field));
            }
            entries.sort_unstable();
            entries.dedup();
            entries
        }
        single => vec![encode_value(single)],
    }
}

/// The index ranges to scan for a test. They are half-open, sorted and disjoint.
///
/// The ranges cover every matching row but may include others, so the caller must still evaluate the test.
pub fn ranges(test: &Test) -> Vec<Range<Vec<u8>>> {
    match test {
        Test::Eq(value) | Test::Has(value) => vec![beginning_with(encode_value(&value.into()))],
        Test::OneOf(values) => {
            let mut values: Vec<_> = values.iter().map(|value| encode_value(&value.into())).collect();
            values.sort_unstable();
            values.dedup();
            values.into_iter().map(beginning_with).collect()
        }
        Test::IsNull => vec![beginning_with(vec![TAG_NULL])],
        Test::StartsWith(prefix) => vec![prefix_range(prefix)],
        Test::Contains(_) | Test::Matches(_) => vec![prefix_range("")],
        Test::Like(pattern) => vec![prefix_range(pattern.prefix())],
        Test::Between(low, high) => intersect(
            &comparison_ranges(low, false, true),
            &comparison_ranges(high, true, true),
        ),
        Test::Lt(value) => comparison_ranges(value, true, false),
        Test::Lte(value) => comparison_ranges(value, true, true),
        Test::Gt(value) => comparison_ranges(value, false, false),
        Test::Gte(value) => comparison_ranges(value, false, true),
    }
}

/// The entries of the strings that start with `-` or a digit, which include all that spell a number.
pub(crate) fn numeric_strings() -> Range<Vec<u8>> {
    vec![TAG_TEXT, b'-']..vec![TAG_TEXT, b'9' + 1]
}

/// The entries of all strings with this prefix. A time among them can sort on the day before or after its date.
fn prefix_range(prefix: &str) -> Range<Vec<u8>> {
    let range = sort_text_range(prefix);
    match instant::dates_with_prefix(prefix) {
        Some((first, last)) => {
            range.start.min(sort_text_range(&first).start)..range.end.max(sort_text_range(&last).end)
        }
        None => range,
    }
}

fn sort_text_range(prefix: &str) -> Range<Vec<u8>> {
    let mut bytes = Vec::new();
    append_text_prefix(prefix.as_bytes(), &mut bytes);
    beginning_with(bytes)
}

/// The entries that an index does not order relative to `value`, and whether all of them are a tie with it.
fn unordered_range(value: &Found<'_>) -> (Range<Vec<u8>>, bool) {
    match value {
        Found::Text(text) if text.len() >= TEXT_SORTED => (sort_text_range(text), false),
        Found::Text(text) => {
            let start = sort_text_range(&instant::sort_text(text)).start;
            ([&start[..], &[0, 1]].concat()..[&start[..], &[0, 4]].concat(), true)
        }
        Found::Number(number) if number.is_wide() => {
            let mut bytes = vec![TAG_NUMBER];
            number.encode_position(&mut bytes);
            (beginning_with(bytes), false)
        }
        other => (beginning_with(encode_value(other)), true),
    }
}

/// Like [`Found::order`], but two values are also a tie if an index does not order them.
pub(crate) fn compare_in_index(one: &Found<'_>, other: &Found<'_>) -> Ordering {
    match (one, other) {
        (Found::Number(one), Found::Number(other)) => one.compare_positions(other),
        (Found::Text(one), Found::Text(other)) => {
            let (one, other) = (instant::sort_text(one), instant::sort_text(other));
            one.bytes().take(TEXT_SORTED).cmp(other.bytes().take(TEXT_SORTED))
        }
        _ => one.order(other),
    }
}

fn encode_value(value: &Found<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(value, &mut bytes);
    bytes
}

/// The range of same-typed values below `value` if `less`, otherwise above it.
fn comparison_ranges(value: &Value, less: bool, inclusive: bool) -> Vec<Range<Vec<u8>>> {
    let (first, last) = match value {
        Value::Null => return Vec::new(),
        Value::Bool(_) => (TAG_FALSE, TAG_TRUE),
        Value::Number(_) => (TAG_NUMBER, TAG_NUMBER),
        Value::Text(_) => (TAG_TEXT, TAG_TEXT),
    };
    let (same, is_tie) = unordered_range(&value.into());
    let range = match (less, inclusive || !is_tie) {
        (true, true) => vec![first]..same.end,
        (true, false) => vec![first]..same.start,
        (false, true) => same.start..vec![last + 1],
        (false, false) => same.end..vec![last + 1],
    };
    if range.is_empty() { Vec::new() } else { vec![range] }
}

/// Narrows an index range to resume at `value` of the field after `prefix`. The result may include some earlier
/// entries.
pub fn from_value(range: &Range<Vec<u8>>, prefix: &[u8], value: &Found<'_>, descending: bool) -> Range<Vec<u8>> {
    let (from, _) = unordered_range(value);
    let from = [prefix, &from.start].concat()..[prefix, &from.end].concat();
    match descending {
        false => range.start.clone().max(from.start)..range.end.clone(),
        true => range.start.clone()..range.end.clone().min(from.end),
    }
}

fn append_text_prefix(text: &[u8], bytes: &mut Vec<u8>) {
    bytes.push(TAG_TEXT);
    escape_zero_bytes(&text[..text.len().min(TEXT_SORTED)], bytes);
}

/// Escapes `00` as `00 FF`, so that `00` followed by a smaller byte can serve as a terminator.
pub(crate) fn escape_zero_bytes(text: &[u8], bytes: &mut Vec<u8>) {
    for byte in text {
        bytes.push(*byte);
        if *byte == 0 {
            bytes.push(0xFF);
        }
    }
}

/// The range of all byte strings with this prefix.
pub fn beginning_with(prefix: Vec<u8>) -> Range<Vec<u8>> {
    let end = prefix_end(prefix.clone());
    prefix..end
}

/// The exclusive upper bound of all byte strings with this prefix. It exists because the type tag is never FF.
fn prefix_end(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|last| *last == 0xFF).is_some() {}
    if let Some(last) = prefix.last_mut() {
        *last += 1;
    }
    prefix
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Condition, FieldPath, Number, Picker};

    fn bytes(json: &str) -> Vec<u8> {
        let row = format!("{{\"a\":{json}}}");
        let found = Picker::new([&FieldPath::named("a")]).pick(row.as_bytes()).unwrap();
        let mut bytes = Vec::new();
        append(&found[0], &mut bytes);
        bytes
    }

    #[test]
    fn encoding_matches_documented_layout() {
        assert_eq!(
            (bytes("null"), bytes("false"), bytes("true")),
            (vec![0x10], vec![0x20], vec![0x21])
        );
        assert_eq!((bytes("{}"), bytes("[1]")), (vec![0x50], vec![0x50]));
        assert_eq!(bytes(r#""a\u0000b""#), b"\x40a\x00\xFFb\x00\x01");
        assert_eq!((bytes("1.0"), bytes("-0")), (bytes("1"), bytes("0")));
        assert_eq!(bytes("1"), [0x30, 0xBF, 0xF0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(bytes("9007199254740993"), [0x30, 0xC3, 0x40, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        let long = bytes(&format!("\"{}\"", "x".repeat(300)));
        assert_eq!((long.len(), &long[257..259]), (1 + 256 + 2 + 16, &[0, 2][..]));
    }

    #[test]
    fn a_list_has_an_entry_for_each_distinct_element() {
        let row = br#"{"tags":["b","a","b",null],"none":[]}"#;
        let picker = Picker::new([
            &FieldPath::named("tags"),
            &FieldPath::named("none"),
            &FieldPath::named("gone"),
        ]);
        let found = picker.pick(row).unwrap();
        assert_eq!(
            entries(&found[0]),
            [vec![0x10], b"\x40a\x00\x01".to_vec(), b"\x40b\x00\x01".to_vec()]
        );
        assert_eq!(
            (entries(&found[1]), entries(&found[2])),
            (vec![vec![0x50]], vec![vec![0x10]])
        );
    }

    #[test]
    fn key_encoding_preserves_order() {
        let sorted: [&[u8]; 9] = [b"", b"\0", b"\0a", b"a", b"a\0", b"a\0\0", b"a\x01", b"ab", b"\xff"];
        let entry = |name: &[u8]| [&key(name)[..], &[0xFF; 11]].concat();
        assert!(sorted.is_sorted_by(|one, other| entry(one) < entry(other)));
        for (place, behind) in sorted.into_iter().enumerate() {
            for prefix in sorted {
                let range = keys(prefix, Some(behind));
                let found: Vec<_> = sorted.into_iter().filter(|name| range.contains(&entry(name))).collect();
                let expected = sorted[place + 1..].iter().filter(|name| name.starts_with(prefix));
                assert_eq!(
                    found,
                    expected.copied().collect::<Vec<_>>(),
                    "{prefix:?} behind {behind:?}"
                );
            }
        }
        assert!(sorted.iter().all(|name| keys(b"", None).contains(&entry(name))));
        let long = |length: usize, end: &str| [&vec![0; length][..], end.as_bytes()].concat();
        let [whole, one, other] = [long(KEY_SORTED, ""), long(KEY_SORTED, "a"), long(KEY_SORTED, "b")];
        assert!(compare_keys(&whole, &one).is_lt() && compare_keys(&one, &other).is_ne());
        assert!(key(&one).len() < usize::from(u16::MAX) - 100);
        assert!(keys(&one, None).contains(&entry(&one)) && !keys(b"", Some(&one)).contains(&entry(&one)));
    }

    /// Generates values that are often adjacent, and strings with lengths near `TEXT_SORTED`.
    fn value() -> impl Strategy<Value = Value> {
        let text = prop_oneof![
            "[\u{0}\u{1}ab\u{ff}]{0,4}",
            crate::instant::tests::TIME,
            "1999-12-31|2000-01-01|2000-03|2",
            ("[ab]{0,2}", 253_usize..258, "[\u{0}ab]{0,3}").prop_map(|(a, fill, b)| a + &"m".repeat(fill) + &b),
        ];
        prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            (-3_i64..3).prop_map(Value::from),
            (0_u64..9).prop_map(|less| Value::from(u64::MAX - less)),
            (-5_i64..5).prop_map(|near| Value::from((1 << 53) + near)),
            (-5_i64..5).prop_map(|near| Value::from(-(1 << 53) + near)),
            any::<f64>().prop_map(|float| Number::from_f64(float).map_or(Value::Null, Value::Number)),
            (-9_i8..9).prop_map(|quarters| Value::from(f64::from(quarters) / 4.0)),
            "-?(0\\.(1|09{20}|10{20}[12])|1234567890123456789012[0-2])".prop_map(|it| Value::from_json(&it).unwrap()),
            text.prop_map(Value::from),
        ]
    }

    fn test() -> impl Strategy<Value = Test> {
        let text = value().prop_filter_map("a text", |value| match value {
            Value::Text(text) => Some(text),
            _ => None,
        });
        let begin = (text, prop_oneof![0_usize..14, 0_usize..300])
            .prop_map(|(text, length)| text.chars().take(length).collect::<String>())
            .boxed();
        prop_oneof![
            value().prop_map(Test::Eq),
            value().prop_map(Test::Lt),
            value().prop_map(Test::Lte),
            value().prop_map(Test::Gt),
            value().prop_map(Test::Gte),
            prop::collection::vec(value(), 0..4).prop_map(Test::OneOf),
            Just(Test::IsNull),
            begin.clone().prop_map(Test::StartsWith),
            begin.prop_map(Test::Contains),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn value_encoding_preserves_order(one in value(), other in value()) {
            let order = Found::from(&one).order(&Found::from(&other));
            let (a, b) = (encode_value(&Found::from(&one)), encode_value(&Found::from(&other)));
            let in_index = compare_in_index(&Found::from(&one), &Found::from(&other));
            prop_assert_eq!(a == b, one == other);
            prop_assert!(in_index.is_eq() || (a.cmp(&b), in_index) == (order, order));
            prop_assert_eq!(unordered_range(&Found::from(&one)).0.contains(&b), in_index.is_eq());
            prop_assert!(a == b || !a.starts_with(&b));
        }

        #[test]
        fn ranges_cover_every_matching_row(test in test(), value in value()) {
            let ranges = ranges(&test);
            prop_assert!(ranges.iter().all(|range| !range.is_empty()));
            prop_assert!(ranges.windows(2).all(|pair| pair[0].end <= pair[1].start));
            let row = format!("{{\"a\":{}}}", value.to_json_text());
            let condition = Condition::test(FieldPath::named("a"), test);
            if condition.holds(row.as_bytes()).unwrap() {
                // Real index entries have more bytes after the field.
                for more in [&[][..], &[0], &[0xFF; 9]] {
                    let entry = [&encode_value(&Found::from(&value)), more].concat();
                    prop_assert!(ranges.iter().any(|range| range.contains(&entry)));
                }
            }
        }
    }
}
