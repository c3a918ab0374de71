//! Per-partition producer state: the open batch, the queue of sealed batches and the next sequence number.

use std::collections::VecDeque;

use storage::record_batch::BatchBuilder;
use tokio::time::Instant;

use super::{NewRecord, ProducerOptions};

/// The identity of an idempotent producer.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProducerIdAndEpoch {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

/// A batch that takes no more records.
#[derive(Debug)]
pub(super) struct SealedBatch {
    pub(super) builder: BatchBuilder,
    /// The sum of the records' estimated sizes.
    pub(super) bytes: usize,
    pub(super) first_sent_at: Option<Instant>,
}

/// A batch that collects records.
#[derive(Debug)]
pub(super) struct OpenBatch {
    builder: BatchBuilder,
    bytes: usize,
    pub(super) opened_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct PartitionState {
    pub(super) open: Option<OpenBatch>,
    pub(super) ready: VecDeque<SealedBatch>,
    pub(super) is_in_flight: bool,
    next_sequence: i32,
}

impl PartitionState {
    /// Adds a record. Returns whether a batch was sealed.
    pub(super) fn push(
        &mut self,
        record: &NewRecord,
        options: &ProducerOptions,
        identity: Option<ProducerIdAndEpoch>,
    ) -> bool {
        let size = record.size();
        let mut filled = false;
        if self
            .open
            .as_ref()
            .is_some_and(|open| open.bytes + size > options.batch_bytes)
        {
            self.seal_batch(identity);
            filled = true;
        }
        let open = self.open.get_or_insert_with(|| {
            let builder = BatchBuilder::new(options.codec);
            OpenBatch {
                builder: match options.level {
                    Some(level) => builder.level(level),
                    None => builder,
                },
                bytes: 0,
                opened_at: Instant::now(),
            }
        });
        let headers: Vec<_> = (record.headers.iter())
            .map(|(name, value)| (name.as_str(), value.as_deref()))
            .collect();
        open.builder.push(
            record.timestamp,
            record.key.as_deref(),
            record.value.as_deref(),
            &headers,
        );
        open.bytes += size;
        if open.bytes >= options.batch_bytes {
            self.seal_batch(identity);
            filled = true;
        }
        filled
    }

    /// Assigns a sequence number to the open batch, if any, and queues it for sending.
    pub(super) fn seal_batch(&mut self, identity: Option<ProducerIdAndEpoch>) {
        let Some(open) = self.open.take() else { return };
        // The count fits an i32, because a batch is smaller than 2³¹ bytes.
        let count = open.builder.len() as i32;
        let builder = match identity {
            Some(ProducerIdAndEpoch { id, epoch }) => open.builder.producer(id, epoch, self.next_sequence),
            None => open.builder,
        };
        // Sequence numbers wrap from i32::MAX to 0.
        self.next_sequence = self.next_sequence.wrapping_add(count) & i32::MAX;
        self.ready.push_back(SealedBatch {
            builder,
            bytes: open.bytes,
            first_sent_at: None,
        });
    }

    /// Whether a batch can be sent.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_in_flight && !self.ready.is_empty()
    }

    /// Whether no batch is open, queued or in flight.
    pub(super) fn is_done(&self) -> bool {
        self.open.is_none() && self.ready.is_empty() && !self.is_in_flight
    }
}
