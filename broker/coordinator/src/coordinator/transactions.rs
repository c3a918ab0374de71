//! What only the transactions' coordinators need of their shell: their limit, and their figures.

use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;

use super::{Answer, Coordinator, Shards};
use crate::transaction::{Reply, Shard, Status, TransactionRequest};
use weir_metrics::{Kind, TextWriter};

impl Coordinator<Shard> {
    /// Hands a request about a transactional id to the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR. POLICY_VIOLATION for a new id at `weir.max.transaction.memory.bytes`, and for
    /// further partitions at a quarter more: those who have an id go on.
    pub fn ask(&self, id: &str, ask: TransactionRequest) -> Result<Answer<Reply>, ResponseError> {
        let (held, most) = (self.kind.weight.load(Ordering::Relaxed), self.kind.max_weight);
        let makes_id = matches!(ask, TransactionRequest::Init { .. });
        let has_room = match ask {
            TransactionRequest::Init { .. } => held < most,
            TransactionRequest::Add { .. } => held < most.saturating_add(most / 4),
            TransactionRequest::Verify { .. } | TransactionRequest::End { .. } => true,
        };
        self.call_admitted(
            |shard| has_room || (makes_id && shard.get(id).is_some()),
            |shard, token, now| shard.ask(token, id, ask, now),
        )
    }
}

/// The figures of one moment.
#[derive(Debug, Default)]
pub(super) struct Stats {
    /// By the number of the status.
    ids: [usize; Status::ALL.len()],
    /// Of the oldest transaction that is not complete.
    oldest_ms: i64,
    bytes: usize,
}

impl Stats {
    pub(super) fn of(shards: &Shards<Shard>) -> Self {
        let now_ms = shards.kind.shared.now().wall_ms;
        let mut figures = Stats {
            bytes: shards.kind.weight.load(Ordering::Relaxed),
            ..Stats::default()
        };
        shards.each(|coordinator| {
            coordinator.with_shard(|shard| {
                for (_, stored) in shard.all() {
                    figures.ids[stored.status as usize] += 1;
                    if !stored.partitions.is_empty() {
                        figures.oldest_ms = figures.oldest_ms.max(now_ms.saturating_sub(stored.started_ms));
                    }
                }
            });
        });
        figures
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
