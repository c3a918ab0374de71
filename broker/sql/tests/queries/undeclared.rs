//! Undeclared fields give the exact result or an error, with and without an index.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rand::RngExt;
use serde_json::{Value, json};

use super::pushdown::{pick, seeds};
use super::{LIMITS, Memory, rows, run};
use sql::{Engine, Record};

/// In the order of time, which is not that of their text.
const TIMES: [&str; 5] = [
    "2026-03-02T00:30:00+14:00",
    "2026-03-01T12:30:00Z",
    "2026-03-01T12:30:00.5Z",
    "2026-03-01 17:00",
    "2026-02-28T23:00:00-23:00",
];

/// Tables with these values in the field `a`: without an index, and with one.
fn tables(values: &[&str]) -> [Arc<Memory>; 2] {
    let values = values.iter().map(|it| format!(r#"{{"a":{it}}}"#));
    ["", "a"].map(|indexes| Arc::new(Memory::default().table("t", indexes, values.clone())))
}

async fn check(values: &[&str], cases: &[(&str, Value)]) {
    let engine = Engine::new(LIMITS);
    for source in tables(values) {
        for (query, expected) in cases {
            assert_eq!(&rows(&engine, &source, query).await, expected, "{query}");
        }
    }
}

async fn assert_fails(source: &Arc<Memory>, queries: &[&str], cause: &str) {
    for query in queries {
        let error = run(&Engine::new(LIMITS), source, query).await.expect_err(query);
        assert!(error.message.contains(cause), "{query}: {error}");
    }
}

#[tokio::test]
async fn mixed_types_have_no_order() {
    let ages = ["31", "100", "7", r#""44""#];
    let queries = [
        "select max(a) from t",
        "select sum(a) from t",
        "select min(coalesce(a, '0')) from t",
        "select a from t order by a limit 1",
        "select key from t where a > '50'",
        "select key from t where a >= any (array['50'])",
        "select greatest(a, '5') from t",
        "select rank() over (order by a) from t",
        "select array_agg(key order by a) from t",
        "with c as (select a from t union all select a from t) select max(a) from c",
    ];
    for source in tables(&ages) {
        assert_fails(&source, &queries, "several types").await;
    }
    let cases = [
        ("select max(a::int), max(a::text) from t", json!([[100, "7"]])),
        ("select count(*) from t where a > 40", json!([[2]])),
        ("select a from t where a = '44'", json!([["44"]])),
    ];
    check(&ages, &cases).await;
}

#[tokio::test]
async fn numbers_keep_all_digits() {
    check(&["0.10", "0.20"], &[("select sum(a)::text from t", json!([["0.30"]]))]).await;
    let ids = ["20000000000000000001", "20000000000000000000", "3", "-1e400"];
    let cases = [
        ("select key from t where a = 20000000000000000001", json!([["k0"]])),
        (
            "select key from t where a < 20000000000000000001 order by a desc limit 1",
            json!([["k1"]]),
        ),
        ("select key from t order by a limit 1", json!([["k3"]])),
        ("select count(distinct a), max(a)::text from t", json!([[4, ids[0]]])),
    ];
    check(&ids, &cases).await;
}

#[tokio::test]
async fn times_compare_as_instants() {
    let quoted = TIMES.map(|it| format!("\"{it}\""));
    let cases = [
        (
            "select key from t where a between '2026-03-01 12:30:00.1' and '2026-03-01 18:00' order by a",
            json!([["k2"], ["k3"]]),
        ),
        ("select key from t where a = '2026-03-01 13:30+01'", json!([["k1"]])),
        (
            "select count(*) from t where a in ('2026-03-01 12:30', '2026-03-01T17:00Z')",
            json!([[2]]),
        ),
        (
            "select count(*) from t where a >= '2026-03' and a < '2026-03-02'",
            json!([[5]]),
        ),
        (
            "select min(a), max(a), max(a::text) from t",
            json!([[TIMES[0], TIMES[4], TIMES[0]]]),
        ),
        (
            "select a from t order by a desc nulls last limit 1",
            json!([[TIMES[4]]]),
        ),
        ("select distinct a from t order by 1 limit 1", json!([[TIMES[0]]])),
        (
            "select distinct on (true::bool) key from t order by true::bool, a",
            json!([["k0"]]),
        ),
        ("select string_agg(key, '' order by a) from t", json!([["k0k1k2k3k4"]])),
        (
            "select key, max(a) over (order by a) from t order by 1 desc limit 1",
            json!([["k4", TIMES[4]]]),
        ),
        (
            "select key from t group by key order by max(a) limit 1",
            json!([["k0"]]),
        ),
        (
            "select key from t where a > (select min(a) from t) and a like '2026-02%'",
            json!([["k4"]]),
        ),
    ];
    check(&quoted.each_ref().map(String::as_str), &cases).await;
    let on_dates = ("select count(*) from t where a >= '2026-03-01 00:00'", json!([[1]]));
    check(&[r#""2026-03-01""#, r#""2026-02-28""#], &[on_dates]).await;
}

#[tokio::test]
async fn indexes_agree_with_scans_on_strings_that_are_times() {
    let (engine, mut saved) = (Engine::new(LIMITS), 0);
    let strings = [
        &TIMES[..],
        &[
            "2026-03-01",
            "2026-03",
            "2025-01-01T00:00:00Z",
            "2027-01-01 00:00",
            "2",
            "x",
        ],
    ]
    .concat();
    for (seed, mut random) in seeds() {
        let values = Vec::from_iter((0..12).map(|_| json!({ "a": pick(&mut random, &strings) })));
        let (columns, limit) = (pick(&mut random, &["", "a text"]), random.random_range(1..8));
        for _ in 0..10 {
            let (test, bound) = (
                pick(&mut random, &["=", "<", "<=", ">", ">="]),
                pick(&mut random, &strings),
            );
            let condition = pick(&mut random, &[format!("a {test} '{bound}'"), "true".to_owned()]);
            let order = pick(&mut random, &["a", "a desc nulls last"]);
            let query = format!("select key from t where {condition} order by {order}, key limit {limit}");
            let [plain, indexed] = ["", "a"].map(|indexes| Memory::default().table("t", indexes, &values));
            let [plain, indexed] =
                [plain, indexed].map(|it| Arc::new(if columns.is_empty() { it } else { it.declare(columns) }));
            assert_eq!(
                rows(&engine, &indexed, &query).await,
                rows(&engine, &plain, &query).await,
                "WEIR_SQL_SEED={seed}, {columns}: {query}"
            );
            saved += usize::from(indexed.rows_read.load(Relaxed) < values.len());
        }
    }
    assert!(saved > 0, "no index was of use");
}

#[tokio::test]
async fn a_name_of_both_a_field_and_a_built_in_column_is_an_error() {
    let record = Record::row("k".into(), r#"{"key":"own","timestamp":5,"value":7}"#.into());
    let source = Arc::new(Memory::default().with("log", None, vec![record]));
    let queries = [
        "select key from log",
        "select 1 from log l where l.timestamp > now()",
        "select sum(value) from log",
    ];
    assert_fails(&source, &queries, "is both a field and a built-in column").await;
    let declared = Arc::new(
        Memory::default()
            .table("t", "", [r#"{"key":"own"}"#])
            .declare("n integer"),
    );
    assert_fails(&declared, &["select n from t where key = 'own'"], "is both a field").await;
    for columns in ["", "n integer"] {
        let values = std::iter::repeat_n(r#"{"n":1,"a":{"key":2}}"#, 1_500).chain([r#"{"key":"own"}"#]);
        let mut unsampled = Memory::default().table("t", "", values);
        if !columns.is_empty() {
            unsampled = unsampled.declare(columns);
        }
        assert_fails(&Arc::new(unsampled), &["select max(key) from t"], "is both a field").await;
    }
    assert_fails(&source, &["select key from (select * from log) x"], "does not exist").await;
    let query = "select key_, _key, timestamp_, value ->> 'key', offset from log";
    assert_eq!(
        rows(&Engine::new(LIMITS), &source, query).await,
        json!([["own", "k", 5, "own", 0]])
    );
}

#[tokio::test]
async fn an_undecodable_record_fails_the_queries_that_need_its_fields() {
    for (odd, cause) in [
        (&b"\0\0\0\0\x63\x02"[..], "no schema 99"),
        (&br#"{"n":4"#[..], "not JSON"),
    ] {
        let values = [&br#"{"n":1}"#[..], odd, br#"{"n":2}"#, b"[]"];
        let record = |(offset, value): (i64, &'static [u8])| Record {
            offset,
            ..Record::row("k".into(), value.into())
        };
        let source = Arc::new(Memory::default().with("log", None, (0..).zip(values).map(record).collect()));
        assert_fails(
            &source,
            &["select sum(n) from log", "select count(*) from log where n > 1"],
            cause,
        )
        .await;
        for (query, expected) in [
            ("select count(*) from log", 4),
            ("select sum(n) from log where offset <> 1 and n > 0", 3),
            ("select sum(n) from log where value like '{%}'", 3),
        ] {
            assert_eq!(
                rows(&Engine::new(LIMITS), &source, query).await,
                json!([[expected]]),
                "{query}"
            );
        }
    }
}
