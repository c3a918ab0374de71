mod recorded;

use model::KeyFormat;

use super::*;

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

fn key(key: &str) -> Result<String, UnwrapError> {
    let flat = Unwrapper::new(Some(Envelope::Debezium), 1).key(key.as_bytes())?;
    Ok(String::from_utf8(flat.into_owned()).unwrap())
}

fn row(unwrap: Envelope, value: &str) -> Result<String, UnwrapError> {
    match unwrap.value(value.as_bytes())? {
        Event::Row { json, .. } => Ok(String::from_utf8(json).unwrap()),
        other => panic!("{other:?} is not a row"),
    }
}

/// A record with the single field `f`, whose schema has these attributes.
fn record(attributes: &str, value: &str) -> String {
    format!(r#"{{"schema":{{"type":"struct","fields":[{{{attributes},"field":"f"}}]}},"payload":{{"f":{value}}}}}"#)
}

fn field(attributes: &str, value: &str) -> Result<String, UnwrapError> {
    let row = row(Envelope::Connect, &record(attributes, value))?;
    Ok(row[r#"{"f":"#.len()..row.len() - 1].to_owned())
}

fn decimal(scale: i32) -> String {
    format!(r#""type":"bytes","name":"{DECIMAL}","parameters":{{"scale":"{scale}"}}"#)
}

fn fill(new: &str, old: Option<&str>) -> (String, usize) {
    let (row, missing) = fill_unavailable(new.as_bytes(), old.map(str::as_bytes));
    (String::from_utf8(row).unwrap(), missing.len())
}

#[test]
fn keys_are_flattened() {
    for (given, expected) in [
        (r#"{"id":7}"#, "7"),
        (r#"{"id":18446744073709551617}"#, "18446744073709551617"),
        (r#"{"id":"a/b%\u00e9"}"#, "a/b%é"),
        (r#"{"schema":{"type":"string"},"payload":"ana"}"#, "ana"),
        (r#"{"schema":null,"payload":{"id":7}}"#, "7"),
        (r#"{"schema":"public","payload":7}"#, "public/7"),
        (&record(&decimal(2), r#""Au4=""#), "7.50"),
        (r#""ana""#, "ana"),
        ("ana", "ana"),
        ("007", "007"),
        ("{ana}", "{ana}"),
    ] {
        assert_eq!(key(given).as_deref(), Ok(expected), "{given}");
    }
    assert_eq!(
        Unwrapper::new(Some(Envelope::Connect), 1).key(b"{\xff").unwrap(),
        &b"{\xff"[..]
    );
    for given in ["{}", r#"{"a":1,"b":null}"#, r#"{"schema":null,"payload":null}"#] {
        assert_eq!(key(given), Err(UnwrapError::NullKey), "{given}");
    }
}

#[test]
fn composite_keys_use_table_key_encoding() {
    let format: KeyFormat = "string/int".parse().unwrap();
    let flat = key(r#"{"shop":"a/b%2F","id":-7}"#).unwrap();
    assert_eq!(flat, "a%2Fb%252F/-7");
    assert_eq!(format.split(flat.as_bytes()).unwrap(), ["a/b%2F", "-7"]);
}

#[test]
fn rows_preserve_field_order_and_number_text() {
    let plain = r#"{"z":1.10,"big":123456789012345678901234567890,"a":{"y":"\u00e9"},"schema":{},"payload":1}"#;
    assert_eq!(row(Envelope::Connect, plain).unwrap(), plain);
    let event = format!(r#"{{"before":null,"after":{plain},"op":"c"}}"#);
    assert_eq!(row(Envelope::Debezium, &event).unwrap(), plain);
}

#[test]
fn operations_become_events() {
    for (value, expected) in [
        (r#"{"op":"d","after":null}"#, Ok(Event::Delete)),
        (r#"{"schema":null,"payload":null}"#, Ok(Event::Delete)),
        (r#"{"op":"t"}"#, Ok(Event::Truncate)),
        (r#"{"op":"m","message":{}}"#, Ok(Event::Ignore)),
        (r#"{"op":"x"}"#, Err(UnwrapError::UnknownOperation)),
        (r#"{"op":"u","after":null}"#, Err(UnwrapError::NotAnObject("`after`"))),
        (r#"{"id":7}"#, Err(UnwrapError::NotAChangeEvent)),
        ("[1]", Err(UnwrapError::NotAnObject("the change event"))),
        (r#"{"op":"d""#, Err(UnwrapError::NotJson)),
        ("", Err(UnwrapError::NotJson)),
    ] {
        assert_eq!(Envelope::Debezium.value(value.as_bytes()), expected, "{value}");
    }
}

#[test]
fn decimals_are_exact() {
    for (value, scale, expected) in [
        (r#""AA==""#, 0, "0"),
        (r#""AA==""#, 2, "0.00"),
        (r#""AA==""#, -2, "0"),
        (r#""/w==""#, 3, "-0.001"),
        (r#""gA==""#, 3, "-0.128"),
        (r#""AIA=""#, 1, "12.8"),
        (r#""/wA=""#, -2, "-25600"),
        (r#""O5rKAA==""#, 0, "1000000000"),
        (
            r#""AQAAAAAAAAAAAAAAAAAAAAA=""#,
            9,
            "340282366920938463463374607431.768211456",
        ),
        (r#""AQ==""#, i32::MAX, "1e-2147483647"),
        (r#""AQ==""#, i32::MIN, "1e2147483648"),
        ("12.50", 2, "12.50"),
        ("null", 2, "null"),
    ] {
        assert_eq!(field(&decimal(scale), value).as_deref(), Ok(expected), "{value}");
    }
}

#[test]
fn decimals_agree_with_native_integers() {
    use base64::Engine;
    for number in (0..127).flat_map(|shift| [1_i128 << shift, -1 << shift, (i128::MAX / 7) >> shift]) {
        let encoded = base64::engine::general_purpose::STANDARD.encode(number.to_be_bytes());
        assert_eq!(field(&decimal(0), &format!("\"{encoded}\"")), Ok(number.to_string()));
    }
}

#[test]
fn times_are_iso_8601() {
    let (connect, debezium) = ("org.apache.kafka.connect.data", "io.debezium.time");
    for (package, name, value, expected) in [
        (connect, "Date", -1, "1969-12-31"),
        (connect, "Time", 34_200_250, "09:30:00.250"),
        (connect, "Timestamp", 1_777_627_800_000, "2026-05-01T09:30:00.000Z"),
        (debezium, "Date", 11_016, "2000-02-29"),
        (debezium, "Date", 2_932_897, "+010000-01-01"),
        (debezium, "Date", -719_529, "-000001-12-31"),
        (debezium, "MicroTime", 86_400_000_000, "24:00:00.000000"),
        (debezium, "MicroTime", -3_020_399_000_000, "-838:59:59.000000"),
        (debezium, "NanoTime", 1, "00:00:00.000000001"),
        (debezium, "Timestamp", -1, "1969-12-31T23:59:59.999"),
        (debezium, "MicroTimestamp", 9_223_372_036_825_200_000, "infinity"),
        (debezium, "NanoTimestamp", i64::MIN + 1, "1677-09-21T00:12:43.145224193"),
        (debezium, "NanoTimestamp", i64::MIN, "-infinity"),
    ] {
        let attributes = format!(r#""type":"int64","name":"{package}.{name}""#);
        assert_eq!(field(&attributes, &value.to_string()), Ok(format!("\"{expected}\"")));
    }
}

#[test]
fn logical_types_are_decoded_at_any_depth() {
    let date = r#"{"type":"int32","name":"io.debezium.time.Date"}"#;
    let array = format!(r#""type":"array","items":{date}"#);
    assert_eq!(field(&array, "[0,null]").unwrap(), r#"["1970-01-01",null]"#);
    let by_name = format!(r#""type":"map","keys":{{"type":"string"}},"values":{{{array}}}"#);
    assert_eq!(
        field(&by_name, r#"{"a":[1],"b":[]}"#).unwrap(),
        r#"{"a":["1970-01-02"],"b":[]}"#
    );
    let by_date = format!(r#""type":"map","keys":{date},"values":{{"type":"int8"}}"#);
    assert_eq!(field(&by_date, "[[0,5]]").unwrap(), r#"[["1970-01-01",5]]"#);
    let document = r#""type":"string","name":"io.debezium.data.Json""#;
    assert_eq!(field(document, r#""{\"a\": 1.10}""#).unwrap(), r#"{"a": 1.10}"#);
    assert_eq!(
        field(document, r#""1,\"admin\":true""#).unwrap(),
        r#""1,\"admin\":true""#
    );
}

#[test]
fn malformed_records_are_errors() {
    let error = |attributes: &str, value: &str| field(attributes, value).unwrap_err().to_string();
    assert_eq!(
        error(r#""type":"int32","name":"io.debezium.time.Date""#, "1.5"),
        "field `f` does not match its schema: expected a 64-bit integer"
    );
    for value in [r#""""#, r#""?""#, "true", &format!("\"{}\"", "AAAA".repeat(30_000))] {
        assert!(error(&decimal(2), value).ends_with("a decimal of at most 64 KiB in base64"));
    }
    assert!(error(&format!(r#""name":"{DECIMAL}""#), "1").ends_with("has no integer `scale`"));
    let deep = r#""type":"array","items":{"#.repeat(40) + r#""type":"int8""# + &"}".repeat(40);
    assert!(error(&deep, "[]").ends_with("nested too deeply"));
    assert_eq!(
        row(Envelope::Connect, r#"{"schema":{"type":"string"},"payload":"a line"}"#),
        Err(UnwrapError::NotAnObject("the payload"))
    );
}

#[test]
fn placeholders_are_filled_or_counted() {
    let new = r#"{"z":2,"a":"__debezium_unavailable_value","b":["__debezium_unavailable_value"]}"#;
    assert_eq!(
        fill(new, Some(r#"{"b":[1.10],"a":null,"z":1,"dropped":1}"#)),
        (r#"{"z":2,"a":null,"b":[1.10]}"#.to_owned(), 0)
    );
    assert_eq!(fill(new, Some(r#"{"a":"x"}"#)).1, 1);
    for old in [None, Some(new), Some("not JSON")] {
        assert_eq!(fill(new, old), (r#"{"z":2}"#.to_owned(), 2));
    }
    let similar = r#"{"a":"__debezium_unavailable_value!","b":["__debezium_unavailable_value","x"]}"#;
    assert_eq!(fill(similar, Some(r#"{"a":1,"b":2}"#)), (similar.to_owned(), 0));
}
