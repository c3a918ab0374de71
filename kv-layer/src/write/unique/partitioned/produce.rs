//! Checks the unique values of a Kafka producer's batch with the other partitions.
//!
//! A gate cannot wait. It therefore reports the batch as held and asks the partitions in the background; the next attempt collects the
//! result. Batches are identified by checksum. Correctness does not depend on that, because the gate verifies that each value was
//! checked.

use std::sync::Arc;

use consensus::AppendError;
use model::Result;
use storage::record_batch::{HEADER_LEN, ProducedBatch, Record, TimestampType};
use twox_hash::XxHash3_128;

use crate::store::{Clearance, OnlyIf, Write};
use crate::table::{Table, WaitingBatch};

/// So long a batch is held, in milliseconds; then its producer is told to try again, and the asking goes on.
const HELD_MS: u64 = 1_000;
/// So long an answer waits for its batch, in milliseconds. Others who want its values wait, too.
const KEPT_MS: u64 = 2_000;
/// For so many batches of a partition it is asked at once.
const MAX_BATCHES: usize = 256;

fn name_of(batch: &ProducedBatch) -> (u32, usize) {
    let checksum = match batch.header.attributes.timestamp_type() {
        TimestampType::CreateTime => batch.header.crc,
        // Each try has another time in its header.
        TimestampType::LogAppendTime => XxHash3_128::oneshot(&batch.bytes[HEADER_LEN..]) as u32,
    };
    (checksum, batch.bytes.len())
}

impl Table {
    /// What the other partitions have said of a batch, if they were asked. An error while they are.
    pub(crate) fn fetch_cleared(&self, batch: &ProducedBatch) -> Result<Option<Arc<Clearance>>, AppendError> {
        let Some(siblings) = self.siblings.get().filter(|_| self.is_wide()) else {
            return Ok(None);
        };
        if siblings.batches.lock().is_empty() {
            return Ok(None);
        }
        let (name, mut batches) = (name_of(batch), siblings.batches.lock());
        let Some(asking) = batches.get_mut(&name) else {
            return Ok(None);
        };
        let Some(answer) = asking.answer.take() else {
            return Err(match self.node.clock().monotonic_ms() < asking.since_ms + HELD_MS {
                true => AppendError::Held,
                false => self.still_asking(),
            });
        };
        batches.remove(&name);
        answer.map_err(|error| AppendError::NotChecked(error.to_string()))
    }

    /// Has them asked, and answers what the batch is told meanwhile.
    pub(crate) fn begin_clearing(&self, batch: &ProducedBatch, records: &[Record]) -> AppendError {
        let Some((siblings, table)) = self.siblings.get().and_then(|it| Some((it, it.own.upgrade()?))) else {
            return self.still_asking();
        };
        let (name, mut batches) = (name_of(batch), siblings.batches.lock());
        if batches.contains_key(&name) {
            return AppendError::Held;
        }
        if batches.len() == MAX_BATCHES {
            return self.still_asking();
        }
        let writes: Vec<_> = records.iter().filter_map(as_write).collect();
        let ask = Box::pin(async move {
            let answer = Some(table.clear(&writes).await);
            let since_ms = table.node.clock().monotonic_ms();
            if let Some(siblings) = table.siblings.get() {
                siblings.batches.lock().insert(name, WaitingBatch { since_ms, answer });
            }
            table.holds.released.notify_waiters();
        });
        let begun = match &self.participant {
            Some(participant) => participant.cluster().map(|cluster| cluster.network.spawn(ask)),
            None => siblings.worker.begin(ask),
        };
        if let Err(error) = begun {
            return AppendError::NotChecked(error.to_string());
        }
        let since_ms = self.node.clock().monotonic_ms();
        batches.insert(name, WaitingBatch { since_ms, answer: None });
        AppendError::Held
    }

    /// Ends the intents of batches that have not come again. To be called now and then.
    pub(crate) fn forget_unfetched(&self) {
        if let Some(siblings) = self.siblings.get() {
            let now_ms = self.node.clock().monotonic_ms();
            let mut batches = siblings.batches.lock();
            batches.retain(|_, asking| asking.answer.is_none() || now_ms < asking.since_ms + KEPT_MS);
        }
    }

    fn still_asking(&self) -> AppendError {
        AppendError::NotChecked(format!(
            "the unique index of {} is still being checked in its other partitions: retry shortly",
            self.partition.topic
        ))
    }
}

fn as_write(record: &Record) -> Option<Write> {
    Some(Write::new(record.key.clone()?, record.value.clone(), OnlyIf::Always))
}

#[cfg(test)]
mod tests {
    use storage::compression::Codec;
    use storage::record_batch::{BatchBuilder, BatchHeader};

    use super::*;

    fn name(now_ms: i64, key: &[u8]) -> (u32, usize) {
        let mut builder = BatchBuilder::new(Codec::None).log_append_time(now_ms);
        builder.push(0, Some(key), None, &[]);
        let bytes = builder.build();
        name_of(&ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes))
    }

    #[test]
    fn a_batch_is_known_again_with_another_time_of_its_append() {
        assert_eq!(name(1, b"ana"), name(2, b"ana"));
        assert_ne!(name(1, b"ana"), name(1, b"eva"));
    }
}
