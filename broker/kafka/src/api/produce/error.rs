//! The errors that a producer receives for a rejected batch.

use consensus::{AppendError, BatchEnd};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use kafka_protocol::protocol::StrBytes;
use storage::record_batch::BatchError;
use weir_coordinator::error_codes as errors;
use weir_metrics::Limit;

/// Why a batch was not appended.
pub(super) struct ProduceError {
    pub(super) error: ResponseError,
    pub(super) message: Option<String>,
    pub(super) records: Vec<BatchIndexAndErrorMessage>,
    /// The limit that it has reached.
    pub(super) limit: Option<Limit>,
    /// The request is at fault, before any log is looked at.
    pub(super) of_request: bool,
    /// It is told once this is committed.
    pub(super) rests_on: Option<BatchEnd>,
}

/// What a refusal waits for.
pub(super) fn rests_on(error: &AppendError) -> Option<BatchEnd> {
    match error {
        AppendError::Record { rests_on, .. } => *rests_on,
        AppendError::WrittenEarlier { rests_on } => Some(*rests_on),
        _ => None,
    }
}

impl From<ResponseError> for ProduceError {
    fn from(error: ResponseError) -> Self {
        ProduceError {
            error,
            message: None,
            records: Vec::new(),
            limit: None,
            of_request: false,
            rests_on: None,
        }
    }
}

impl From<BatchError> for ProduceError {
    fn from(error: BatchError) -> Self {
        let records = error.rejections().iter().map(|rejection| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(rejection.index)
                .with_batch_index_error_message(Some(StrBytes::from_string(rejection.message.clone())))
        });
        ProduceError {
            error: errors::of_batch(&error),
            message: Some(error.to_string()),
            records: records.collect(),
            limit: errors::limit_of_batch(&error),
            of_request: error.is_of_request(),
            rests_on: None,
        }
    }
}

/// Whether a refusal says where the log starts: those do in Kafka that it has not expected when it wrote
/// `ReplicaManager.appendToLocalLog`.
pub(super) fn tells_log_start(error: ResponseError) -> bool {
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

pub(super) fn refused(index: i32, error: ResponseError, message: Option<String>) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(error.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(-1)
        .with_log_start_offset(-1)
        .with_error_message(message.map(StrBytes::from_string))
}
