//! Waits for Kafka transactions, because a reader of committed records sees nothing after the start of an open one.

use std::time::Duration;

use client::admin::OffsetSpec;
use tokio::time::{Instant, sleep};

use super::log::Log;
use crate::error::{ToolError, bail};
use crate::partitions::{offset_queries, partitions_of};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns once every record that was acknowledged before the call is committed or aborted.
pub(in crate::kv) async fn wait_for_end(log: &Log) -> Result<(), ToolError> {
    let queries = offset_queries(&partitions_of(&log.topic), OffsetSpec::Latest);
    let high_watermarks = log.cluster.offsets(&queries, false).await?;
    let deadline = Instant::now() + log.cluster.timeout();
    loop {
        let stable = log.offsets(OffsetSpec::Latest).await?;
        let mut partitions = high_watermarks.values().zip(&stable);
        let Some(partition) = partitions.position(|(high, stable)| *high > Some(*stable)) else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            bail!(
                "{}-{partition} has an open transaction at offset {}, so later records would be missing\n  retry after it has ended, \
                 or wait longer with --timeout",
                log.topic.name,
                stable[partition]
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}
