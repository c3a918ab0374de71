//! Producers with one batch in flight each, which they retry at the current leader until it is acknowledged.

use consensus::{Append, AppendError, CommitStatus};
use storage::compression::Codec;
use storage::log::LogError;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use uuid::Uuid;

use super::lossy_topic::FRAGILE;
use super::pending_requests::{PendingWrite, WriteKind};
use super::staged::{StagedOutcome, StagedWrite};
use super::world::World;
use crate::simulation::{APPENDED_IN_ROUND, Broken, DECLINED_BY_ROUND, Random, STOPPED_WHILE_STAGED};

/// A producer for a single partition.
pub(super) struct Producer {
    /// The producer id; negative if the producer is not idempotent.
    id: i64,
    pub(super) topic: &'static str,
    pub(super) index: i32,
    /// Distinguishes a recreated topic from its predecessor.
    topic_id: Uuid,
    sequence: i32,
    batch: Option<ProducedBatch>,
    staged: Option<StagedWrite>,
    waiting: Option<PendingWrite>,
    batches_built: u64,
    pub(super) acknowledged: u64,
}

impl Producer {
    pub(super) fn new(id: i64, topic: &'static str, index: i32) -> Self {
        Producer {
            id,
            topic,
            index,
            topic_id: Uuid::nil(),
            sequence: 0,
            batch: None,
            staged: None,
            waiting: None,
            batches_built: 0,
            acknowledged: 0,
        }
    }

    fn next_batch(&mut self, now_ms: i64, random: &mut Random) -> ProducedBatch {
        let mut builder = BatchBuilder::new(Codec::None);
        if self.id >= 0 {
            builder = builder.producer(self.id, 0, self.sequence);
        }
        self.batches_built += 1;
        for record in 0..random.between(1, 4) {
            let pad = "x".repeat(random.between(0, 120) as usize);
            let value = format!("{} {} {record} {pad}", self.id, self.batches_built);
            builder.push(now_ms, None, Some(value.as_bytes()), &[]);
        }
        let bytes = builder.build();
        let header = BatchHeader::parse(&bytes).expect("a batch");
        ProducedBatch::new(header, bytes)
    }
}

impl World {
    /// Runs one step of a producer: handles an acknowledgement, abandons a request, or sends a batch.
    pub(super) fn produce(&mut self, index: usize) -> Result<&'static str, Broken> {
        let mut producer = self.producers.remove(index);
        let result = self.step_producer(&mut producer);
        self.producers.insert(index, producer);
        result
    }

    fn acknowledge_batch(&mut self, producer: &mut Producer, write: &PendingWrite) -> Result<(), Broken> {
        let batch = producer.batch.take().expect("a batch is in flight");
        producer.sequence += batch.header.record_count;
        producer.acknowledged += 1;
        self.acknowledge_write(write)
    }

    /// Runs one step of a producer whose batch is staged.
    fn step_staged(&mut self, producer: &mut Producer, staged: StagedWrite) -> Result<&'static str, Broken> {
        match self.poll_staged(staged) {
            StagedOutcome::Pending(staged) => {
                producer.staged = Some(staged);
                Ok("waits")
            }
            StagedOutcome::Declined => Ok(DECLINED_BY_ROUND),
            StagedOutcome::Unknown => {
                producer.batch.take_if(|_| producer.id < 0);
                Ok(STOPPED_WHILE_STAGED)
            }
            StagedOutcome::Placed(write) => {
                producer.waiting = Some(write);
                Ok(APPENDED_IN_ROUND)
            }
            StagedOutcome::Committed(write) => self.acknowledge_batch(producer, &write).map(|()| APPENDED_IN_ROUND),
        }
    }

    fn step_producer(&mut self, producer: &mut Producer) -> Result<&'static str, Broken> {
        let was_staged = producer.staged.is_some();
        if let Some(staged) = producer.staged.take() {
            let outcome = self.step_staged(producer, staged)?;
            if outcome != DECLINED_BY_ROUND {
                return Ok(outcome);
            }
            self.report.outcome(outcome);
        }
        if let Some(waiting) = producer.waiting.take() {
            let commit_status = self.write_outcome(&waiting);
            if commit_status == Some(CommitStatus::Committed) {
                self.acknowledge_batch(producer, &waiting)?;
                return Ok("acknowledged");
            }
            let leads = waiting.partition.leader_epoch() == Some(waiting.end.epoch);
            if commit_status == Some(CommitStatus::Open) && (leads || self.random.percent(95)) {
                producer.waiting = Some(waiting);
                return Ok("waits");
            }
            // The producer moves to another leader, but the old request may still get a response.
            if producer.topic != FRAGILE {
                self.pending_writes.waiting.push(waiting);
            }
            if producer.id < 0 {
                // The outcome is unknown, and a retry without idempotence could duplicate the batch.
                producer.batch = None;
            }
        }
        let leaders = self.leaders_of(producer.topic, producer.index);
        let Some((id, partition)) = self.random.pick(&leaders).cloned() else {
            return Ok("no leader");
        };
        if partition.id.topic_id < producer.topic_id {
            return Ok("deleted");
        }
        if partition.id.topic_id > producer.topic_id {
            (producer.topic_id, producer.batch, producer.sequence) = (partition.id.topic_id, None, 0);
        }
        if producer.topic == FRAGILE {
            // Observe the start offset of the leader's epoch before writing in that epoch.
            self.with_node(id, |_| ())?;
        }
        let (node, incarnation) = (
            self.member(id).node.clone().expect("the broker is the leader"),
            self.member(id).incarnation,
        );
        let now_ms = node.clock().wall_ms();
        let batch = match producer.batch.take() {
            Some(batch) => batch,
            None => producer.next_batch(now_ms, &mut self.random),
        };
        producer.batch = Some(batch.clone());
        let may_stage = !was_staged && producer.topic != FRAGILE && node.has_rounds_for(&partition);
        if may_stage && self.random.percent(50) {
            producer.staged = Some(StagedWrite::new(self.member(id), &partition, batch));
            return Ok("staged");
        }
        // Some batches are written through, as with `acks=1`, between those of the other producers.
        let appended = match producer.id < 0 && producer.batches_built.is_multiple_of(4) {
            true => node.append(&partition, &batch),
            false => node.append_awaited(&partition, &batch),
        };
        let appended = match appended {
            Ok(appended) => appended,
            // A deposed leader that has not noticed yet may lack batches that a newer leader acknowledged.
            Err(AppendError::Log(LogError::Sequence(error))) => {
                let epoch = partition.leader_epoch().unwrap_or(0);
                return match epoch < self.history.newest_epoch(&partition) {
                    true => Ok("deposed"),
                    false => Err(Broken::new(
                        "an idempotent producer's sequences are contiguous",
                        format!("producer {} at {partition} of node {id}: {error}", producer.id),
                    )),
                };
            }
            Err(_) => return Ok("refused"),
        };
        let (answer, base_offset) = match &appended {
            Append::Written(written) => ("written", written.header.base_offset),
            Append::Duplicate { base_offset, .. } => ("duplicate", *base_offset),
        };
        producer.waiting = Some(PendingWrite {
            node: id,
            incarnation,
            partition,
            end: appended.end(),
            kind: WriteKind::Batch {
                base_offset,
                crc: batch.header.crc,
            },
        });
        Ok(answer)
    }
}
