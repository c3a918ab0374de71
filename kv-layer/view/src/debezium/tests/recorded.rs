//! Records that Debezium 3.8.0 wrote for PostgreSQL 15. Each line of `recorded.tsv` has a name, a key and a value.
//! The `flat` ones passed through `ExtractNewRecordState`, with `time.precision.mode=connect`.

use serde_json::{Value, json};

use super::*;

fn recorded(name: &str) -> (&'static str, &'static str) {
    let mut lines = include_str!("recorded.tsv").lines();
    let record = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
    record.unwrap().split_once('\t').unwrap()
}

#[test]
fn postgresql_types_are_decoded() {
    let (record_key, value) = recorded("types");
    assert_eq!(key(record_key).unwrap(), "9007199254740993");
    // Debezium reports the scale of `numeric(5, -2)` as 2046.
    let hundreds = format!("12300.{}", "0".repeat(2046));
    let expected = [
        r#"{"id":9007199254740993,"price":-12345678901234567890.0123456789,"free":0.000000000000000000000000000001234,"#,
        &format!(r#""hundreds":{hundreds},"f":1.5,"d":"2026-05-01","t":"09:30:00.250000","t3":"09:30:00.250","#),
        r#""ts":"2026-05-01T09:30:00.123456","ts3":"1969-12-31T23:59:59.999","tz":"2026-05-01T07:30:00.250000Z","#,
        r#""ttz":"07:30:00Z","i":93600000000,"j":{"a": 1.10},"jj":{"a":  1},"u":"0f8fad5b-d9cb-469f-a165-70867728950e","#,
        r#""b":"AP8=","m":12.34,"ds":["2026-05-01",null],"ns":[1.5,-2],"tss":["2026-05-01T09:30:00.000000"],"#,
        r#""h":{"a":"b"},"e":"a","bits":"qgI=","p":{"x":1.0,"y":2.0,"wkb":"AQEAAAAAAAAAAADwPwAAAAAAAABA","srid":null},"#,
        r#""js":[{"a": 1}]}"#,
    ];
    assert_eq!(row(Envelope::Debezium, value).unwrap(), expected.concat());
}

#[test]
fn infinite_times_decode_as_infinity() {
    for name in ["infinity", "-infinity"] {
        let row: Value = serde_json::from_str(&row(Envelope::Debezium, recorded(name).1).unwrap()).unwrap();
        for column in ["d", "ts", "ts3", "tz"] {
            assert_eq!(row[column], name, "{column}");
        }
    }
}

#[test]
fn every_form_of_the_placeholder_is_filled() {
    let columns = ["t", "b", "j", "x", "h", "ta", "ia", "la", "ua", "ja", "ba", "da"];
    let old = Value::from_iter(columns.map(|column| (column, "kept"))).to_string();
    let with_schema = recorded("toast").1;
    let without_schema = envelope::split_envelope(with_schema).unwrap().1;
    for value in [with_schema, without_schema] {
        let Ok(Event::Row {
            json,
            has_unavailable: true,
        }) = Envelope::Debezium.value(value.as_bytes())
        else {
            panic!("no placeholder was found");
        };
        assert_eq!(fill_unavailable(&json, None).1, columns);
        let (filled, missing) = fill_unavailable(&json, Some(old.as_bytes()));
        let filled: Value = serde_json::from_slice(&filled).unwrap();
        assert_eq!((&filled["n"], missing.len()), (&json!(2), 0));
        assert!(columns.iter().all(|column| filled[column] == "kept"), "{filled}");
    }
}

#[test]
fn decodes_composite_key_delete_truncate_and_message() {
    let event = |name| Envelope::Debezium.value(recorded(name).1.as_bytes()).unwrap();
    assert_eq!(key(recorded("composite").0).unwrap(), "a%2Fb/2026-05-01/7.50");
    assert_eq!(
        event("composite"),
        Event::Row {
            json: br#"{"shop":"a/b","day":"2026-05-01","n":7.50,"v":1}"#.to_vec(),
            has_unavailable: false
        }
    );
    assert_eq!(event("delete"), Event::Delete);
    assert_eq!(event("truncate"), Event::Truncate);
    assert_eq!(event("message"), Event::Ignore);
}

#[test]
fn flattened_debezium_events_unwrap_only_as_connect_records() {
    let value = recorded("flat").1;
    assert_eq!(
        row(Envelope::Connect, value).unwrap(),
        r#"{"id":7,"d":"2026-05-01","t":"09:30:00.250","ts":"2026-05-01T09:30:00.250Z","price":-7.50}"#
    );
    assert_eq!(row(Envelope::Debezium, value), Err(UnwrapError::NotAChangeEvent));
    let delete = recorded("flat delete").1;
    assert_eq!(Envelope::Connect.value(delete.as_bytes()), Ok(Event::Delete));
}

#[test]
fn the_columns_of_a_schema_fit_its_decoded_rows() {
    let unwrapper = Unwrapper::new(Some(Envelope::Debezium), 2);
    for name in ["types", "infinity", "-infinity"] {
        let Ok(SourceEvent::Row {
            json,
            columns,
            position,
            ..
        }) = unwrapper.event(recorded(name).1.as_bytes())
        else {
            panic!("{name} is not a row");
        };
        columns.unwrap().check_row(&json).unwrap();
        assert!(position.log.is_some() && position.time_ms.is_some());
    }
    assert_eq!(
        unwrapper.columns().to_string(),
        "id bigint, price numeric(30,10), free numeric, hundreds numeric, f double precision, d date, t time, t3 time(3), \
         ts timestamp, ts3 timestamp(3), tz timestamptz, ttz timetz, i interval, j jsonb, jj jsonb, u uuid, b bytea, m numeric, \
         ds date[], ns numeric[], tss timestamp[], h jsonb, e text, bits bytea, p jsonb, js jsonb[]"
    );
}
