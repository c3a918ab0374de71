//! Seeded awkward values keep their bytes when a row is written back, or when another field changes.

use std::collections::BTreeMap;

use prost_reflect::prost::encoding::encode_varint;
use serde_json::value::RawValue;

use crate::calendar::{format_date, format_timestamp, parse_date, parse_timestamp};
use crate::wire::zigzag;
use crate::{Format, Schema, ValidationError, WorkBudget};

const SEEDS: u64 = 400;
const TEXTS: [&str; 8] = ["paid", "", "A", "AP8=", "NaN", "1.5", "é\n", "9999-12-31"];
const NUMBERS: [i64; 9] = [
    0,
    1,
    -1,
    2_932_896,
    253_402_300_799,
    253_402_300_799_999,
    -62_167_219_200_001,
    i64::MAX,
    i64::MIN,
];
/// 0, -0, a NaN with a payload, infinity and 0.1.
const DOUBLES: [u64; 5] = [0, 1 << 63, 0xfff8_0000_0000_0123, 0x7ff << 52, 0x3fb9_9999_9999_999a];

const AVRO_FIELDS: &str = r#"{"name":"n","type":"int"},{"name":"one","type":{"type":"record","name":"V","fields":[{"name":"v","type":[
    "null", "bytes", "string", {"type":"enum","name":"E","symbols":["paid","A"]}, "double", "float",
    {"type":"long","logicalType":"timestamp-millis"}, "int", {"type":"fixed","name":"D","size":20,"logicalType":"decimal","scale":2},
    {"type":"array","items":"V"}, {"type":"map","values":"V"},
    {"type":"record","name":"On","fields":[{"name":"at","type":{"type":"int","logicalType":"date"}}]},
    {"type":"record","name":"Off","fields":[{"name":"at","type":{"type":"int","logicalType":"date"}}]}]}]}}"#;
const PROTO_FIELDS: &str = "int32 n = 1; double d = 2; google.protobuf.Timestamp at = 3; map<string, Line> named = 4;
    repeated Line lines = 5; oneof paid { string card = 6; Line line = 7; } repeated int64 marks = 8;";

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) as usize % end
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn avro_value(&mut self, depth: usize) -> Vec<u8> {
        let branch = match depth {
            0 => self.pick(&[1, 2, 3, 9, 9, 10, 10, 11, 12]),
            1 => self.below(13),
            _ => self.below(9),
        };
        let text = |text: &str| [long(text.len() as i64), text.into()].concat();
        let value = match branch {
            0 => Vec::new(),
            1 | 2 => text(self.pick(&TEXTS)),
            3 => long(self.below(2) as i64),
            4 => self.pick(&DOUBLES).to_le_bytes().into(),
            5 => (f64::from_bits(self.pick(&DOUBLES)) as f32).to_le_bytes().into(),
            6 => long(self.pick(&NUMBERS)),
            8 => Vec::from_iter((0..20).map(|_| self.pick(&[0, 0, 0xff, 7]))),
            9 | 10 => {
                let (mut blocks, first) = (Vec::new(), self.below(TEXTS.len()));
                for index in 0..self.below(4) {
                    let mut entry = text(TEXTS[(first + index) % TEXTS.len()]);
                    entry.truncate(if branch == 10 { entry.len() } else { 0 });
                    entry.extend(self.avro_value(depth + 1));
                    let sized = [long(-1), long(entry.len() as i64)].concat();
                    blocks.extend(if self.below(2) == 0 { long(1) } else { sized });
                    blocks.extend(entry);
                }
                [blocks, long(0)].concat()
            }
            _ => long(self.pick(&NUMBERS).clamp(i32::MIN.into(), i32::MAX.into())),
        };
        [long(branch as i64), value].concat()
    }

    fn proto_fields(&mut self, depth: usize) -> Vec<u8> {
        let number = |field: u64, value: i64| [varint(field << 3), varint(value as u64)].concat();
        let nested = |field: u64, bytes: Vec<u8>| [varint(field << 3 | 2), varint(bytes.len() as u64), bytes].concat();
        let field = |random: &mut Self| match random.below(if depth < 2 { 9 } else { 6 }) {
            0 => [varint(2 << 3 | 1), random.pick(&DOUBLES).to_le_bytes().into()].concat(),
            1 => nested(3, number(1, random.pick(&NUMBERS))),
            2 => nested(6, random.pick(&TEXTS).into()),
            3 => number(8, random.pick(&NUMBERS)),
            4 => number(99, random.pick(&NUMBERS)),
            5 => nested(98, random.pick(&TEXTS).into()),
            6 => nested(
                4,
                [
                    nested(1, random.pick(&TEXTS).into()),
                    nested(2, random.proto_fields(depth + 1)),
                ]
                .concat(),
            ),
            _ => nested(5, random.proto_fields(depth + 1)),
        };
        (0..self.below(7)).flat_map(|_| field(self)).collect()
    }
}

fn varint(number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(number, &mut out);
    out
}

fn long(number: i64) -> Vec<u8> {
    varint(zigzag(number))
}

fn avro(fields: &str) -> Schema {
    let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    Schema::parse(Format::Avro, &text, &[]).unwrap()
}

/// `Line` is the second message of its file.
fn proto(fields: &str) -> Schema {
    let text = format!(
        r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Order {{ Line line = 7; }} message Line {{ {fields} }}"#
    );
    Schema::parse(Format::Protobuf, &text, &[]).unwrap()
}

fn read(writer: &Schema, payload: &[u8], reader: &Schema) -> String {
    let row = writer.resolve(payload, reader, true, &mut WorkBudget::for_bytes(0));
    row.unwrap()
}

fn write(
    schema: &Schema,
    row: &str,
    stored: Option<(&Schema, &[u8])>,
    is_update: bool,
) -> Result<Vec<u8>, ValidationError> {
    schema.encode(row.as_bytes(), stored, is_update, &mut WorkBudget::for_bytes(0))
}

/// Sets a member, and spells the row as another JSON library would.
fn patch(row: &str, name: &str, json: &str) -> String {
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_str(row).unwrap();
    members.insert(name.to_owned(), serde_json::from_str(json).unwrap());
    serde_json::to_string(&members).unwrap().replace("\":", "\": ")
}

#[test]
fn avro_rows_keep_their_bytes() {
    let old = avro(AVRO_FIELDS);
    let new = avro(&format!(r#"{AVRO_FIELDS},{{"name":"added","type":"int","default":3}}"#));
    for seed in 0..SEEDS {
        let rest = Random(seed).avro_value(0);
        let payload = [long(1), rest.clone()].concat();
        for (latest, added) in [(&old, Vec::new()), (&new, long(3))] {
            let (row, stored) = (read(&old, &payload, latest), Some((&old, &payload[..])));
            for n in [1, 2] {
                let written = write(latest, &patch(&row, "n", &n.to_string()), stored, true);
                assert_eq!(
                    written,
                    Ok([long(n), rest.clone(), added.clone()].concat()),
                    "{seed}: {row}"
                );
            }
        }
    }
}

#[test]
fn protobuf_rows_keep_their_bytes_and_type() {
    let (old, new) = (
        proto(PROTO_FIELDS),
        proto(&format!("{PROTO_FIELDS} string added = 98;")),
    );
    for seed in 0..SEEDS {
        let rest = Random(seed).proto_fields(0);
        let payload = |n: u8| [&[2, 2, 1 << 3, n][..], &rest[..]].concat();
        let first = payload(1);
        for latest in [&old, &new] {
            let (row, stored) = (read(&old, &first, latest), Some((&old, &first[..])));
            assert_eq!(
                write(latest, &patch(&row, "n", "1"), stored, false),
                Ok(payload(1)),
                "{seed}: {row}"
            );
            assert_eq!(
                write(latest, &patch(&row, "n", "2"), stored, true),
                Ok(payload(2)),
                "{seed}: {row}"
            );
            let copy = write(latest, &row, None, false).unwrap();
            assert_eq!(read(latest, &copy, latest), row, "{seed}");
        }
    }
}

#[test]
fn protobuf_update_keeps_unknown_fields_within_changed_fields() {
    let schema = proto(PROTO_FIELDS);
    // `lines` and `line` each have a message with n = 1 and the unknown field 15.
    let stored = b"\x02\x02\x2a\x04\x08\x01\x78\x09\x3a\x04\x08\x01\x78\x09";
    let row = r#"{"lines":[{"n":5},{"n":1}],"line":{"n":2}}"#;
    let written = |is_update| write(&schema, row, Some((&schema, &stored[..])), is_update).unwrap();
    assert_eq!(
        written(true),
        b"\x02\x02\x2a\x02\x08\x05\x2a\x04\x08\x01\x78\x09\x3a\x04\x08\x02\x78\x09"
    );
    assert_eq!(
        written(false),
        b"\x02\x02\x2a\x02\x08\x05\x2a\x02\x08\x01\x3a\x02\x08\x02"
    );
    let either = write(&schema, r#"{"line":{}}"#, Some((&schema, &stored[..])), false);
    assert!(either.unwrap_err().to_string().contains("@type"));
}

#[test]
fn rows_are_read_as_by_the_latest_schema() {
    let old = avro(r#"{"name":"a","type":"int"},{"name":"s","type":"string"},{"name":"gone","type":"int"}"#);
    let new = avro(
        r#"{"name":"tier","type":"string","default":"free"},{"name":"s","type":"bytes"},{"name":"b","type":"long","aliases":["a"]},
        {"name":"until","type":{"type":"int","logicalType":"date"},"default":2932896}"#,
    );
    assert_eq!(
        read(&old, b"\x02\x08paid\x04", &new),
        r#"{"b":1,"s":"cGFpZA==","gone":2,"tier":"free","until":"9999-12-31"}"#
    );
    let (old, new) = (
        proto("int32 a = 1; int32 gone = 2;"),
        proto("int32 b = 1; bool is_new = 3;"),
    );
    assert_eq!(
        read(&old, b"\x02\x02\x08\x01\x10\x02", &new),
        r#"{"@type":"Line","b":1,"is_new":false,"gone":2}"#
    );
    let proto2 = |fields: &str| Schema::parse(Format::Protobuf, &format!("message A {{ {fields} }}"), &[]).unwrap();
    let new = proto2("optional int32 a = 1 [default = -5]; optional int32 b = 2;");
    assert_eq!(read(&proto2(""), b"\0", &new), r#"{"a":-5}"#);
}

#[test]
fn resolved_envelope_describes_added_fields() {
    let old = avro(r#"{"name":"a","type":"int"}"#);
    let new = avro(r#"{"name":"a","type":"long"},{"name":"tier","type":"string","default":"free"}"#);
    let envelope = old.to_resolved_envelope(b"\x02", &new, &mut WorkBudget::for_bytes(0));
    let fields = serde_json::json!([{"type": "int32", "field": "a"}, {"type": "string", "field": "tier"}]);
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&envelope.unwrap()).unwrap(),
        serde_json::json!({"schema": {"type": "struct", "fields": fields}, "payload": {"a": 1, "tier": "free"}})
    );
}

#[test]
fn times_round_trip_over_their_whole_range() {
    let mut random = Random(0);
    for _ in 0..SEEDS {
        let number = i128::from(random.pick(&NUMBERS)) / random.pick(&[1_i128, 7, 1_000_003]);
        let nanoseconds = number * random.pick(&[1_i128, 1_000, 1_000_000, 1_000_000_000]);
        let text = format_timestamp(nanoseconds, None);
        assert_eq!(parse_timestamp(&text), Some(nanoseconds), "{text}");
        let days = number % (1 << 31);
        assert_eq!(parse_date(&format_date(days)), Some(days));
    }
}
