//! Queries over topics in memory.

mod catalogs;
mod client;
mod declared;
mod dialect;
mod joins;
mod kernels;
mod limits;
mod lookups;
mod memory;
mod protocol;
mod pushdown;
mod results;
mod spill;
mod undeclared;

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use memory::Memory;
use sql::{Engine, Limits, Result};

const LIMITS: Limits = Limits {
    queries: 2,
    memory_bytes: 64 << 20,
    time: Duration::from_secs(600),
};

/// Runs a query and returns the whole JSON response.
async fn run(engine: &Engine, source: &Arc<Memory>, query: &str) -> Result<Value> {
    let text = engine.json(source.clone(), query).await?;
    Ok(serde_json::from_slice(&text).unwrap())
}

/// Runs a query that must succeed, and returns its rows.
async fn rows(engine: &Engine, source: &Arc<Memory>, query: &str) -> Value {
    let answer = run(engine, source, query).await;
    answer.unwrap_or_else(|error| panic!("{query}: {error}"))["rows"].take()
}
