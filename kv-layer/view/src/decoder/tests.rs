use model::{FieldPath, Picker};
use serde_json::json;

use super::*;
use crate::Envelope;

fn decoder(version: u32, format: Format, unwrap: Option<Envelope>) -> Decoder {
    Decoder::new(&Definition {
        version,
        format,
        unwrap,
        ..Definition::default()
    })
}

fn record<'r>(key: &'r [u8], value: Option<&'r str>) -> SourceRecord<'r> {
    SourceRecord {
        offset: 0,
        timestamp: 0,
        key: Some(key),
        value: value.map(str::as_bytes),
    }
}

/// A registry in which schemas 1 and 2 have JSON payloads, and schema 3 is late.
fn registry(value: &[u8]) -> Result<bytes::Bytes, DecodeError> {
    match value {
        [0, 0, 0, 0, 1 | 2, json @ ..] => Ok([br#"{"schema":null,"payload":"#, json, b"}"].concat().into()),
        [0, 0, 0, 0, 3, ..] => Err(DecodeError::Unavailable(String::new())),
        _ => Err(invalid("unknown")),
    }
}

/// The key, and the row unless the record is a delete.
fn decode(decoder: &Decoder, key: &str, value: Option<&str>) -> (String, Option<String>) {
    let record = record(key.as_bytes(), value);
    let row = match decoder.event(&record, &registry).unwrap() {
        SourceEvent::Row { json, .. } => Some(String::from_utf8(json.into_owned()).unwrap()),
        SourceEvent::Delete => None,
        other => panic!("{other:?}"),
    };
    match decoder.key(&record, &registry).unwrap() {
        SourceKey::Raw(_) => (key.to_owned(), row),
        SourceKey::Text(text) => (String::from_utf8(text).unwrap(), row),
    }
}

#[test]
fn registered_keys_are_decoded_from_version_2() {
    let [old, new] = [1, 2].map(|version| decoder(version, Format::Schema, None));
    for key in [
        "\0\0\0\0\x01{\"id\":7}",
        "\0\0\0\0\x02{\"id\":7}",
        "\0\0\0\0\x017",
        "\0\0\0\0\x01\"7\"",
    ] {
        assert_eq!(decode(&new, key, None).0, "7");
        assert_eq!(decode(&old, key, None).0, key);
    }
    for raw in ["\0\0\0\0\0\0\0\x07", "{\"id\":7}", "\0\0\0\0\x01{\"id\":null}"] {
        assert_eq!(decode(&new, raw, None).0, raw);
    }
    let late = new.key(&record(b"\0\0\0\0\x037", None), &registry);
    assert!(matches!(late, Err(DecodeError::Unavailable(_))));
}

#[test]
fn flattened_deletes_are_applied_from_version_2() {
    let [old, new] = [1, 2].map(|version| decoder(version, Format::Json, Some(Envelope::Connect)));
    let audit = Decoder::new(&Definition {
        version: 2,
        unwrap: Some(Envelope::Connect),
        condition: Some("__deleted = 'true'".to_owned()),
        ..Definition::default()
    });
    for (row, is_delete) in [
        (r#"{"id":7,"__deleted":"true"}"#, true),
        (r#"{"_id":7,"__deleted":true}"#, true),
        (r#"{"id":7,"__deleted":"false"}"#, false),
        (r#"{"a":{"__deleted":"true"}}"#, false),
    ] {
        assert_eq!(decode(&new, "7", Some(row)).1.is_none(), is_delete, "{row}");
        for keeps_all in [&old, &audit] {
            assert_eq!(decode(keeps_all, "7", Some(row)).1.unwrap(), row);
        }
    }
}

#[test]
fn only_ids_that_may_be_from_mongodb_are_unwrapped() {
    let [old, new] = [1, 2].map(|version| decoder(version, Format::Json, Some(Envelope::Debezium)));
    let id = r#"{"$oid": "596e"}"#;
    let key = json!({"id": id}).to_string();
    assert_eq!(decode(&old, &key, None).0, id);
    assert_eq!(decode(&new, &key, None).0, "596e");
    for value in [Some(r#"{"op":"d","source":{"connector":"postgresql"}}"#), None] {
        assert_eq!(decode(&new, &key, value).0, id);
    }
}

#[test]
fn event_times_may_have_any_unit_from_version_2() {
    let time = |version, json: &str, ty: &str| {
        let row = format!(r#"{{"at":{json}}}"#);
        let picker = Picker::new([&FieldPath::named("at")]);
        let found = picker.pick(row.as_bytes()).unwrap();
        let time = decoder(version, Format::Json, None).event_time(&record(b"", None), found.first(), ty.parse().ok());
        time.ok().map(Timestamp::as_millisecond)
    };
    const MS: i64 = 1_777_627_800_000;
    for (json, old, new) in [
        ("1777627800", Some(MS / 1000), Some(MS)),
        ("1777627800.25", None, Some(MS + 250)),
        ("1777627800000", Some(MS), Some(MS)),
        ("1777627800000999", None, Some(MS)),
        ("1777627800000999999", None, Some(MS)),
        ("61000", Some(61_000), None),
        ("0", Some(0), Some(0)),
        ("-1777627800", Some(-MS / 1000), None),
        (r#""2026-05-01T11:30:00+02:00""#, Some(MS), Some(MS)),
        (r#""2026-05-01T09:30:00.000001""#, None, Some(MS)),
        (r#""2026-05-01 09:30""#, None, Some(MS)),
        (r#""infinity""#, None, None),
        ("1e300", None, None),
        ("null", None, None),
    ] {
        assert_eq!((time(1, json, ""), time(2, json, "")), (old, new), "{json}");
    }
    assert_eq!(time(2, "61", "timestamp(0)"), Some(61_000));
    assert_eq!(time(2, "1777627800", "timestamptz(3)"), Some(MS / 1000));
}

#[test]
fn cached_schemas_give_the_same_rows_and_accumulate_columns() {
    let shared = decoder(2, Format::Json, Some(Envelope::Connect));
    let schema = |scale| {
        let name = "org.apache.kafka.connect.data.Decimal";
        let parameters = json!({"scale": scale, "connect.decimal.precision": 20});
        json!({"type": "struct", "fields": [{"field": "n", "type": "bytes", "name": name, "parameters": parameters}]})
    };
    for scale in (0..12).chain((0..12).rev()) {
        for rest in ["}", " }", r#","more":1}"#] {
            let value = format!(r#"{{"schema":{},"payload":{{"n":"AQ=="}}{rest}"#, schema(scale));
            let fresh = decoder(2, Format::Json, Some(Envelope::Connect));
            assert_eq!(
                decode(&shared, r#"{"n":1}"#, Some(&value)),
                decode(&fresh, "1", Some(&value))
            );
        }
    }
    assert_eq!(shared.columns().to_string(), "n numeric(31,11), primary key (n)");
}
