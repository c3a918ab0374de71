//! The `error_code` and `error_message` fields, which many messages of the codec have without a common trait.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::controller::decide::ApiError;

/// A response, or one item's result, with an error code and a message.
pub(crate) trait ErrorFields: Default {
    fn error_fields(&mut self) -> (&mut i16, &mut Option<StrBytes>);

    /// Sets both fields. Without an error, the code is 0 and the message is null.
    fn with_error<'e>(mut self, error: impl Into<Option<&'e ApiError>>) -> Self {
        let (code, message) = self.error_fields();
        (*code, *message) = error.into().map_or((0, None), |error| (error.code(), error.text()));
        self
    }
}

/// Whether the failure of a metadata change replaces an item's error code. The metadata may be stale on a node that is not the
/// controller, and uncommitted after a timeout. Neither may report whether something exists: clients take that to mean that their
/// change is already in effect.
pub(crate) fn is_replaced_by(code: i16, failure: &ApiError) -> bool {
    use ResponseError::{
        InvalidPartitions, ResourceNotFound, TopicAlreadyExists, UnknownTopicId, UnknownTopicOrPartition,
    };
    match ResponseError::try_from_code(code) {
        None => true,
        Some(TopicAlreadyExists | UnknownTopicOrPartition | UnknownTopicId | InvalidPartitions | ResourceNotFound) => {
            matches!(
                failure.error,
                ResponseError::NotController | ResponseError::RequestTimedOut
            )
        }
        Some(_) => false,
    }
}

/// If `result` is an error, gives it to the items whose result it replaces. Returns whether any item has failed.
pub(crate) fn fail_remaining<T: ErrorFields>(items: &mut [T], result: Result<(), ApiError>) -> bool {
    if let Err(error) = result {
        let fields = items.iter_mut().map(T::error_fields);
        for (code, message) in fields.filter(|(code, _)| is_replaced_by(**code, &error)) {
            (*code, *message) = (error.code(), error.text());
        }
    }
    items.iter_mut().any(|item| *item.error_fields().0 != 0)
}

macro_rules! impl_error_fields {
    ($($message:ty,)*) => {$(
        impl ErrorFields for $message {
            fn error_fields(&mut self) -> (&mut i16, &mut Option<StrBytes>) {
                (&mut self.error_code, &mut self.error_message)
            }
        }
    )*};
}

impl_error_fields!(
    AddRaftVoterResponse,
    AlterPartitionReassignmentsResponse,
    DescribeAclsResponse,
    DescribeClientQuotasResponse,
    DescribeQuorumResponse,
    DescribeUserScramCredentialsResponse,
    ListPartitionReassignmentsResponse,
    RemoveRaftVoterResponse,
    UnregisterBrokerResponse,
    UnregisterControllerResponse,
    UpdateFeaturesResponse,
    alter_client_quotas_response::EntryData,
    alter_configs_response::AlterConfigsResourceResponse,
    alter_partition_reassignments_response::ReassignablePartitionResponse,
    alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
    create_acls_response::AclCreationResult,
    create_partitions_response::CreatePartitionsTopicResult,
    create_topics_response::CreatableTopicResult,
    delete_acls_response::DeleteAclsFilterResult,
    delete_topics_response::DeletableTopicResult,
    describe_configs_response::DescribeConfigsResult,
    describe_producers_response::PartitionResponse,
    describe_user_scram_credentials_response::DescribeUserScramCredentialsResult,
    elect_leaders_response::PartitionResult,
    find_coordinator_response::Coordinator,
    incremental_alter_configs_response::AlterConfigsResourceResponse,
);
