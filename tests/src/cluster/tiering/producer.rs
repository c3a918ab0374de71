//! Appends batches and markers at a leader without waiting for acknowledgements. The model learns from the replicas
//! which are committed.

use std::sync::Arc;

use node::{Commit, Node, Partition};
use storage::compression::Codec;
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};

use super::plan::TRANSIENT;
use crate::cluster::world::World;
use crate::simulation::{APPENDED_TO_TAIL, Broken, Random};

/// The ids of the transactional producers.
const PRODUCERS: [i64; 2] = [1, 2];
/// Maximum number of uncommitted records at a leader.
const MAX_IN_FLIGHT: i64 = 30;
/// Keys in use at a time. They retire as the log grows, so that no later record hides a resurrected one.
const LIVE_KEYS: u64 = 8;
const RECORDS_PER_KEY: u64 = 4;

impl World {
    pub(super) fn produce_tiered(&mut self) -> Result<(), Broken> {
        let topic = match self.random.below(10) {
            0..4 => self.plan().topic,
            4 => TRANSIENT,
            _ => return Ok(()),
        };
        let leaders = self.leaders_of(topic, 0);
        let Some((id, partition)) = self.random.pick(&leaders).cloned() else {
            return Ok(());
        };
        let reader = partition.reader();
        if reader.end_offset() > reader.high_watermark().offset + MAX_IN_FLIGHT {
            return Ok(());
        }
        self.observe_tiers(id)?;
        let node = self.member(id).node.clone().expect("the broker is the leader");
        let base_offset = reader.end_offset();
        // A batch may be in the log even if its append failed.
        if let Some(epoch) = partition.leader_epoch()
            && let Some(batch) = self.append_next(&node, &partition)
            && let Some(log) = self.tiering().logs.get_mut(&partition.id)
        {
            log.model.append(base_offset, epoch, &batch.bytes);
        }
        self.with_node(id, |_| ())
    }

    fn append_next(&mut self, node: &Node, partition: &Arc<Partition>) -> Option<ProducedBatch> {
        let is_transactional = self.plan().has_transactions && self.random.percent(60);
        let producer_id = PRODUCERS[self.random.below(2) as usize];
        let (sequence, is_open) = partition.with_producers(|all| {
            let entry = all.get(producer_id);
            let last = entry.and_then(|it| it.batches().last()).map(|it| it.last_sequence);
            let is_open = entry.is_some_and(|it| it.transaction_first_offset().is_some());
            (last.map_or(0, |last| last + 1), is_open)
        })?;
        let mut now_ms = self.member(node.meta().node_id).clock.true_wall_ms();
        if self.plan().has_future_timestamps && self.random.percent(3) {
            now_ms += 3_600_000;
        }
        let is_producing = self.tiering().is_producing;
        let (appended, batch) = if is_open && (!is_producing || self.random.percent(15)) {
            let marker = Marker {
                producer_id,
                producer_epoch: 0,
                coordinator_epoch: 0,
                commits: self.random.percent(60),
            };
            let appended = node.append_marker_of(partition, marker, false, now_ms);
            (appended, marker.batch(now_ms))
        } else if is_producing {
            let mut builder = BatchBuilder::new(Codec::None);
            if is_transactional {
                builder = builder.producer(producer_id, 0, sequence).transactional();
            }
            let value_bytes = self.tiering().value_bytes;
            let batch = fill(
                builder,
                partition.reader().end_offset(),
                now_ms,
                value_bytes,
                &mut self.random,
            );
            (node.append_awaited(partition, &batch), batch)
        } else {
            return None;
        };
        if let Ok(appended) = appended {
            // Creating a `Commit` requests a prompt flush.
            drop(Commit::new(partition.clone(), appended.end()));
            self.report.outcome("written");
            if partition.reader().has_tail() {
                self.report.outcome(APPENDED_TO_TAIL);
            }
        }
        Some(batch)
    }
}

/// Adds values and tombstones, whose timestamps are not sorted.
fn fill(mut builder: BatchBuilder, offset: i64, now_ms: i64, value_bytes: usize, random: &mut Random) -> ProducedBatch {
    for _ in 0..random.between(1, 3) {
        let key = (offset as u64 / RECORDS_PER_KEY + random.below(LIVE_KEYS)).to_string();
        let value = random
            .percent(70)
            .then(|| random.next().to_string() + &" ".repeat(value_bytes));
        let timestamp = now_ms - random.below(300) as i64 + 50;
        builder.push(
            timestamp,
            Some(key.as_bytes()),
            value.as_deref().map(str::as_bytes),
            &[],
        );
    }
    let bytes = builder.build();
    let mut batch = ProducedBatch::new(BatchHeader::parse(&bytes).expect("it was just built"), bytes);
    batch.admitted = Admitted::Unchecked;
    batch
}
