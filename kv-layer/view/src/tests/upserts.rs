//! Rules of version-2 views that the simulation does not cover.

use super::rules::Fixture;
use crate::Definition;
use crate::origin::Origin;

pub(super) fn view(fields: &str) -> Fixture {
    Fixture::of(Definition::parse(&format!(r#"{{"version":2,"source":"t",{fields}}}"#)).unwrap())
}

#[test]
fn definition_round_trips_and_rejects_unknown_fields() {
    let text = r#"{"version":2,"source":"t","sum":["n"],"upsert":true,"columns":"n integer"}"#;
    let definition = Definition::parse(text).unwrap();
    assert_eq!(
        definition.aggregate_columns().unwrap().to_string(),
        "count bigint, sum_n bigint"
    );
    assert_eq!(Definition::parse(&definition.to_json()), Ok(definition));
    for (old, new, reason) in [
        ("sum", "join", "unknown field"),
        ("2", "1", "need"),
        ("integer", "(", "columns"),
    ] {
        assert!(
            Definition::parse(&text.replace(old, new))
                .unwrap_err()
                .to_string()
                .contains(reason)
        );
    }
}

#[test]
fn retracted_floats_leave_no_trace() {
    let mut view = view(r#""upsert":true,"sum":["f"],"max":["f"],"columns":"f double precision","on_error":"skip""#);
    let rows = view.feed(&[r#"a={"f":1e300}"#, r#"b={"f":0.1}"#, r#"c={"f":"NaN"}"#, "d={}"]);
    assert_eq!(rows, [r#"all={"count":4,"sum_f":"NaN","max_f":"NaN"}"#]);
    assert_eq!(
        view.feed(&["a=", r#"c={"f":0.2}"#]),
        [r#"all={"count":3,"sum_f":0.3,"max_f":0.2}"#]
    );
    assert_eq!(
        view.feed(&["b=", r#"c={"f":"x"}"#]),
        [r#"all={"count":1,"sum_f":null,"max_f":null}"#]
    );
    assert_eq!((view.feed(&["d="]).len(), view.checkpoint().skipped), (0, 1));
}

#[test]
fn conditions_groups_and_measures_follow_declared_types() {
    for is_upsert in [false, true] {
        let mut view = view(&format!(
            r#""upsert":{is_upsert},"where":"at < '2026-03-01 18:00'","group_by":["g"],"sum":["d"],"avg":["d"],
               "min":["at"],"max":["d"],"columns":"g timestamptz, at timestamptz, d numeric(12,2)""#
        ));
        view.feed(&[r#"a={"g":0,"at":"2026-03-01T12:00:00Z","d":"9.70"}"#]);
        let rows = view.feed(&[
            r#"b={"g":"1970-01-01 01:00+01","at":"2026-03-01T19:00:00+09:00","d":10.2}"#,
            r#"c={"g":0,"at":"2026-03-01T17:00:00Z","d":0.1}"#,
            r#"d={"g":0,"at":"2026-03-01T17:00:00-05:00","d":1}"#,
        ]);
        let row = concat!(
            r#"1970-01-01T00:00:00Z={"g":"1970-01-01T00:00:00Z","count":3,"sum_d":20.00,"avg_d":6.6666666666666667,"#,
            r#""min_at":"2026-03-01T19:00:00+09:00","max_d":10.2}"#
        );
        assert_eq!(rows, [row]);
    }
}

#[test]
fn undeclared_fields_get_their_types_from_each_record() {
    let schema =
        r#"{"type":"struct","fields":[{"field":"at","type":"string","name":"io.debezium.time.ZonedTimestamp"}]}"#;
    let record = |time| format!(r#"{time}={{"schema":{schema},"payload":{{"at":"2026-03-01T{time}:00Z"}}}}"#);
    for is_upsert in [false, true] {
        let mut view = view(&format!(
            r#""upsert":{is_upsert},"unwrap":"connect","where":"at < '2026-03-01 18:00'","max":["at"]"#
        ));
        let rows = view.feed(&[&record("17:00"), &record("19:00")]);
        assert!(
            rows[0].starts_with(r#"all={"count":1,"max_at":"2026-03-01T17:00"#),
            "{rows:?}"
        );
    }
}

#[test]
fn filtered_rows_are_stored_only_on_request() {
    for keeps in [false, true] {
        let mut view = view(&format!(
            r#""unwrap":"debezium","where":"n > 1","keep_filtered":{keeps}"#
        ));
        assert_eq!(view.feed(&[r#"a={"op":"c","after":{"n":2}}"#]).len(), 1);
        assert!(view.feed(&[r#"a={"op":"u","after":{"n":1}}"#]).is_empty());
        assert_eq!(view.state.state_record_offset(b"__weir_view_state/a").is_some(), keeps);
    }
}

#[test]
fn sort_keys_order_numbers_exactly() {
    let numbers = "-1e30 -10 -1.01 -1 -0.001 0.0 1e-400 0.1 0.10000000000000000001 1 1.5 10 18446744073709551616";
    let keys = numbers.split(' ').map(|it| crate::typed::sortable(it, None).unwrap());
    assert!(keys.is_sorted());
}

#[test]
fn truncate_takes_several_batches_and_leaders() {
    let mut view = view(r#""unwrap":"debezium""#);
    let insert = |id: u8| format!(r#"{{"id":{id}}}={{"op":"c","after":{{}}}}"#);
    view.feed(&[1, 2, 3, 4].map(insert).each_ref().map(String::as_str));
    view.max_bytes = 1;
    assert_eq!(view.feed(&[r#"={"op":"t"}"#, &insert(2)]), ["4={}"]);
    assert_eq!(view.checkpoint().next_offset(0), 4);
    assert_eq!(view.feed(&[]), ["2={}"]);
}

#[test]
fn truncate_is_ordered_by_log_position_and_time_or_else_as_it_was_sent() {
    let at = |log, (time_ms, sent_ms), partition, offset| Origin {
        log,
        time_ms,
        partition,
        offset,
        table: None,
        sent_ms,
    };
    let truncate = at(Some(50), (1_000, Some(5_000)), 0, 5);
    for (case, row, is_removed) in [
        ("sent again", at(Some(49), (900, Some(9_000)), 0, 9), true),
        ("after a failover", at(Some(4), (2_000, Some(6_000)), 0, 9), false),
        ("after a failover", at(Some(4), (2_000, Some(6_000)), 1, 0), false),
        ("before a failover", at(Some(99), (900, Some(4_000)), 1, 9), true),
        ("held the lock", at(Some(49), (2_000, Some(5_000)), 1, 9), true),
        ("waited for the lock", at(Some(51), (900, Some(5_001)), 1, 0), false),
        ("same second", at(Some(49), (1_000, Some(9_000)), 1, 9), true),
        ("no database time", at(Some(49), (2_000, None), 1, 9), true),
        ("replaced database", at(Some(1), (86_400_000, None), 1, 0), false),
        ("no position", at(None, (2_000, None), 0, 4), true),
        ("no position", at(None, (999, None), 1, 9), true),
        ("no position", at(None, (1_001, None), 1, 0), false),
    ] {
        assert_eq!(row.precedes(truncate), is_removed, "{case}: {row:?}");
        let mut encoded = Vec::new();
        row.encode(&mut encoded);
        assert_eq!(Origin::decode(&mut &encoded[..]), Ok(row));
    }
    // As stored without a table.
    assert_eq!(
        Origin::decode(&mut &[2, 100, 6, 2, 8][..]),
        Ok(at(Some(50), (3, None), 1, 4))
    );
}

#[test]
fn invalid_row_stops_the_view_before_it_retracts() {
    let mut view = view(r#""upsert":true,"sum":["n"],"on_error":"stop""#);
    assert_eq!(
        view.feed(&[r#"a={"n":1}"#, r#"a={"n":[]}"#]),
        [r#"all={"count":1,"sum_n":1}"#]
    );
    assert!(view.checkpoint().stop_reason(0).unwrap().contains("not a number"));
}
