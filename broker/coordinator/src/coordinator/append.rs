//! Appends a shard's records to its partition as one batch.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use consensus::{AppendError, BatchEnd};
use kafka_protocol::ResponseError;
use storage::compression::Codec;
use storage::log::LogError;
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};

use crate::error_codes::of_append;
use crate::machine::{MAX_BATCH_BYTES, VerifiedProducer};
use node::{Commit, Node, Partition};

/// The base offset and the end of the appended batch.
type AppendResult = Result<(i64, BatchEnd), ResponseError>;

/// When an append is flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FlushUrgency {
    /// Immediately.
    Now,
    /// When the flusher decides to.
    Soon,
    /// With the node's next flush, or by its next housekeeping.
    Deferred,
}

/// Appends to a coordinator's partition.
pub(super) struct Appender<'a> {
    pub(super) node: &'a Node,
    pub(super) partition: &'a Arc<Partition>,
    /// The leader epoch to append in; see [`Partition::append_ungated`].
    pub(super) leader_epoch: Option<i32>,
}

impl Appender<'_> {
    /// Appends the records as one batch.
    pub(super) fn append_records(&self, records: &[(Bytes, Option<Bytes>)], flush: FlushUrgency) -> AppendResult {
        let batch = self.build_batch(BatchBuilder::new(Codec::None), records)?;
        self.append(&batch, flush)
    }

    /// Appends the records as part of a producer's transaction. The batch has no sequence number, because the producer
    /// assigns none.
    pub(super) fn append_transactional(
        &self,
        records: &[(Bytes, Option<Bytes>)],
        producer: VerifiedProducer,
    ) -> AppendResult {
        let builder = BatchBuilder::new(Codec::None).producer(producer.id, producer.epoch, -1);
        let mut batch = self.build_batch(builder.transactional(), records)?;
        batch.admitted = producer.admitted;
        self.append(&batch, FlushUrgency::Now)
    }

    /// Appends a transaction marker.
    pub(super) fn append_marker(&self, marker: Marker, bumps_epoch: bool, decided_ms: i64) -> AppendResult {
        let mut batch = marker.batch(decided_ms);
        if bumps_epoch {
            batch.admitted = Admitted::InLaterEpoch;
        }
        self.append(&batch, FlushUrgency::Now)
    }

    fn build_batch(
        &self,
        mut batch: BatchBuilder,
        records: &[(Bytes, Option<Bytes>)],
    ) -> Result<ProducedBatch, ResponseError> {
        let now_ms = self.node.clock().wall_ms();
        for (key, value) in records {
            batch.push(now_ms, Some(key), value.as_deref(), &[]);
        }
        let too_large = |code: ResponseError, setting: &str, limit: usize| {
            self.log_failure(&format_args!("the batch exceeds {limit} bytes ({setting})"));
            Err(code)
        };
        let Ok(bytes) = batch.try_build() else {
            return too_large(
                ResponseError::RecordListTooLarge,
                "the limit of the format",
                i32::MAX as usize,
            );
        };
        let rules = &self.partition.settings().rules;
        let max_bytes = rules.max_message_bytes.max(MAX_BATCH_BYTES);
        if bytes.len() > max_bytes {
            return too_large(ResponseError::MessageTooLarge, "max.message.bytes", max_bytes);
        }
        if bytes.len() > rules.segment_bytes {
            return too_large(ResponseError::RecordListTooLarge, "segment.bytes", rules.segment_bytes);
        }
        let header = BatchHeader::parse(&bytes).expect("the builder produces a valid batch");
        Ok(ProducedBatch::new(header, bytes))
    }

    fn append(&self, batch: &ProducedBatch, flush: FlushUrgency) -> AppendResult {
        if self.partition.lacks_replicas() {
            return Err(ResponseError::NotEnoughReplicas);
        }
        // Do not defer the flush in a replicated partition: most leader changes would lose the record, and the next
        // coordinator would repeat the work that the record marks as done.
        let appended = match flush == FlushUrgency::Deferred && !self.partition.may_be_replicated() {
            true => self.node.append_past_gate(self.partition, batch, self.leader_epoch),
            false => self.node.append_in_lead(self.partition, batch, self.leader_epoch),
        };
        let end = appended.map_err(|error| self.map_error(&error))?.end();
        if flush == FlushUrgency::Now {
            // Dropping the `Commit` requests an immediate flush.
            drop(Commit::new(self.partition.clone(), end));
        }
        Ok((end.offset - i64::from(batch.header.record_count), end))
    }

    fn map_error(&self, error: &AppendError) -> ResponseError {
        // Fenced producers and leader changes are routine and not logged.
        if !matches!(
            error,
            AppendError::Log(LogError::Sequence(_)) | AppendError::NotLeader | AppendError::NotReady
        ) {
            self.log_failure(error);
        }
        of_append(error)
    }

    fn log_failure(&self, error: &dyn Display) {
        if let Some(repeated) = self.node.allow_log("a coordinator's records", error) {
            tracing::warn!(partition = %self.partition, %error, repeated, "cannot append coordinator records");
        }
    }
}
