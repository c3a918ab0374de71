//! Maps internal errors to Kafka error codes.

use consensus::AppendError;
use kafka_protocol::error::ResponseError;
use storage::compression::CompressionError;
use storage::log::LogError;
use storage::producer_state::SequenceError;
use storage::record_batch::{BatchError, ErrorClass};
use uuid::Uuid;

use node::{MetadataError, Node};
use weir_metrics::Limit;

/// Kafka's error code for a rejected append.
pub fn of_append(error: &AppendError) -> ResponseError {
    match error {
        AppendError::NotLeader | AppendError::NotReady | AppendError::NotChecked(_) => {
            ResponseError::NotLeaderOrFollower
        }
        AppendError::Record { .. } => ResponseError::InvalidRecord,
        // No client retries this error, and clients that support error messages display ours.
        AppendError::Linked(_) => ResponseError::PolicyViolation,
        // Clients treat this as a success without offsets.
        AppendError::WrittenEarlier { .. } => ResponseError::DuplicateSequenceNumber,
        // Retriable, and accurate: the replicas are lagging.
        AppendError::Backlog { .. } => ResponseError::RequestTimedOut,
        // The append is still blocked after waiting.
        AppendError::Held => ResponseError::RequestTimedOut,
        AppendError::Log(error) => of_log(error),
        // Reported like a full disk.
        AppendError::Full(_) | AppendError::Replica(_) => ResponseError::KafkaStorageError,
    }
}

/// Returns the limit that caused an append to be rejected, if any.
pub fn limit_of_append(error: &AppendError) -> Option<Limit> {
    match error {
        AppendError::Backlog { .. } => Some(Limit::MaxUncommittedBytes),
        AppendError::Log(LogError::Sequence(SequenceError::TooManyProducers { .. })) => Some(Limit::MaxProducerIds),
        AppendError::Log(LogError::Sequence(SequenceError::TooManyProducersOnNode { .. })) => {
            Some(Limit::MaxProducerIdsOfNode)
        }
        _ => None,
    }
}

/// Returns the limit that caused a batch to be rejected, if any.
pub fn limit_of_batch(error: &BatchError) -> Option<Limit> {
    let grew = matches!(error, BatchError::Compression(CompressionError::TooLarge { .. }));
    grew.then_some(Limit::MaxDecompressedBatchBytes)
}

/// Returns the limit that caused a join or an offset commit to be rejected, if any.
pub fn limit_of_group(error_code: i16) -> Option<Limit> {
    match ResponseError::try_from_code(error_code) {
        Some(ResponseError::GroupMaxSizeReached) => Some(Limit::GroupMaxSize),
        Some(ResponseError::OffsetMetadataTooLarge) => Some(Limit::OffsetMetadataMaxBytes),
        _ => None,
    }
}

/// Kafka's code for an operation on a log that failed.
pub fn of_log(error: &LogError) -> ResponseError {
    match error {
        LogError::OutOfRange { .. } => ResponseError::OffsetOutOfRange,
        LogError::Io { .. }
        | LogError::Full { .. }
        | LogError::Poisoned { .. }
        | LogError::Unavailable { .. }
        | LogError::Damaged(_) => ResponseError::KafkaStorageError,
        LogError::Sequence(error) => match error {
            SequenceError::OutOfOrderSequence { .. } => ResponseError::OutOfOrderSequenceNumber,
            SequenceError::InvalidProducerEpoch { .. } => ResponseError::InvalidProducerEpoch,
            SequenceError::TransactionState { .. } => ResponseError::InvalidTxnState,
            // All producers retry this error, and the retry is verified with the coordinator again.
            SequenceError::StaleGuard { .. } => ResponseError::NotEnoughReplicas,
            SequenceError::CoordinatorFenced { .. } => ResponseError::TransactionCoordinatorFenced,
            // Safe to retry: an idle producer may expire, and the rejected producer has no data in the log.
            SequenceError::TooManyProducers { .. } | SequenceError::TooManyProducersOnNode { .. } => {
                ResponseError::PolicyViolation
            }
        },
    }
}

/// Reports a storage error of a just-deleted topic as UNKNOWN_TOPIC_OR_PARTITION, because any other error would stop
/// the client.
pub fn unless_deleted(error: ResponseError, node: &Node, topic: Uuid) -> ResponseError {
    match error {
        ResponseError::KafkaStorageError if node.is_deleted(topic) => ResponseError::UnknownTopicOrPartition,
        other => other,
    }
}

/// Kafka's code for a batch that is not accepted.
pub fn of_batch(error: &BatchError) -> ResponseError {
    match error.class() {
        ErrorClass::CorruptMessage => ResponseError::CorruptMessage,
        ErrorClass::MessageTooLarge => ResponseError::MessageTooLarge,
        ErrorClass::RecordListTooLarge => ResponseError::RecordListTooLarge,
        ErrorClass::InvalidTimestamp => ResponseError::InvalidTimestamp,
        ErrorClass::UnsupportedCompressionType => ResponseError::UnsupportedCompressionType,
        ErrorClass::InvalidRecord => ResponseError::InvalidRecord,
    }
}

/// Kafka's code for a change of the metadata that could not be appended.
pub fn of_metadata(error: &MetadataError) -> ResponseError {
    match error {
        MetadataError::Append(AppendError::NotLeader | AppendError::NotReady) => ResponseError::NotController,
        MetadataError::Append(error) => of_append(error),
        MetadataError::Log(error) => of_log(error),
        MetadataError::OutOfService | MetadataError::Journal(_) => ResponseError::KafkaStorageError,
        MetadataError::Content { .. } | MetadataError::Record(_) | MetadataError::Image(_) => {
            ResponseError::UnknownServerError
        }
    }
}
