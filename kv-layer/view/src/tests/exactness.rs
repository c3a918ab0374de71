//! A view applies each record exactly, or does not pass it.

use serde_json::{Value, json};

use super::rules::Fixture;
use super::upserts::view;

const PLACEHOLDER: &str = "__debezium_unavailable_value";

fn stop_reason(view: &Fixture) -> &str {
    view.checkpoint().stop_reason(view.resume).unwrap()
}

fn resume(view: &mut Fixture) -> Vec<String> {
    view.resume += 1;
    view.feed(&[])
}

#[test]
fn a_number_in_text_stops_a_sum_unless_its_type_is_declared() {
    let records = [r#"={"n":450}"#, r#"={"n":500}"#, r#"={"n":"1000"}"#, r#"={"n":1}"#];
    let mut sums = view(r#""sum":["n"]"#);
    assert_eq!(sums.feed(&records), [r#"all={"count":2,"sum_n":950}"#]);
    assert!(stop_reason(&sums).starts_with("t-0 at offset 2: invalid record: the field n is not a number"));
    assert_eq!(resume(&mut sums), [r#"all={"count":3,"sum_n":951}"#]);
    let mut declared = view(r#""sum":["n"],"columns":"n numeric""#);
    assert_eq!(declared.feed(&records), [r#"all={"count":4,"sum_n":1951}"#]);
    let rows = declared.feed(&[r#"={"n":"NEGATIVE_INFINITY"}"#]);
    assert_eq!(rows, [r#"all={"count":5,"sum_n":"-Infinity"}"#]);
}

#[test]
fn a_stored_default_of_skip_needs_one_confirmation() {
    let mut sums = view(r#""sum":["n"],"on_error":"skip""#);
    let stored = crate::ViewRecord {
        key: crate::CHECKPOINT_KEY,
        value: None,
        header: Some(br#"{"version":1,"positions":[[0,-1]]}"#),
    };
    sums.state.apply(stored, 0).unwrap();
    let records = [r#"={"n":1}"#, "=oops", r#"={"n":2}"#, "=oops", r#"={"n":4}"#];
    assert_eq!(sums.feed(&records), [r#"all={"count":1,"sum_n":1}"#]);
    assert!(stop_reason(&sums).contains("when --on-error skip was the default"));
    assert_eq!(resume(&mut sums), [r#"all={"count":3,"sum_n":7}"#]);
    assert_eq!(sums.checkpoint().skipped, 2);
}

#[test]
fn a_condition_that_depends_on_a_value_of_the_wrong_type_stops_the_view() {
    for (condition, columns, row, rows) in [
        ("n > 5", "", r#"{"n":"1000"}"#, None),
        ("not n between 1 and 5", "", r#"{"n":"3"}"#, None),
        ("n in (7, 8)", "", r#"{"n":"7"}"#, None),
        ("n > 5", "n integer", r#"{"n":"many"}"#, None),
        ("n > 5", "n integer", r#"{"n":"1000"}"#, Some(1)),
        ("n > 5", "", "{}", Some(0)),
        ("n = 7", "", r#"{"n":"many"}"#, Some(0)),
        ("n > 5 and kind = 'a'", "", r#"{"n":"many","kind":"b"}"#, Some(0)),
        ("n > 5 or kind = 'b'", "", r#"{"n":"many","kind":"b"}"#, Some(1)),
    ] {
        for shape in [
            r#""upsert":false"#,
            r#""group_by":["g"]"#,
            r#""upsert":true,"group_by":["g"]"#,
        ] {
            let mut filtered = view(&format!(r#"{shape},"where":"{condition}","columns":"{columns}""#));
            let found = filtered.feed(&[&format!("k={row}")]).len();
            let is_running = filtered.checkpoint().stop.is_none();
            assert_eq!(is_running.then_some(found), rows, "{shape} {condition} {row}");
        }
    }
}

#[test]
fn an_undecodable_record_keeps_the_row_and_a_resume_accepts_nothing_else() {
    for options in [r#""upsert":false"#, r#""upsert":true,"key":["id"]"#] {
        let mut rows = view(options);
        let good = [r#"a={"id":"a"}"#];
        assert_eq!(rows.feed(&[good[0], "a=oops", "a=[]"]), good);
        assert_eq!(resume(&mut rows), good);
        assert!(stop_reason(&rows).starts_with("t-0 at offset 2"));
        rows.start = 4;
        rows.feed(&[r#"b={"id":"b"}"#]);
        assert_eq!(resume(&mut rows), good);
        assert!(stop_reason(&rows).contains("offsets 2 to 3 were deleted"));
    }
}

#[test]
fn a_record_waits_for_its_schema_until_a_resume() {
    for on_error in ["stop", "skip"] {
        let mut rows = view(&format!(r#""format":"schema","on_error":"{on_error}""#));
        assert_eq!(rows.feed(&["a=1{}", "b=2{}", "c=1{}"]), ["a={}"]);
        rows.now_ms = 86_400_000;
        assert_eq!(rows.feed(&[]), ["a={}"]);
        assert_eq!(rows.checkpoint().awaited_schemas[0].offset, 1);
        rows.registered_schemas = 2;
        assert_eq!(rows.feed(&["a=3{}", "b=3{}", "d=1{}", "e=4{}"]).len(), 3);
        assert_eq!(resume(&mut rows), ["a={}", "b={}", "c={}", "d={}"]);
        let last = rows.checkpoint();
        assert_eq!((last.skipped, last.awaited_schemas[0].id), (2, 4));
    }
}

#[test]
fn a_change_stream_without_its_start_stops_the_view() {
    let mut rows = view(r#""unwrap":"debezium""#);
    rows.start = 1;
    assert!(
        rows.feed(&[r#"a={"op":"c","after":{}}"#, r#"b={"op":"c","after":{}}"#])
            .is_empty()
    );
    assert!(stop_reason(&rows).contains("new snapshot"));
    assert_eq!(resume(&mut rows), ["b={}"]);
}

#[test]
fn flattened_changes_are_retracted_or_stop_the_view() {
    let change = |key, n, is_deleted| format!(r#"{key}={{"n":{n},"__deleted":"{is_deleted}"}}"#);
    let records = [
        change("a", 1, false),
        change("a", 2, false),
        change("b", 4, false),
        change("b", 4, true),
    ];
    let records = records.each_ref().map(String::as_str);
    for unwrap in ["null", r#""connect""#] {
        let options = format!(r#""sum":["n"],"on_error":"skip","unwrap":{unwrap}"#);
        let rows = view(&format!(r#"{options},"upsert":true"#)).feed(&records);
        assert_eq!(rows, [r#"all={"count":1,"sum_n":2}"#]);
        for records in [&records[..], &[r#"a={"n":1,"__op":"u"}"#]] {
            let mut appending = view(&options);
            assert!(appending.feed(records).is_empty());
            assert!(stop_reason(&appending).contains("--upsert"));
        }
        assert_eq!(
            view(&format!(r#"{options},"group_by":["__deleted"]"#))
                .feed(&records)
                .len(),
            2
        );
    }
}

#[test]
fn no_row_holds_a_placeholder() {
    for unwrap in ["debezium", "connect"] {
        let change = |n: u8, text: &str| match (unwrap, json!({"n": n, "text": text})) {
            ("connect", row) => format!("a={row}"),
            (_, row) => format!("a={}", json!({"op": "u", "after": row})),
        };
        let options = format!(r#""unwrap":"{unwrap}","upsert":true,"where":"n > 1""#);
        let records = [change(0, "long"), change(1, PLACEHOLDER), change(2, PLACEHOLDER)];
        let records = records.each_ref().map(String::as_str);
        let mut rows = view(&options);
        // Within one batch, the excluded row would still be at hand.
        assert!(records.iter().all(|record| rows.feed(&[*record]).is_empty()));
        let reason = stop_reason(&rows);
        assert!(
            reason.contains("offset 2") && reason.contains("--keep-filtered"),
            "{reason}"
        );
        assert_eq!(resume(&mut rows), [r#"a={"n":2}"#]);
        assert_eq!(rows.checkpoint().unfilled, 1);
        let kept = view(&format!(r#"{options},"keep_filtered":true"#)).feed(&records);
        assert_eq!(kept, [r#"a={"n":2,"text":"long"}"#]);
    }
}

#[test]
fn tables_that_share_a_topic_are_truncated_separately_and_cannot_share_a_key() {
    let event = |key, op, table| format!("{key}={}", json!({"op": op, "after": {}, "source": {"table": table}}));
    let mut rows = view(r#""unwrap":"debezium""#);
    let left = rows.feed(&[&event("1", "c", "eu"), &event("2", "c", "us"), &event("", "t", "eu")]);
    assert_eq!(left, ["2={}"]);
    assert_eq!(rows.feed(&[&event("1", "c", "us"), &event("2", "c", "eu")]).len(), 2);
    assert!(stop_reason(&rows).contains("offset 4: two tables"));
}

#[test]
fn the_log_does_not_name_excluded_keys() {
    for options in [r#""upsert":false"#, r#""key":["id"]"#, r#""unwrap":"debezium""#] {
        let mut rows = view(&format!(r#"{options},"where":"n > 1","on_error":"skip""#));
        let record = |id, n| format!("{id}={}", json!({"id": id, "n": n, "op": "u", "after": {"n": n}}));
        assert_eq!(rows.feed(&[&record("shown", 2), &record("secret", 1)]).len(), 1);
        assert!(rows.feed(&[&record("shown", 1), "secret=", "secret=oops"]).is_empty());
        assert!(!format!("{:?}", rows.logged_keys).contains("secret"), "{options}");
    }
}

#[test]
fn the_text_null_is_not_the_group_of_missing_values() {
    let rows = view(r#""group_by":["g"]"#).feed(&["={}", r#"={"g":"null"}"#]);
    assert_eq!(
        rows,
        [r#""null"={"g":"null","count":1}"#, r#"null={"g":null,"count":1}"#]
    );
}

#[test]
fn times_of_every_precision_mode_fit_their_columns() {
    let civil = json!({"year": 2026, "month": 5, "day": 1, "hour": 9, "minute": 30, "second": 0, "nanos": 250_000_000,
                       "offsetSeconds": -12_600, "specialValue": null});
    let duration =
        json!({"years": 1, "months": 2, "days": -3, "hours": 0, "minutes": 5, "seconds": -1, "nanos": -250_000_000});
    for (name, value, expected, ty) in [
        ("IsoDate", json!("2026-05-01Z"), "2026-05-01", "date"),
        ("IsoDate", json!("+5877611-06-21Z"), "infinity", "date"),
        ("IsoDate", json!("-5877611-06-22Z"), "-infinity", "date"),
        ("IsoTime", json!("09:30:00.25Z"), "09:30:00.25", "time"),
        (
            "IsoTimestamp",
            json!("2026-05-01T09:30:00Z"),
            "2026-05-01T09:30:00",
            "timestamp",
        ),
        (
            "IsoTimestamp",
            json!("-292275055-05-16T23:00:00Z"),
            "-infinity",
            "timestamp",
        ),
        ("NanoTimestamp", json!(i64::MAX), "infinity", "timestamp(9)"),
        ("StructuredDate", civil.clone(), "2026-05-01", "date"),
        (
            "StructuredDate",
            json!({"specialValue": "POSITIVE_INFINITY"}),
            "infinity",
            "date",
        ),
        ("StructuredTime", civil.clone(), "09:30:00.250000", "time"),
        ("StructuredZonedTime", civil.clone(), "09:30:00.250000-03:30", "timetz"),
        (
            "StructuredTimestamp",
            civil.clone(),
            "2026-05-01T09:30:00.250000",
            "timestamp",
        ),
        (
            "StructuredZonedTimestamp",
            civil,
            "2026-05-01T09:30:00.250000-03:30",
            "timestamptz",
        ),
        ("StructuredDuration", duration, "P1Y2M-3DT0H5M-1.250000S", "interval"),
    ] {
        let field = json!({"field": "f", "type": "string", "name": format!("io.debezium.time.{name}")});
        let record = json!({"schema": {"type": "struct", "fields": [field]}, "payload": {"f": value}});
        let mut rows = view(r#""unwrap":"connect""#);
        let row = json!({"f": Value::from(expected)}).to_string();
        assert_eq!(rows.feed(&[&format!("k={record}")]), [format!("k={row}")]);
        let columns = rows.mapper.seen_columns();
        assert_eq!(columns.to_string(), format!("f {ty}"));
        columns.check_row(row.as_bytes()).unwrap();
    }
}
