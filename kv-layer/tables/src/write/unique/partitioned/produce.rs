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

use crate::store::{OnlyIf, UniquenessClearance, Write};
use crate::table::{BatchAwaitingClearance, Table};

/// How long a batch waits before its producer gets a retriable error. The lookup continues.
const MAX_WAIT_MS: u64 = 1_000;
/// How long a result is kept for the retry of its batch. It blocks other writers of the same values.
const RESULT_TTL_MS: u64 = 2_000;
/// The maximum number of concurrent lookups per partition.
const MAX_CONCURRENT_LOOKUPS: usize = 256;

fn fingerprint(batch: &ProducedBatch) -> (u32, usize) {
    let checksum = match batch.header.attributes.timestamp_type() {
        TimestampType::CreateTime => batch.header.crc,
        // The header's timestamp changes with each attempt.
        TimestampType::LogAppendTime => XxHash3_128::oneshot(&batch.bytes[HEADER_LEN..]) as u32,
    };
    (checksum, batch.bytes.len())
}

impl Table {
    /// Takes the result of a batch's lookup, if one was started. Fails while it is running.
    pub(crate) fn take_clearance(
        &self,
        batch: &ProducedBatch,
    ) -> Result<Option<Arc<UniquenessClearance>>, AppendError> {
        let Some(siblings) = self.siblings.get().filter(|_| self.is_partitioned()) else {
            return Ok(None);
        };
        if siblings.batches.lock().is_empty() {
            return Ok(None);
        }
        let (id, mut batches) = (fingerprint(batch), siblings.batches.lock());
        let Some(waiting) = batches.get_mut(&id) else {
            return Ok(None);
        };
        let Some(result) = waiting.result.take() else {
            return Err(
                match self.node.clock().monotonic_ms() < waiting.since_ms + MAX_WAIT_MS {
                    true => AppendError::Held,
                    false => self.lookup_pending_error(),
                },
            );
        };
        batches.remove(&id);
        result.map_err(|error| AppendError::NotChecked(error.to_string()))
    }

    /// Starts the lookup in the background, and returns the error for the batch's current attempt.
    pub(crate) fn start_lookup(&self, batch: &ProducedBatch, records: &[Record]) -> AppendError {
        let Some((siblings, table)) = self.siblings.get().and_then(|it| Some((it, it.this.upgrade()?))) else {
            return self.lookup_pending_error();
        };
        let (id, mut batches) = (fingerprint(batch), siblings.batches.lock());
        if batches.contains_key(&id) {
            return AppendError::Held;
        }
        if batches.len() == MAX_CONCURRENT_LOOKUPS {
            return self.lookup_pending_error();
        }
        let writes: Vec<_> = records.iter().filter_map(as_write).collect();
        let lookup = Box::pin(async move {
            let result = Some(table.get_clearance(&writes).await);
            let since_ms = table.node.clock().monotonic_ms();
            if let Some(siblings) = table.siblings.get() {
                siblings
                    .batches
                    .lock()
                    .insert(id, BatchAwaitingClearance { since_ms, result });
            }
            table.locks.released.notify_waiters();
        });
        let started = match &self.participant {
            Some(participant) => participant.cluster().map(|cluster| cluster.network.spawn(lookup)),
            None => siblings.worker.spawn(lookup),
        };
        if let Err(error) = started {
            return AppendError::NotChecked(error.to_string());
        }
        let since_ms = self.node.clock().monotonic_ms();
        batches.insert(id, BatchAwaitingClearance { since_ms, result: None });
        AppendError::Held
    }

    /// Drops the intents of batches that were not retried. Call it periodically.
    pub(crate) fn expire_clearances(&self) {
        if let Some(siblings) = self.siblings.get() {
            let now_ms = self.node.clock().monotonic_ms();
            let mut batches = siblings.batches.lock();
            batches.retain(|_, waiting| waiting.result.is_none() || now_ms < waiting.since_ms + RESULT_TTL_MS);
        }
    }

    fn lookup_pending_error(&self) -> AppendError {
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

    fn fingerprint_at(now_ms: i64, key: &[u8]) -> (u32, usize) {
        let mut builder = BatchBuilder::new(Codec::None).log_append_time(now_ms);
        builder.push(0, Some(key), None, &[]);
        let bytes = builder.build();
        fingerprint(&ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes))
    }

    #[test]
    fn fingerprint_ignores_log_append_time() {
        assert_eq!(fingerprint_at(1, b"ana"), fingerprint_at(2, b"ana"));
        assert_ne!(fingerprint_at(1, b"ana"), fingerprint_at(1, b"eva"));
    }
}
