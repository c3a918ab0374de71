//! The parts of the coordinator runtime that are specific to transactions: the memory limit and metrics.

use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;

use super::{Answer, Coordinator, Shards};
use crate::transaction::{Reply, Shard, Status, TransactionRequest};
use weir_metrics::{Kind, TextWriter};

impl Coordinator<Shard> {
    /// Hands a request about a transactional id to the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR. POLICY_VIOLATION for a new id at
    /// `weir.max.transaction.memory.bytes`, and for added partitions only at 125% of that, so that existing producers
    /// can continue.
    pub fn submit(&self, id: &str, request: TransactionRequest) -> Result<Answer<Reply>, ResponseError> {
        let (used, limit) = (self.context.weight.load(Ordering::Relaxed), self.context.max_weight);
        let creates_id = matches!(request, TransactionRequest::Init { .. });
        let fits = match request {
            TransactionRequest::Init { .. } => used < limit,
            TransactionRequest::Add { .. } => used < limit.saturating_add(limit / 4),
            TransactionRequest::Verify { .. } | TransactionRequest::End { .. } => true,
        };
        self.call_with_limit(
            |shard| fits || (creates_id && shard.get(id).is_some()),
            |shard, token, now| shard.submit(token, id, request, now),
        )
    }
}

/// A snapshot of the transaction metrics.
#[derive(Debug, Default)]
pub(super) struct Stats {
    /// Number of transactional ids, indexed by `Status`.
    ids: [usize; Status::ALL.len()],
    /// Age of the oldest incomplete transaction.
    oldest_ms: i64,
    bytes: usize,
}

impl Stats {
    pub(super) fn collect(shards: &Shards<Shard>) -> Self {
        let now_ms = shards.context.shared.now().wall_ms;
        let mut stats = Stats {
            bytes: shards.context.weight.load(Ordering::Relaxed),
            ..Stats::default()
        };
        shards.for_each(|coordinator| {
            coordinator.with_shard(|shard| {
                for (_, stored) in shard.all() {
                    stats.ids[stored.status as usize] += 1;
                    if !stored.partitions.is_empty() {
                        stats.oldest_ms = stats.oldest_ms.max(now_ms.saturating_sub(stored.started_ms));
                    }
                }
            });
        });
        stats
    }

    pub(super) fn write(&self, out: &mut TextWriter) {
        let help = "Transactional ids that this broker coordinates, by the state of their last transaction.";
        out.family("weir_transactional_ids", Kind::Gauge, help);
        for (status, count) in Status::ALL.into_iter().zip(self.ids) {
            out.sample(&[("state", status.name())], count);
        }
        let help = "Age of the oldest transaction that is open or lacks a marker.";
        out.family("weir_transaction_oldest_seconds", Kind::Gauge, help);
        out.sample(&[], self.oldest_ms as f64 / 1000.0);
        let help = "Memory used by transactional ids and their transactions, in bytes.";
        out.family("weir_transaction_memory_bytes", Kind::Gauge, help);
        out.sample(&[], self.bytes);
    }
}
