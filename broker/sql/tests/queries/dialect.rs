//! The language is PostgreSQL's, with a few extensions. Other dialects' forms are errors that name the replacement.

use std::sync::Arc;

use serde_json::json;

use super::{LIMITS, Memory, rows, run};
use sql::Engine;

fn source() -> Arc<Memory> {
    let values = [r#"{"n":10,"s":"7"}"#, r#"{"n":25,"s":"x"}"#, r#"{"n":40}"#];
    Arc::new(Memory::default().table("t", "", values))
}

#[tokio::test]
async fn forms_of_other_dialects_fail_with_their_replacement() {
    let (engine, source) = (Engine::new(LIMITS), source());
    for (query, advice) in [
        ("select median(n) from t", "percentile_cont(0.5) WITHIN GROUP"),
        ("select percentile_cont(n, 0.5) from t", "WITHIN GROUP"),
        ("select nvl(s, '') from t", "coalesce"),
        ("select first_value(n order by n) from t", "array_agg"),
        ("select to_char(now(), '%Y')", "YYYY"),
        ("select * from range(3)", "generate_series"),
        ("select 1 from t a left semi join t b on a.n = b.n", "EXISTS"),
        ("select 1 from t a join t b", "CROSS JOIN"),
        ("select 30 * 24 * 60 * 60 * 1000", "integer out of range"),
        ("select lpad(7, 3, '0')", "explicit type casts"),
        (r"select 'a' ~ '\p{L}'", "regular expression"),
    ] {
        let error = run(&engine, &source, query).await.expect_err(query);
        assert!(error.message.contains(advice), "{query}: {error}");
    }
}

#[tokio::test]
async fn replacements_and_extensions_work() {
    let (engine, source) = (Engine::new(LIMITS), source());
    for (query, expected) in [
        (
            "select percentile_cont(0.5) within group (order by n) from t",
            json!([[25]]),
        ),
        ("select (array_agg(n order by n desc))[1] from t", json!([[40]])),
        ("select 30::bigint * 24 * 60 * 60 * 1000", json!([[2_592_000_000_u64]])),
        (
            "select to_char(to_timestamp(86400000 / 1000.0), 'YYYY-MM-DD')",
            json!([["1970-01-02"]]),
        ),
        (
            "select cbrt(8), asinh(0), acosh(1), atanh(0), current_time is null",
            json!([[2, 0, 0, 0, false]]),
        ),
        (
            "select try_cast(s as int) from t order by n",
            json!([[7], [null], [null]]),
        ),
        (
            "select n from t qualify row_number() over (order by n) = 2",
            json!([[25]]),
        ),
        (
            "select n > 10, count(*) c from t group by all having c > 1",
            json!([[true, 2]]),
        ),
        (
            "select lag(s) ignore nulls over (order by n desc) from t order by n limit 1",
            json!([["x"]]),
        ),
    ] {
        assert_eq!(rows(&engine, &source, query).await, expected, "{query}");
    }
}
