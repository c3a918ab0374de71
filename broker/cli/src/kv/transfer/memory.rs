//! Makes an import fail if its table does not fit `weir.tables.memory.bytes`.
//!
//! A broker enforces that limit only for a table that is open, and it opens a table on the first request for rows. So an import checks
//! the limit if it is visible, opens the table before it writes, and afterwards verifies that the table serves.

use std::sync::{Arc, Once};
use std::time::Duration;

use client::Cluster;
use client::admin::{Resource, Topic};
use files::{Rows, Settings};
use futures_util::future::join_all;
use serde::Deserialize;

use super::{plural, table_writer, with_hint};
use crate::cluster_args::{ClusterArgs, setting_in};
use crate::error::{ToolError, failed};
use crate::http_client::{HttpClient, table_query};
use crate::output::print_stderr;

const LIMIT_SETTING: &str = "weir.tables.memory.bytes";
/// A lower bound for the memory that a broker charges per row.
const MIN_BYTES_PER_ROW: u64 = 50;
/// The ratio of the memory limit to the combined size of one batch per partition. A broker admits a whole batch, and
/// reopens tables, only up to 1/8 above the limit. A tiny row takes five times its size in memory, so batches that
/// total 1/40 of the limit stay within that margin.
const MEMORY_TO_BATCH_RATIO: u64 = 40;
/// An unreachable broker delays an import by no more than this.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(2);
const OUT_OF_MEMORY_ADVICE: &str = "raise weir.tables.memory.bytes and restart the brokers, or import fewer rows";

#[derive(Deserialize)]
struct Stats {
    memory: u64,
}

/// Rejects rows that cannot fit even if no other table uses memory. Returns the limit, if it is known.
pub(in crate::kv) async fn check_rows_fit(
    cluster: &Cluster,
    rows: u64,
    partitions: usize,
) -> Result<Option<u64>, ToolError> {
    let needed = rows.saturating_mul(MIN_BYTES_PER_ROW);
    match table_memory_limit(cluster, partitions).await {
        Some(limit) if needed > limit => Err(failed!(
            "the keys of {} need at least {needed} bytes of memory, but {LIMIT_SETTING} allows {limit}\n  {OUT_OF_MEMORY_ADVICE}\n  no row was written",
            plural(rows, "row")
        )),
        limit => Ok(limit),
    }
}

/// Writes the rows of a one-time import, and reports their number.
pub(in crate::kv) async fn import_rows(
    args: &ClusterArgs,
    cluster: Arc<Cluster>,
    topic: &Topic,
    settings: &Settings,
    rows: Rows,
) -> Result<(), ToolError> {
    let written = write_rows(args, cluster, topic, settings, rows).await;
    let hint = "it is safe to retry the import: it overwrites the rows that it has written";
    let written = written.map_err(|problem| with_hint(problem, hint))?;
    print_stderr(format_args!("imported {} into {}", plural(written, "row"), topic.name));
    Ok(())
}

/// Writes rows with [`table_writer::write_rows`], and fails if the table does not fit in memory.
pub(in crate::kv) async fn write_rows(
    args: &ClusterArgs,
    cluster: Arc<Cluster>,
    topic: &Topic,
    settings: &Settings,
    rows: Rows,
) -> Result<u64, ToolError> {
    let (http, name) = (HttpClient::new(args)?, &topic.name);
    let limit = check_rows_fit(&cluster, rows.count(), topic.partitions.len()).await?;
    let before = memory_used(&http, name).await;
    if let Err(problem) = &before
        && is_memory_error(problem)
    {
        return before.map_err(|problem| with_hint(problem, "no row was written"));
    }
    let batches = MEMORY_TO_BATCH_RATIO * topic.partitions.len().max(1) as u64;
    let max_batch_bytes = limit.map_or(usize::MAX, |limit| (limit / batches).max(1) as usize);
    let written = table_writer::write_rows(cluster, topic, settings, rows, max_batch_bytes).await;
    let written = written.map_err(|problem| {
        if is_memory_error(&problem) {
            with_hint(problem, OUT_OF_MEMORY_ADVICE)
        } else {
            problem
        }
    })?;
    let all_written = format!("all rows were written to the topic, but the table does not fit: {OUT_OF_MEMORY_ADVICE}");
    match (memory_used(&http, name).await, limit) {
        // The broker admits whole batches, so the last one can exceed the limit.
        (Ok(after), Some(limit)) if after > limit && after > before.unwrap_or(0) => Err(failed!(
            "{name} uses {after} bytes of memory, but {LIMIT_SETTING} allows {limit}, so it may not open after a restart\n  {all_written}"
        )),
        (Err(problem), _) if is_memory_error(&problem) => Err(with_hint(problem, all_written)),
        // Writing needs neither the Read permission nor HTTP. An import that polls warns only once.
        (Err(ToolError::Failed(problem)), _) => {
            static WARN_ONCE: Once = Once::new();
            WARN_ONCE.call_once(|| eprintln!("weir: cannot verify that {name} fits in the brokers' memory: {problem}"));
            Ok(written)
        }
        _ => Ok(written),
    }
}

/// The maximum memory for a table with this many partitions. `None` if a broker uses the default, or does not report
/// its settings.
async fn table_memory_limit(cluster: &Cluster, partitions: usize) -> Option<u64> {
    let of_broker = async |id: i32| {
        let entries = cluster.configs(&Resource::broker(id), false).await.ok()?;
        setting_in(&entries, LIMIT_SETTING)?.parse::<u64>().ok()
    };
    let nodes = cluster.nodes().await;
    let limits = join_all(nodes.iter().map(|node| of_broker(node.id)));
    let limits = tokio::time::timeout(SETTINGS_TIMEOUT, limits).await.ok()?;
    let mut limits = limits.into_iter().collect::<Option<Vec<_>>>()?;
    limits.sort_unstable();
    limits.into_iter().rev().take(partitions).reduce(u64::saturating_add)
}

/// Opens the table, and returns its memory usage.
async fn memory_used(http: &HttpClient, name: &str) -> Result<u64, ToolError> {
    let stats: Stats = http.get(&table_query(name, "stats")).await?.json()?;
    Ok(stats.memory)
}

/// Whether the broker reported that table memory is full. Checks the message, because other errors have the same codes.
fn is_memory_error(problem: &ToolError) -> bool {
    matches!(problem, ToolError::Failed(message) if message.contains(LIMIT_SETTING))
}
