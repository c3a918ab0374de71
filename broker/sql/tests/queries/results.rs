//! Tests of result columns and values.

use std::sync::Arc;

use serde_json::{Value, json};

use super::memory::SECRET;
use super::{LIMITS, Memory, rows, run};
use sql::{Engine, Fault, Record};

fn names(answer: &Value) -> Vec<&str> {
    let columns = answer["columns"].as_array().unwrap().iter();
    columns.map(|column| column["name"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn json_fields_become_columns_with_their_original_names() {
    let row = r#"{"userId":7,"user":"bo","key":"own","value":1.5,"address":{"zip":"0150","geo":{"lat":59.9}},"tags":["a","b"]}"#;
    let source = Memory::default()
        .table("Shop.orders-v1", "", [row])
        .table("a.b", "", [row]);
    let (engine, source) = (Engine::new(LIMITS), Arc::new(source));
    let all = run(&engine, &source, "select * from \"Shop.orders-v1\"").await.unwrap();
    assert_eq!(
        names(&all),
        ["_key", "userId", "user", "key_", "value_", "address", "tags", "_value"]
    );
    let query = "select userid, user, _key, key_, o.address.geo.lat, address.zip, tags ->> -1, value -> 'address' ->> 'zip', \
                 value #>> '{tags,0}' from a.b o where userId = 7";
    let expected = json!([[7, "bo", "k0", "own", 59.9, "0150", "b", "0150", "a"]]);
    assert_eq!(rows(&engine, &source, query).await, expected);
    let query =
        "select count(*), count(*), 1, 1, max(userId) as userId, current_user from public.\"a.b\" order by count";
    let answer = run(&engine, &source, query).await.unwrap();
    assert_eq!(
        names(&answer),
        ["count", "count", "?column?", "?column?", "userId", "current_user"]
    );
    assert_eq!(answer["rows"], json!([[1, 1, 1, 1, 7, "ana"]]));
}

#[tokio::test]
async fn values_outside_the_sample_widen_the_column_type() {
    let behind_sample = |last: &str| {
        let values = std::iter::repeat_n(r#"{"n":1}"#, 1_500).chain([last]);
        Arc::new(Memory::default().table("t", "", values))
    };
    let (engine, sum) = (Engine::new(LIMITS), "select sum(n) from t");
    assert_eq!(
        rows(&engine, &behind_sample(r#"{"n":0.5}"#), sum).await,
        json!([[1500.5]])
    );
    let large = behind_sample(r#"{"n":9223372036854775807}"#);
    assert_eq!(
        rows(&engine, &large, sum).await,
        json!([[9_223_372_036_854_777_307_u64]])
    );
    let odd = behind_sample(r#"{"n":"2","rare":true}"#);
    assert_eq!(run(&engine, &odd, sum).await.unwrap_err().fault, Fault::Invalid);
    assert_eq!(rows(&engine, &odd, "select sum(n::int) from t").await, json!([[1502]]));
    let lacking = run(&engine, &odd, "select rare from t").await.unwrap_err();
    assert!(
        lacking.fault == Fault::NoColumn && lacking.message.contains("value ->> "),
        "{lacking}"
    );
    assert_eq!(
        rows(&engine, &odd, "select key from t where value ->> 'rare' = 'true'").await,
        json!([["k1500"]])
    );
}

#[tokio::test]
async fn integer_overflow_is_an_error() {
    let values = [
        r#"{"n":9223372036854775807,"m":1}"#,
        r#"{"n":-9223372036854775808,"m":2}"#,
        "{}",
    ];
    let (engine, source) = (Engine::new(LIMITS), Arc::new(Memory::default().table("t", "", values)));
    for query in [
        "select n + 1 from t",
        "select n - 1 from t",
        "select n * m from t",
        "select -n from t",
        "select 9223372036854775807 + 1",
        "select 2000000000::int + 2000000000::int",
        "select key from t where n + m < 0",
        "select sum(n * 2) from t",
        "select count(*) from t group by n + 1",
        "select a.key from t a join t b on a.n + 1 = b.n",
        "select (select max(n + 1) from t)",
    ] {
        let refused = run(&engine, &source, query).await.unwrap_err();
        assert!(
            refused.fault == Fault::Data && refused.message.contains("numeric"),
            "{query}: {refused}"
        );
    }
    for (query, expected) in [
        (
            "select m + 1, m - 3, m * 4, -m from t order by m",
            json!([[2, -2, 4, -1], [3, -1, 8, -2], [null, null, null, null]]),
        ),
        ("select n::numeric + 1 > n from t where m = 1", json!([[true]])),
        (
            "select case when m = 2 then n + 1 > n end from t where m > 0 order by m",
            json!([[null], [true]]),
        ),
        (
            "select m + 1, sum(m * 2) from t where m > 0 group by m + 1 having m + 1 > 2",
            json!([[3, 4]]),
        ),
        (
            "select m + 1, count(*) from t where m = 1 group by rollup (m + 1) order by 1",
            json!([[2, 1], [null, 1]]),
        ),
        (
            "select x + 1 from (select 1 as x union all select 1.5::float8) order by 1",
            json!([[2], [2.5]]),
        ),
        (
            "select m from t a where exists (select 1 from t b where b.m = a.m + 1)",
            json!([[1]]),
        ),
        ("select m from t order by m limit 2 - 1", json!([[1]])),
        (
            "select row_number() over (order by m) - rank() over (order by m desc) from t where m > 0 order by m",
            json!([[-1], [1]]),
        ),
    ] {
        assert_eq!(rows(&engine, &source, query).await, expected, "{query}");
    }
}

#[tokio::test]
async fn topic_columns_expose_offset_key_headers_and_timestamp() {
    let record = |offset: i64, key: &'static [u8], value: Option<&'static str>| Record {
        offset,
        timestamp: offset * 40_000,
        key: Some(key.into()),
        value: value.map(Into::into),
        headers: vec![("trace".into(), Some("7".into()))],
        ..Record::default()
    };
    let records = vec![
        record(0, b"a", Some(r#"{"offset":5,"n":1,"n":2}"#)),
        record(1, b"\xff\0", Some("4")),
        record(2, b"c", None),
    ];
    let (engine, source) = (
        Engine::new(LIMITS),
        Arc::new(Memory::default().with("log", None, records)),
    );
    let found = rows(
        &engine,
        &source,
        "select _offset, offset_, key, n, headers ->> 'trace', value is null from log",
    )
    .await;
    let expected = json!([
        [0, 5, "a", 2, "7", false],
        [1, null, "\\xff00", null, "7", false],
        [2, null, "c", null, "7", true]
    ]);
    assert_eq!(found, expected);
    let old = "select now() - max(timestamp) > interval '1 day', interval '36 hours' > interval '1 day' from log";
    assert_eq!(rows(&engine, &source, old).await, json!([[true, true]]));
    let windows = "select date_bin('1 minute', timestamp) as minute, count(*) from log group by 1 order by 1";
    let expected = json!([["1970-01-01T00:00:00+00:00", 2], ["1970-01-01T00:01:00+00:00", 1]]);
    assert_eq!(rows(&engine, &source, windows).await, expected);
}

#[tokio::test]
async fn fields_are_listed_only_with_read_permission() {
    let source = Memory::default()
        .table(SECRET, "", [r#"{"pin":1}"#])
        .table("open", "", [r#"{"n":1}"#]);
    let (engine, source) = (Engine::new(LIMITS), Arc::new(source));
    let query = "select table_name, string_agg(column_name, ' ' order by ordinal_position) from information_schema.columns \
                 where table_schema = 'public' group by 1 order by 1";
    assert_eq!(
        rows(&engine, &source, query).await,
        json!([["open", "key n value"], [SECRET, "key value"]])
    );
    for query in [
        "describe secret",
        "explain select 1 from SECRET",
        "select (select max(key) from secret) from open",
    ] {
        assert_eq!(
            run(&engine, &source, query).await.unwrap_err().fault,
            Fault::Denied,
            "{query}"
        );
    }
    assert_eq!(
        rows(&engine, &source, "select count(*) from pg_index").await,
        json!([[0]])
    );
}
