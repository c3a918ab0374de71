//! The errors that a producer receives for a rejected batch.

use consensus::{AppendError, BatchEnd};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use kafka_protocol::protocol::StrBytes;
use node::traffic::{Counter, Traffic};
use storage::record_batch::BatchError;
use weir_coordinator::error_codes as errors;
use weir_metrics::Limit;

/// Why a batch was not appended.
pub(super) struct ProduceError {
    pub(super) error: ResponseError,
    pub(super) message: Option<String>,
    pub(super) records: Vec<BatchIndexAndErrorMessage>,
    /// The limit that caused the rejection, if any.
    pub(super) limit: Option<Limit>,
    /// Whether the request is invalid regardless of the log's state.
    pub(super) is_request_error: bool,
    /// The error is returned only after this position is committed.
    pub(super) depends_on: Option<BatchEnd>,
}

/// The position that must be committed before this error is returned.
pub(super) fn commit_dependency(error: &AppendError) -> Option<BatchEnd> {
    match error {
        AppendError::Record { rests_on, .. } => *rests_on,
        AppendError::WrittenEarlier { rests_on } => Some(*rests_on),
        _ => None,
    }
}

impl ProduceError {
    pub(super) fn new(error: ResponseError, message: impl Into<String>) -> Self {
        let message = Some(message.into());
        Self {
            message,
            ..error.into()
        }
    }

    /// Counts the rejection of a batch as Kafka does: only if it reached the partition, and only an unexpected error as a failure.
    pub(super) fn count(&self, traffic: &Traffic, batch_bytes: usize) {
        if self.is_request_error || self.error == ResponseError::InvalidRequiredAcks {
            return;
        }
        traffic.add(Counter::RejectedBatches, 1);
        if includes_log_start(self.error) {
            traffic.add(Counter::FailedBatches, 1);
        } else if self.error == ResponseError::MessageTooLarge {
            traffic.add(Counter::OversizedBytes, batch_bytes as u64);
        }
    }

    pub(super) fn of_append(error: AppendError) -> Self {
        Self::new(errors::of_append(&error), error.to_string())
    }
}

/// The reason why one record of a batch is rejected.
pub(super) fn record_error(index: i32, message: String) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default()
        .with_batch_index(index)
        .with_batch_index_error_message(Some(message.into()))
}

impl From<ResponseError> for ProduceError {
    fn from(error: ResponseError) -> Self {
        ProduceError {
            error,
            message: None,
            records: Vec::new(),
            limit: None,
            is_request_error: false,
            depends_on: None,
        }
    }
}

impl From<BatchError> for ProduceError {
    fn from(error: BatchError) -> Self {
        let rejections = error.rejections().iter();
        let records = rejections.map(|it| record_error(it.index, it.message.clone()));
        ProduceError {
            error: errors::of_batch(&error),
            message: Some(error.to_string()),
            records: records.collect(),
            limit: errors::limit_of_batch(&error),
            is_request_error: error.is_of_request(),
            depends_on: None,
        }
    }
}

/// Whether an error response includes the log start offset. Kafka includes it for the errors that
/// `ReplicaManager.appendToLocalLog` treats as unexpected.
pub(super) fn includes_log_start(error: ResponseError) -> bool {
    !matches!(
        error,
        ResponseError::CorruptMessage
            | ResponseError::UnknownTopicOrPartition
            | ResponseError::NotLeaderOrFollower
            | ResponseError::MessageTooLarge
            | ResponseError::RecordListTooLarge
            | ResponseError::KafkaStorageError
            | ResponseError::InvalidTopicException
            | ResponseError::InvalidRequiredAcks
    )
}

pub(super) fn rejection_response(
    index: i32,
    error: ResponseError,
    message: Option<String>,
) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(error.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(-1)
        .with_log_start_offset(-1)
        .with_error_message(message.map(StrBytes::from_string))
}
