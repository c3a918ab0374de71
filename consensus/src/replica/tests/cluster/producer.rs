//! Simulated producers. Each sends one batch at a time and retries until it is acknowledged.

use bytes::Bytes;
use storage::compression::Codec;
use storage::log::LogError;
use storage::record_batch::{BatchBuilder, BatchHeader};

use super::super::random::Random;
use super::history::History;
use super::node::Node;
use crate::{Append, AppendError, BatchEnd, CommitStatus, Role};

/// A batch that is in a leader's log, and not yet acknowledged.
#[derive(Debug, Clone, Copy)]
struct PendingBatch {
    node: u64,
    incarnation: u64,
    base_offset: i64,
    end: BatchEnd,
}

#[derive(Debug)]
pub(super) struct Producer {
    /// The producer id. Negative for a non-idempotent producer.
    id: i64,
    sequence: i32,
    batch: Option<(BatchHeader, Bytes)>,
    waiting: Option<PendingBatch>,
    batches_built: u64,
    pub(super) acknowledged: u64,
    pub(super) duplicates: u64,
}

impl Producer {
    pub(super) fn new(id: i64) -> Self {
        Producer {
            id,
            sequence: 0,
            batch: None,
            waiting: None,
            batches_built: 0,
            acknowledged: 0,
            duplicates: 0,
        }
    }

    /// Handles an acknowledgement, abandons the wait for one, or sends a batch.
    pub(super) fn step(
        &mut self,
        nodes: &mut [Node],
        now_ms: i64,
        history: &mut History,
        random: &mut Random,
    ) -> &'static str {
        if let Some(waiting) = self.waiting {
            let node = &nodes[waiting.node as usize - 1];
            // A former leader also acknowledges a batch that it sees committed.
            let commit_status = if node.incarnation == waiting.incarnation {
                node.commit_status(waiting.end)
            } else {
                None
            };
            if commit_status == Some(CommitStatus::Committed) {
                let (header, _) = self.batch.take().expect("one is waiting");
                history.acknowledge(waiting.base_offset, header.crc);
                self.sequence += header.record_count;
                self.acknowledged += 1;
                self.waiting = None;
                return "acknowledged";
            }
            // Occasionally retry a batch that is still in flight.
            let leads = node.role() == Role::Leader(waiting.end.epoch as u64);
            if commit_status == Some(CommitStatus::Open)
                && (leads || random.chance(95))
                && !(self.id >= 0 && random.chance(3))
            {
                return "waits";
            }
            self.waiting = None;
            if self.id < 0 {
                // The outcome is unknown, so a non-idempotent producer drops the batch.
                self.batch = None;
            }
        }
        let leaders: Vec<usize> = (0..nodes.len())
            .filter(|&n| matches!(nodes[n].role(), Role::Leader(_)))
            .collect();
        if leaders.is_empty() {
            return "no leader";
        }
        let index = leaders[random.between(0, leaders.len() as u64) as usize];
        let (header, bytes) = self.batch.clone().unwrap_or_else(|| self.build_batch(now_ms, random));
        self.batch = Some((header, bytes.clone()));
        let node = &mut nodes[index];
        let Role::Leader(term) = node.role() else {
            return "no leader";
        };
        let incarnation = node.incarnation;
        let appended = match node.append(&header, &bytes, now_ms) {
            Ok(appended) => appended,
            // A stale leader may lack batches that a newer leader has acknowledged.
            Err(AppendError::Log(LogError::Sequence(_))) if term < history.newest_term => return "deposed",
            Err(AppendError::Log(LogError::Sequence(error))) => panic!("producer {}: {error}", self.id),
            Err(AppendError::Log(_)) => return "the disk refused",
            Err(_) => return "refused",
        };
        let (outcome, base_offset) = match &appended {
            Append::Written(written) => ("written", written.header.base_offset),
            Append::Duplicate { base_offset, .. } => {
                self.duplicates += 1;
                ("duplicate", *base_offset)
            }
        };
        self.waiting = Some(PendingBatch {
            node: index as u64 + 1,
            incarnation,
            base_offset,
            end: appended.end(),
        });
        outcome
    }

    fn build_batch(&mut self, now_ms: i64, random: &mut Random) -> (BatchHeader, Bytes) {
        let mut builder = BatchBuilder::new(Codec::None);
        if self.id >= 0 {
            builder = builder.producer(self.id, 0, self.sequence);
        }
        self.batches_built += 1;
        for record in 0..random.between(1, 4) {
            let value = format!(
                "{} {} {record} {}",
                self.id,
                self.batches_built,
                "x".repeat(random.between(0, 120) as usize)
            );
            builder.push(now_ms, None, Some(value.as_bytes()), &[]);
        }
        let bytes = builder.build();
        (BatchHeader::parse(&bytes).expect("a batch"), bytes)
    }
}
