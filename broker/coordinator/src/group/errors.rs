//! Maps append errors to the errors that clients see.

use kafka_protocol::ResponseError;

/// Maps a failed or timed-out append to the client's error, usually one that makes it rediscover the coordinator and
/// retry. Kafka: `CoordinatorOperationExceptionHelper`, `GroupMetadataManager.appendGroupMetadataErrorToResponseError`.
pub fn append_error(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::UnknownTopicOrPartition
        | ResponseError::NotEnoughReplicas
        | ResponseError::NotEnoughReplicasAfterAppend
        | ResponseError::RequestTimedOut => ResponseError::CoordinatorNotAvailable,
        ResponseError::NotLeaderOrFollower | ResponseError::KafkaStorageError => ResponseError::NotCoordinator,
        ResponseError::NetworkException => ResponseError::CoordinatorLoadInProgress,
        ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge | ResponseError::InvalidFetchSize => {
            ResponseError::UnknownServerError
        }
        other => other,
    }
}

/// Like [`append_error`], for OffsetFetch, where clients before Kafka 3.9 do not handle COORDINATOR_NOT_AVAILABLE.
pub(crate) fn to_offset_fetch_error(error: ResponseError) -> ResponseError {
    match append_error(error) {
        ResponseError::CoordinatorNotAvailable => ResponseError::NotCoordinator,
        other => other,
    }
}
