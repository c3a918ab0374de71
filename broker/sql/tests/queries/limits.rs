//! Nothing is written, and no query takes more than it may.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::memory::BROKEN;
use super::{LIMITS, Memory, ask, rows};
use sql::{Engine, Fault, Limits};

const ENDLESS: &str = "select max(value % 7) from generate_series(1, 9000000000000000000)";

#[tokio::test]
async fn nothing_but_topics_is_read_and_nothing_is_written() {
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
        ("select repeat('x', 2000000000)", Fault::TooLarge),
    ] {
        assert_eq!(ask(&engine, &source, query).await.unwrap_err().fault, fault, "{query}");
    }
    assert!(
        ask(&engine, &source, "with w as (delete from t returning key) table w")
            .await
            .is_err()
    );
}

#[tokio::test]
async fn the_deepest_query_is_answered_and_a_deeper_one_refused() {
    let (engine, source) = (Engine::new(LIMITS), Arc::new(Memory::default()));
    let sum = |count: usize| format!("select 0{}", "+1".repeat(count));
    assert_eq!(rows(&engine, &source, &sum(199)).await, json!([[199]]));
    let brackets = format!("select {}1{}", "(".repeat(5_000), ")".repeat(5_000));
    let joins = format!("select 1 from t{}", ", t".repeat(5_000));
    for query in [sum(2_490), sum(2_600), brackets, joins, " ".repeat(300_000)] {
        assert_eq!(
            ask(&engine, &source, &query).await.unwrap_err().fault,
            Fault::TooLarge,
            "{query:.40}"
        );
    }
}

#[tokio::test]
async fn a_query_that_ends_badly_gives_back_its_place_and_its_memory() {
    let limits = Limits {
        queries: 1,
        memory_bytes: 1 << 20,
        ..LIMITS
    };
    let (engine, source) = (
        Engine::new(limits),
        Arc::new(Memory::default().table(BROKEN, "", ["{}"])),
    );
    let many = "select count(distinct value * 7 % 99999989) from generate_series(1, 100000000)";
    assert_eq!(ask(&engine, &source, many).await.unwrap_err().fault, Fault::Memory);
    assert_eq!(
        ask(&engine, &source, "table broken").await.unwrap_err().fault,
        Fault::Internal
    );
    let left = tokio::time::timeout(Duration::from_millis(200), ask(&engine, &source, ENDLESS));
    assert!(left.await.is_err());
    assert_eq!(rows(&engine, &source, "select 1").await, json!([[1]]));
    let time = Duration::from_millis(100);
    let late = ask(&Engine::new(Limits { time, ..LIMITS }), &source, ENDLESS).await;
    assert_eq!(late.unwrap_err().fault, Fault::Late);
}
