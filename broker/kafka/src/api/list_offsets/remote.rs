//! The remote part of lookups by time. Runs after the local part, concurrently for all partitions of a request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::error::ResponseError;
use node::Partition;
use storage::log::{LogPosition, TimestampedOffset};

use super::{Context, MAX_TIMESTAMP};

/// A lookup whose result may lie below the local log.
pub(super) struct RemoteLookup {
    /// The topic and partition indexes in the response.
    pub(super) slot: (usize, usize),
    pub(super) partition: Arc<Partition>,
    pub(super) timestamp: i64,
    pub(super) limit: LogPosition,
    pub(super) local: Option<TimestampedOffset>,
}

/// Returns the results in the order of `lookups`. A non-positive `timeout_ms` selects the broker's default.
pub(super) async fn look_up_all(
    context: &Context,
    lookups: &[RemoteLookup],
    timeout_ms: i32,
) -> Vec<Result<Option<TimestampedOffset>, ResponseError>> {
    let config = context.config.load_full();
    let timeout_ms = match timeout_ms {
        1.. => i64::from(timeout_ms),
        _ => config.settings().long("remote.list.offsets.request.timeout.ms"),
    };
    let (node, bound) = (&context.node, config.node.log.max_decompressed_batch_bytes);
    let look_up = async |it: &RemoteLookup| match it.timestamp {
        MAX_TIMESTAMP => {
            node.max_timestamp_of_tiers(&it.partition, it.local, it.limit, bound)
                .await
        }
        timestamp => {
            let found = node
                .remote_offset_for_timestamp(&it.partition, timestamp, it.limit, bound)
                .await?;
            Ok(found.or(it.local))
        }
    };
    let timeout = Duration::from_millis(timeout_ms.unsigned_abs());
    let mut all = Vec::new();
    for lookup in lookups {
        all.push(tokio::time::timeout(timeout, look_up(lookup)));
    }
    let results = join_all(all).await.into_iter().map(|result| match result {
        Ok(found) => found.map_err(|_| ResponseError::KafkaStorageError),
        Err(_) => Err(ResponseError::RequestTimedOut),
    });
    results.collect()
}
