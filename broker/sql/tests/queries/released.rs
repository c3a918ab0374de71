//! Tests that queries return the same results as in earlier releases.
//!
//! A line of `released/COMMIT.txt` is a query, ` => `, and the columns and rows from that release's engine.

use std::sync::Arc;

use serde_json::{Value, json};

use super::memory::SECRET;
use super::{LIMITS, Memory, rows, run};
use sql::{Engine, Fault, Record};

fn source() -> Arc<Memory> {
    let users = [
        r#"{"id":1,"n":3,"f":1.5,"s":"Ørn b","num":"12","ok":true,"ts":"2024-02-29T10:20:30Z","doc":{"a":[1,2]},"userId":7}"#,
        r#"{"id":2,"n":8,"f":-2.25,"s":"ab1","num":"3","ok":false,"ts":"2023-12-31T23:00:00Z","doc":{"b":"x"},"userId":8}"#,
        r#"{"id":3}"#,
    ];
    let orders = [r#"{"id":1,"m":10}"#, r#"{"id":1,"m":25}"#, r#"{"id":4,"m":40}"#];
    let event = |offset: i64| Record {
        offset,
        timestamp: 1_700_000_000_123 + offset * 90_000_000,
        ..Record::row("k".into(), users[offset as usize].into())
    };
    // These releases inferred `double precision` for fractions.
    let floats = "f double precision";
    let tables = Memory::default()
        .table("t", "n", users)
        .declare(floats)
        .table("u", "", orders);
    Arc::new(tables.with("e", None, (0..3).map(event).collect()).declare(floats))
}

async fn replay(corpus: &str) {
    let (engine, source, mut failures) = (Engine::new(LIMITS), source(), Vec::new());
    for line in corpus.lines().filter(|line| !line.starts_with('#')) {
        let (query, expected) = line.rsplit_once(" => ").unwrap();
        let (columns, mut expected): (Vec<String>, Vec<Value>) = serde_json::from_str(expected).unwrap();
        let answer = run(&engine, &source, query).await;
        let is_same = answer.as_ref().is_ok_and(|answer| {
            let mut found = answer["rows"].as_array().unwrap().clone();
            if query.rsplit_once("order by").is_none_or(|(_, keys)| keys.contains(')')) {
                found.sort_by_key(Value::to_string);
                expected.sort_by_key(Value::to_string);
            }
            let mut pairs = answer["columns"].as_array().unwrap().iter().zip(&columns);
            found == expected
                && pairs.all(|(it, column)| {
                    column
                        .split(':')
                        .zip(["name", "type"])
                        .all(|(text, key)| text.is_empty() || it[key] == text)
                })
        });
        failures.extend((!is_same).then(|| format!("{line}\n    {answer:?}")));
    }
    assert!(
        failures.is_empty(),
        "{} differ:\n{}",
        failures.len(),
        failures.join("\n")
    );
}

#[tokio::test]
async fn results_match_release_7690576f() {
    replay(include_str!("released/7690576f.txt")).await;
}

#[tokio::test]
async fn results_match_release_4b8d80b7() {
    replay(include_str!("released/4b8d80b7.txt")).await;
}

#[tokio::test]
async fn datafusion_dialect_preserves_semantics_acls_and_limits() {
    let (engine, source) = (Engine::new(LIMITS), source());
    let query = "select arrow_typeof(1), 1.7::int, 0.1 + 0.2, substring(n * 41 from 2), doc @> '{\"a\": [1]}' from t where id = 1";
    assert_eq!(
        rows(&engine, &source, query).await,
        json!([["Int64", 2, 0.3, "23", true]])
    );
    for (rest, fault) in [
        (&*format!("1 from {SECRET}"), Fault::Denied),
        (&*format!("(select 1 from {SECRET})"), Fault::Denied),
        ("lpad(1, 200000000)", Fault::Memory),
        ("arrow_cast(1, 'Utf8')", Fault::Invalid),
        ("sum(num) from t", Fault::Invalid),
        ("nothing", Fault::NoColumn),
        ("1.0 / 0", Fault::Data),
        ("2147483647::int + 1::int", Fault::Data),
        ("(-1)::int unsigned", Fault::Data),
        ("1 from t tablesample bernoulli (0)", Fault::Unsupported),
    ] {
        let query = format!("select arrow_typeof(1), {rest}");
        assert_eq!(run(&engine, &source, &query).await.unwrap_err().fault, fault, "{query}");
    }
}
