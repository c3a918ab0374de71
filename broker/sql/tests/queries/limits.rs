//! Tests that SQL is read-only and that queries respect their resource limits.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::memory::BROKEN;
use super::{LIMITS, Memory, rows, run};
use sql::{Engine, Fault, Limits};

const ENDLESS_QUERY: &str = "select max(v % 7) from generate_series(1, 9000000000000000000) v";

#[tokio::test]
async fn rejects_writes_and_file_access() {
    let (engine, source) = (Engine::new(LIMITS), Arc::new(Memory::default().table("t", "", ["{}"])));
    for (query, fault) in [
        (
            "create external table e stored as csv location 'rows.csv'",
            Fault::ReadOnly,
        ),
        ("copy t to 'rows.csv'", Fault::ReadOnly),
        ("delete from t", Fault::ReadOnly),
        ("select * into u from t", Fault::ReadOnly),
        ("explain analyze copy t to 'rows.csv'", Fault::Syntax),
        ("select * from 'Cargo.toml'", Fault::NoTopic),
        ("set datafusion.runtime.memory_limit = '1T'", Fault::Invalid),
        ("select 1; select 2", Fault::Invalid),
        ("select repeat('x', 2000000000)", Fault::Memory),
    ] {
        assert_eq!(run(&engine, &source, query).await.unwrap_err().fault, fault, "{query}");
    }
    assert!(
        run(&engine, &source, "with w as (delete from t returning key) table w")
            .await
            .is_err()
    );
}

#[tokio::test]
async fn rejects_queries_beyond_the_complexity_limits() {
    let (engine, source) = (Engine::new(LIMITS), Arc::new(Memory::default()));
    let sum = |count: usize| format!("select 0{}", "+1".repeat(count));
    assert_eq!(rows(&engine, &source, &sum(199)).await, json!([[199]]));
    let brackets = format!("select {}1{}", "(".repeat(5_000), ")".repeat(5_000));
    let joins = format!("select 1 from t{}", ", t".repeat(5_000));
    let doubling = (1..40).map(|at| format!(", t{at} as (select 1 from t{0} a, t{0} b)", at - 1));
    let doubling = format!("with t0 as (select 1){} select 1", doubling.collect::<String>());
    let copies = (0..22).fold("1".to_owned(), |inner, _| format!("(({inner}, 1) < (g, 2))::int"));
    let copies = format!("select {copies} from generate_series(1, 2) g");
    for query in [
        sum(2_490),
        sum(2_600),
        brackets,
        joins,
        doubling,
        copies,
        " ".repeat(300_000),
    ] {
        assert_eq!(
            run(&engine, &source, &query).await.unwrap_err().fault,
            Fault::TooLarge,
            "{query:.40}"
        );
    }
}

#[tokio::test]
async fn a_condition_over_many_projections_is_planned_quickly() {
    let (engine, source) = (
        Engine::new(LIMITS),
        Arc::new(Memory::default().table("t0", "", [r#"{"a":true,"b":false}"#])),
    );
    let steps = (1..40).map(|at| format!("t{at} as (select a or b as a, a and b as b from t{})", at - 1));
    let query = format!(
        "with {} select a, b from t39 where a",
        steps.collect::<Vec<_>>().join(", ")
    );
    assert_eq!(rows(&engine, &source, &query).await, json!([[true, false]]));
}

#[tokio::test]
async fn failed_query_releases_its_permit_and_memory() {
    let limits = Limits {
        queries: 1,
        memory_bytes: 1 << 20,
        ..LIMITS
    };
    let (engine, source) = (
        Engine::new(limits),
        Arc::new(Memory::default().table(BROKEN, "", ["{}"])),
    );
    let many = "select count(distinct v * 7 % 99999989) from generate_series(1, 100000000) v";
    assert_eq!(run(&engine, &source, many).await.unwrap_err().fault, Fault::Memory);
    assert_eq!(
        run(&engine, &source, "table broken").await.unwrap_err().fault,
        Fault::Internal
    );
    let left = tokio::time::timeout(Duration::from_millis(200), run(&engine, &source, ENDLESS_QUERY));
    assert!(left.await.is_err());
    assert_eq!(rows(&engine, &source, "select 1").await, json!([[1]]));
    let time = Duration::from_millis(100);
    let late = run(&Engine::new(Limits { time, ..LIMITS }), &source, ENDLESS_QUERY).await;
    assert_eq!(late.unwrap_err().fault, Fault::Late);
}

#[tokio::test]
async fn function_results_and_window_rows_count_against_the_memory_limit() {
    let memory_bytes = 4 << 20;
    let engine = Engine::new(Limits { memory_bytes, ..LIMITS });
    let source = Arc::new(Memory::default().table("t", "", [r#"{"s":"aaaaaaaa"}"#]));
    // Each step doubles the text, up to 32 MiB.
    let doubled = |step: &str, first: &str| {
        let steps = (0..22).fold(first.to_owned(), |inner, _| {
            format!("select {step} as s from ({inner}) q")
        });
        format!("select length(s) from ({steps}) q")
    };
    for step in ["s || s", "concat(s, s)", "concat_ws(s, s, '')", "replace(s, 'a', 'aa')"] {
        let refused = run(&engine, &source, &doubled(step, "select s from t")).await;
        assert_eq!(refused.unwrap_err().fault, Fault::Memory, "{step}");
    }
    for (query, fault) in [
        (
            "select length(replace(repeat('a', 2000), 'a', repeat('a', 1000)))",
            Fault::Memory,
        ),
        (
            "select length(regexp_replace(repeat('a', 9000), 'a', repeat('a', 9000), 'g'))",
            Fault::Memory,
        ),
        (
            "select max(lpad(v::text, 10000)) from generate_series(1, 9000) v",
            Fault::Memory,
        ),
        (
            "select max(n) from (select count(*) over () as n from generate_series(1, 9000000)) q",
            Fault::Memory,
        ),
        (
            "select max(n) from (select lag(v, 8000000) over () as n from generate_series(1, 9000000) v) q",
            Fault::Memory,
        ),
        (
            "select string_agg('abcdefgh', '') over (order by g) from generate_series(1, 9000) g",
            Fault::Memory,
        ),
        (
            "select length(array_agg(g)::text) from generate_series(1, 9000000) g",
            Fault::Memory,
        ),
        (
            "select 0 not in (select g from generate_series(1, 9000000) g)",
            Fault::Memory,
        ),
        ("select generate_series(1, 9000000)", Fault::Memory),
        (
            "select count(s) from (select lag(repeat('x', 400000)) over () s from generate_series(1, 200)) q",
            Fault::Memory,
        ),
        (
            "select (select array_agg(h) from generate_series(1, 9000000) h where h > g) from generate_series(1, 2) g",
            Fault::Memory,
        ),
    ] {
        assert_eq!(run(&engine, &source, query).await.unwrap_err().fault, fault, "{query}");
    }
    // These could be large in theory, but their actual size fits.
    let padded = "select max(length(lpad(v::text, 10000))) from generate_series(1, 9000) v";
    assert_eq!(rows(&engine, &source, padded).await, json!([[10_000]]));
    assert_eq!(
        rows(&engine, &source, "select string_agg(s, '') over () from t").await,
        json!([["aaaaaaaa"]])
    );
    // Dropped values no longer count against the limit.
    let many = "select max(length(v::text || 'aaaaaaaaaaaaaaaa')) from generate_series(1, 400000) v";
    assert_eq!(rows(&engine, &source, many).await, json!([[22]]));
    let usual = "select s || 1, s || null, concat(s, null, true), concat_ws('-', 1, null, 2), concat_ws(null, s), \
                 replace(s, 'aaaa', 'b'), regexp_replace(s, 'a+', 'c'), lpad('7', 3, '0'), to_char(date '2024-03-05', 'DD'), \
                 quote_ident('A'), row_number() over (order by s), count(*) over () from t where s like 'a' || '%' group by s";
    assert_eq!(
        rows(&engine, &source, usual).await,
        json!([[
            "aaaaaaaa1",
            null,
            "aaaaaaaat",
            "1-2",
            null,
            "bb",
            "c",
            "007",
            "05",
            "\"A\"",
            1,
            1
        ]])
    );
}

#[tokio::test]
async fn rejects_unsupported_features_instead_of_returning_wrong_results() {
    let (engine, source) = (Engine::new(LIMITS), Arc::new(Memory::default().table("t", "", ["{}"])));
    for query in [
        "select array[[1]]",
        "with r as (select random()) select * from r, r s",
        "select * from t tablesample bernoulli(0)",
    ] {
        assert_eq!(
            run(&engine, &source, query).await.unwrap_err().fault,
            Fault::Unsupported,
            "{query}"
        );
    }
}

#[tokio::test]
async fn long_join_releases_its_permit_on_disconnect() {
    let (engine, source) = (
        Engine::new(Limits { queries: 1, ..LIMITS }),
        Arc::new(Memory::default()),
    );
    let join = |rows: u64, rest: &str| {
        format!("select max(a % 7 + b % 7) from generate_series(1, {rows}) a, generate_series(1, {rows}) b {rest}")
    };
    for rest in ["", "where a + b < 0"] {
        let long = join(900_000, rest);
        let left = tokio::time::timeout(Duration::from_secs(1), run(&engine, &source, &long));
        assert!(left.await.is_err());
        assert_eq!(rows(&engine, &source, &join(5, "where a + b < 8")).await, json!([[7]]));
    }
}

#[tokio::test]
async fn endless_subquery_stops_on_disconnect() {
    let (engine, source) = (
        Engine::new(Limits { queries: 1, ..LIMITS }),
        Arc::new(Memory::default()),
    );
    for query in [
        format!("select ({ENDLESS_QUERY})"),
        format!("select (select ({ENDLESS_QUERY} where v > g) + g) from generate_series(1, 2) g"),
        "with recursive t (n) as (select 1 union all select n from t) select max(n) from t".to_owned(),
    ] {
        let left = tokio::time::timeout(Duration::from_millis(300), run(&engine, &source, &query));
        assert!(left.await.is_err(), "{query}");
        assert_eq!(rows(&engine, &source, "select 1").await, json!([[1]]));
    }
}

#[tokio::test]
async fn long_computations_stop_on_disconnect() {
    let (engine, source) = (
        Engine::new(Limits { queries: 1, ..LIMITS }),
        Arc::new(Memory::default()),
    );
    for query in [
        format!("select {}1{}", "position(".repeat(40), ")".repeat(40)),
        (0..1_100)
            .map(|at| format!("select {at}"))
            .collect::<Vec<_>>()
            .join(" union "),
        "select stddev(g) over (rows between current row and unbounded following) \
         from generate_series(1, 400000) g"
            .to_owned(),
        "select count(*) from generate_series(1, 200000) a \
         where a / 1000000 in (select b / 1000000 from generate_series(1, 200000) b)"
            .to_owned(),
    ] {
        _ = tokio::time::timeout(Duration::from_millis(700), run(&engine, &source, &query)).await;
        assert_eq!(rows(&engine, &source, "select 1").await, json!([[1]]), "{query:.40}");
    }
}

#[tokio::test]
async fn copies_of_a_long_value_count_against_the_memory_limit() {
    let engine = Engine::new(Limits {
        memory_bytes: 4 << 20,
        ..LIMITS
    });
    let source = Arc::new(Memory::default().table("t", "", [json!({"n": 0, "s": "x".repeat(100_000)})]));
    let window = |call: &str| {
        format!(
            "select max(m) from (select {call} m \
             from (select case g when 1 then repeat('x', 100000) end s from generate_series(1, 100) g) a) b"
        )
    };
    for query in [
        "select max(s), max(g) from (select s, generate_series(1, 100) g from t) q".to_owned(),
        window("max(s) over ()"),
        window("string_agg(s, '') over ()"),
        window("first_value(s) over (rows unbounded preceding)"),
        format!(
            "select {}'a'{} from t",
            "left(repeat(s, 5) || ".repeat(12),
            ", 1)".repeat(12)
        ),
        "select max(repeat('x', 4000)) from generate_series(1, 9000) g group by g % 2".to_owned(),
    ] {
        let fault = run(&engine, &source, &query).await.err().map(|error| error.fault);
        assert_eq!(fault, Some(Fault::Memory), "{query}");
    }
    // Joins restart with smaller batches.
    for condition in ["true", "n = g / 1000", "n < g"] {
        let query = format!("select count(s || g) from t join generate_series(1, 300) g on {condition}");
        assert_eq!(rows(&engine, &source, &query).await, json!([[300]]), "{query}");
    }
}

#[tokio::test]
async fn a_filter_does_not_enlarge_batches() {
    let engine = Engine::new(Limits {
        memory_bytes: 4 << 20,
        ..LIMITS
    });
    let values = (0..6_000).map(|n| json!({"n": n}));
    let source = Arc::new(Memory::default().table("t", "", values));
    assert_eq!(
        rows(&engine, &source, "select count(repeat(value, 100)) from t where n > 0").await,
        json!([[5_999]])
    );
}
