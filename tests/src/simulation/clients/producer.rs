//! Plain and idempotent producers, with several batches in flight and retries.
//!
//! A plain producer builds a new batch for each attempt. An idempotent producer retries the same batch until it is
//! acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use consensus::{Append, AppendError, BatchEnd};
use node::{Clock, Committed, Partition};
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::log::LogError;
use storage::record_batch::{BatchBuilder, ProducedBatch, validate_produced};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::super::invariants::{ACKED_SURVIVES, EXACTLY_ONCE};
use super::super::model::{SentBatch, Written};
use super::super::report::{APPENDED_TO_TAIL, Broken, broken};
use super::super::world::World;

const BELOW_WATERMARK: &str = "2 an acknowledged batch is below the high watermark";
/// `max.in.flight.requests.per.connection` of an idempotent producer, and the batches that a broker remembers.
const MAX_IN_FLIGHT: usize = 5;
const IDEMPOTENT_PRODUCERS: u64 = 3;

/// An `acks=all` produce request that is waiting for its acknowledgement.
#[derive(Debug)]
pub(crate) struct WaitingProduce {
    partition: Arc<Partition>,
    token: u64,
    base_offset: i64,
    end: BatchEnd,
    /// The producer id, if the producer is idempotent.
    producer: Option<i64>,
    receiver: oneshot::Receiver<Committed>,
}

/// An idempotent producer.
#[derive(Debug)]
pub(crate) struct Producer {
    id: i64,
    partitions: BTreeMap<GroupId, PartitionState>,
}

/// An idempotent producer's state for one partition.
#[derive(Debug, Default)]
struct PartitionState {
    next_sequence: i32,
    /// Unacknowledged batches, in order. The first `sent` are in flight.
    queue: VecDeque<Batch>,
    sent: usize,
    /// The most recently acknowledged batches, with their base offsets.
    acked: VecDeque<(Batch, i64)>,
}

#[derive(Debug, Clone)]
pub(super) struct Batch {
    pub(super) token: u64,
    bytes: Bytes,
}

impl WaitingProduce {
    pub(super) fn new(
        partition: &Arc<Partition>,
        token: u64,
        producer: Option<i64>,
        base_offset: i64,
        end: BatchEnd,
    ) -> Self {
        WaitingProduce {
            partition: partition.clone(),
            token,
            base_offset,
            end,
            producer,
            receiver: partition.committed(end),
        }
    }
}

impl Producer {
    pub(crate) fn disconnect(&mut self) {
        self.partitions.values_mut().for_each(|state| state.sent = 0);
    }

    /// Stops producing to a partition.
    pub(crate) fn leave(&mut self, partition: GroupId) {
        self.partitions.remove(&partition);
    }

    /// Stops resending the batches below offset `start`.
    pub(crate) fn forget_below(&mut self, partition: GroupId, start: i64) {
        if let Some(state) = self.partitions.get_mut(&partition) {
            state.acked.retain(|(_, base)| *base >= start);
        }
    }

    pub(crate) fn leave_all(&mut self, is_gone: &dyn Fn(&GroupId) -> bool) {
        self.partitions.retain(|id, _| !is_gone(id));
    }
}

/// Whether the batch may be in the log despite this error.
fn is_indeterminate(error: &AppendError) -> bool {
    // The batch may have been written and not truncated, or the replica failed during the append.
    matches!(error, AppendError::Log(LogError::Io { .. }) | AppendError::Replica(_))
}

impl World {
    /// Sends one produce request to a random partition.
    pub(crate) fn produce(&mut self) -> Result<(), Broken> {
        let partitions = self.user_partitions();
        let Some(index) = self.random.index(partitions.len()) else {
            return Ok(());
        };
        self.produce_to(&partitions[index])
    }

    pub(crate) fn produce_to(&mut self, partition: &Arc<Partition>) -> Result<(), Broken> {
        let is_flipped = self.model(partition).flipped.is_some();
        if partition.topic.starts_with('w') || is_flipped || self.random.percent(40) {
            self.produce_plain(partition)
        } else {
            self.produce_idempotently(partition)
        }
    }

    fn new_batch(&mut self, partition: &Partition, producer: Option<(i64, i32)>) -> (Batch, i32) {
        let token = self.next_token;
        self.next_token += 1;
        let codec = if self.random.percent(20) {
            Codec::Lz4
        } else {
            Codec::None
        };
        let mut builder = BatchBuilder::new(codec);
        if let Some((id, sequence)) = producer {
            builder = builder.producer(id, 0, sequence);
        }
        let count = self.random.between(1, 4);
        for _ in 0..count {
            let timestamp = self.clock.wall_ms() - self.random.below(1_500) as i64;
            let value = vec![self.random.next() as u8; self.random.between(1, 150) as usize];
            builder.push(timestamp, Some(&token.to_be_bytes()), Some(&value), &[]);
        }
        self.sent.insert(
            token,
            SentBatch {
                partition: partition.id,
                may_be_in_log: false,
            },
        );
        (
            Batch {
                token,
                bytes: builder.build(),
            },
            count as i32,
        )
    }

    fn produce_plain(&mut self, partition: &Arc<Partition>) -> Result<(), Broken> {
        let (batch, _) = self.new_batch(partition, None);
        let is_all = self.random.percent(70);
        if is_all && self.try_stage(partition, &batch, None)? {
            return Ok(());
        }
        let Some(append) = self.append(partition, &batch, is_all)? else {
            return Ok(());
        };
        match append {
            Append::Written(appended) => {
                let base = appended.start.offset;
                self.trace(format!(
                    "{partition} batch {} is at {base}, acks=all: {is_all}",
                    batch.token
                ));
                if is_all {
                    self.await_ack(partition, batch.token, None, base, append.end());
                }
                Ok(())
            }
            Append::Duplicate { base_offset, .. } => broken(
                EXACTLY_ONCE,
                format!("{partition}: a non-idempotent batch is treated as a duplicate of {base_offset}"),
            ),
        }
    }

    fn produce_idempotently(&mut self, partition: &Arc<Partition>) -> Result<(), Broken> {
        if self.producers.is_empty() {
            let ids = 1..=IDEMPOTENT_PRODUCERS as i64;
            self.producers = ids
                .map(|id| Producer {
                    id: 7_000 + id,
                    partitions: BTreeMap::new(),
                })
                .collect();
        }
        let which = self.random.below(IDEMPOTENT_PRODUCERS) as usize;
        if self.random.percent(20) {
            return self.resend_batch(partition, which);
        }
        let state = self.producers[which].partitions.entry(partition.id).or_default();
        let (waiting, sent, sequence) = (state.queue.len(), state.sent, state.next_sequence);
        let id = self.producers[which].id;
        if self.has_staged(id, partition.id) {
            return Ok(());
        }
        if sent == waiting {
            if waiting == MAX_IN_FLIGHT {
                return Ok(());
            }
            let (batch, count) = self.new_batch(partition, Some((id, sequence)));
            let state = self.producers[which].partitions.entry(partition.id).or_default();
            state.next_sequence += count;
            state.queue.push_back(batch);
        }
        let Some(batch) = self.producers[which]
            .partitions
            .get(&partition.id)
            .and_then(|state| state.queue.get(sent).cloned())
        else {
            return Ok(());
        };
        if sent == 0 && self.try_stage(partition, &batch, Some(id))? {
            return Ok(());
        }
        let Some(append) = self.append(partition, &batch, true)? else {
            return Ok(());
        };
        let base = match &append {
            Append::Written(appended) => appended.start.offset,
            Append::Duplicate { base_offset, .. } => {
                self.report.outcome("retries deduplicated");
                *base_offset
            }
        };
        self.trace(format!("{partition} producer {id} batch {} is at {base}", batch.token));
        self.count_as_sent(id, partition.id);
        self.await_ack(partition, batch.token, Some(id), base, append.end());
        Ok(())
    }

    /// Resends an in-flight or acknowledged batch, which must be detected as a duplicate.
    fn resend_batch(&mut self, partition: &Arc<Partition>, which: usize) -> Result<(), Broken> {
        let producer = &self.producers[which];
        let Some(state) = producer.partitions.get(&partition.id) else {
            return Ok(());
        };
        // The broker remembers only a producer's last five batches.
        let spare = MAX_IN_FLIGHT.saturating_sub(state.queue.len());
        let done = state
            .acked
            .iter()
            .rev()
            .take(spare)
            .map(|(batch, base)| (batch.clone(), Some(*base)));
        let known: Vec<_> = state
            .queue
            .iter()
            .take(state.sent)
            .map(|batch| (batch.clone(), None))
            .chain(done)
            .collect();
        let Some((batch, base)) = self.random.pick(&known).cloned() else {
            return Ok(());
        };
        match self.append(partition, &batch, true)? {
            Some(Append::Duplicate { base_offset, .. }) if base.is_none_or(|base| base == base_offset) => {
                self.report.checked(EXACTLY_ONCE);
                self.report.outcome("resent batches deduplicated");
                Ok(())
            }
            Some(other) => broken(
                EXACTLY_ONCE,
                format!("{partition}: batch {} of {base:?} again: {other:?}", batch.token),
            ),
            None => Ok(()),
        }
    }

    pub(super) fn validate(&self, partition: &Partition, batch: &Batch) -> Result<ProducedBatch, Broken> {
        let valid = validate_produced(&batch.bytes, &partition.settings().rules, self.clock.wall_ms());
        valid.or_else(|error| broken("a valid batch is accepted", error.to_string()))
    }

    /// Appends one batch, with `acks=all` or `acks=1`. Returns `None` if it was rejected or the node stopped before responding.
    fn append(&mut self, partition: &Arc<Partition>, batch: &Batch, is_all: bool) -> Result<Option<Append>, Broken> {
        let Some(node) = self.node() else { return Ok(None) };
        let valid = self.validate(partition, batch)?;
        let result = match is_all {
            true => node.append_awaited(partition, &valid),
            false => node.append(partition, &valid),
        };
        let has_stopped = self.is_stopped();
        let may_be_in_log = match &result {
            Ok(_) => true,
            Err(error) => has_stopped || is_indeterminate(error),
        };
        if let Some(sent) = self.sent.get_mut(&batch.token) {
            sent.may_be_in_log |= may_be_in_log;
        }
        if has_stopped {
            return Ok(None);
        }
        match result {
            Ok(append) => {
                if is_all && partition.reader().has_tail() {
                    self.report.outcome(APPENDED_TO_TAIL);
                } else if let Append::Written(appended) = &append {
                    let written = Written {
                        base_offset: appended.start.offset,
                        token: batch.token,
                    };
                    self.model(partition).written.push(written);
                }
                self.report.outcome("batches appended");
                Ok(Some(append))
            }
            Err(AppendError::Log(LogError::Sequence(error))) => broken(
                EXACTLY_ONCE,
                format!("{partition}: a producer that sends in order is refused: {error}"),
            ),
            Err(error) => {
                self.trace(format!("{partition} batch {} is refused: {error}", batch.token));
                self.report.outcome("batches refused");
                Ok(None)
            }
        }
    }

    fn await_ack(&mut self, partition: &Arc<Partition>, token: u64, producer: Option<i64>, base: i64, end: BatchEnd) {
        self.waiting
            .push(WaitingProduce::new(partition, token, producer, base, end));
    }

    /// Counts an idempotent producer's next batch as in flight.
    pub(super) fn count_as_sent(&mut self, producer: i64, partition: GroupId) {
        let producer = self.producers.iter_mut().find(|it| it.id == producer);
        if let Some(state) = producer.and_then(|it| it.partitions.get_mut(&partition)) {
            state.sent += 1;
        }
    }

    pub(crate) fn poll_produces(&mut self) -> Result<(), Broken> {
        for mut waiting in std::mem::take(&mut self.waiting) {
            match waiting.receiver.try_recv() {
                Ok(Committed::Yes) => self.handle_ack(waiting)?,
                Err(TryRecvError::Empty) => self.waiting.push(waiting),
                Ok(Committed::Never | Committed::Overwritten | Committed::Unknown) | Err(TryRecvError::Closed) => {
                    self.report.outcome("produces in doubt");
                    let id = waiting.partition.id;
                    for producer in self
                        .producers
                        .iter_mut()
                        .filter(|producer| Some(producer.id) == waiting.producer)
                    {
                        if let Some(state) = producer.partitions.get_mut(&id) {
                            state.sent = 0;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn handle_ack(&mut self, waiting: WaitingProduce) -> Result<(), Broken> {
        let WaitingProduce {
            partition,
            token,
            base_offset,
            end,
            producer,
            ..
        } = waiting;
        self.report.outcome("produces acknowledged");
        self.report.checked(BELOW_WATERMARK);
        self.trace(format!("{partition} batch {token} at {base_offset} is acknowledged"));
        let mark = partition.reader().high_watermark().offset;
        if mark < end.offset {
            return broken(
                BELOW_WATERMARK,
                format!("{partition} up to {}, and the watermark is {mark}", end.offset),
            );
        }
        let model = self.model(&partition);
        if let Some(other) = model.acked.insert(base_offset, token).filter(|other| *other != token) {
            return broken(
                ACKED_SURVIVES,
                format!("{partition} at {base_offset}: both {other} and {token}"),
            );
        }
        let Some(producer) = self.producers.iter_mut().find(|each| Some(each.id) == producer) else {
            return Ok(());
        };
        let Some(state) = producer.partitions.get_mut(&partition.id) else {
            return Ok(());
        };
        if state.queue.front().is_some_and(|front| front.token == token)
            && let Some(batch) = state.queue.pop_front()
        {
            state.sent = state.sent.saturating_sub(1);
            state.acked.push_back((batch, base_offset));
            if state.acked.len() > MAX_IN_FLIGHT {
                state.acked.pop_front();
            }
        }
        Ok(())
    }
}
