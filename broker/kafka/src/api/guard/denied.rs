//! Responses that deny a whole request, with CLUSTER_AUTHORIZATION_FAILED in the fields that Kafka's clients check.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Encodable, StrBytes};
use weir_network::connection::{Outcome, Request};

use crate::api::response_budget::check_count;
use crate::api::{Context, reply};
use crate::error_fields::ErrorFields;

/// The error response, or the outcome that closes the connection.
type Denial = Result<Outcome, Outcome>;
/// Builds the response that denies a request.
pub(super) type DenyFn = fn(&Context, &Request) -> Denial;

const CLUSTER_AUTHORIZATION_FAILED: i16 = ResponseError::ClusterAuthorizationFailed.code();

fn refused<T: ErrorFields>() -> T {
    let mut part = T::default();
    let (code, message) = part.error_fields();
    (*code, *message) = (
        CLUSTER_AUTHORIZATION_FAILED,
        Some("Cluster authorization failed.".into()),
    );
    part
}

fn deny(request: &Request, response: impl Encodable) -> Denial {
    Ok(reply(request, &response, true))
}

/// Denies a request whose response needs only a top-level error.
pub(super) fn top_level<R: ErrorFields + Encodable>(_: &Context, request: &Request) -> Denial {
    deny(request, refused::<R>())
}

pub(super) fn create_acls(context: &Context, request: &Request) -> Denial {
    let count = request.decode::<CreateAclsRequest>()?.creations.len();
    check_count(&context.limits, count)?;
    let response = CreateAclsResponse::default().with_results(vec![refused(); count]);
    deny(request, response)
}

pub(super) fn delete_acls(context: &Context, request: &Request) -> Denial {
    let count = request.decode::<DeleteAclsRequest>()?.filters.len();
    check_count(&context.limits, count)?;
    let response = DeleteAclsResponse::default().with_filter_results(vec![refused(); count]);
    deny(request, response)
}

pub(super) fn alter_replica_log_dirs(context: &Context, request: &Request) -> Denial {
    let body: AlterReplicaLogDirsRequest = request.decode()?;
    let topics = || body.dirs.iter().flat_map(|dir| &dir.topics);
    check_count(&context.limits, topics().map(|topic| 1 + topic.partitions.len()).sum())?;
    let partition = |index: &i32| {
        AlterReplicaLogDirPartitionResult::default()
            .with_partition_index(*index)
            .with_error_code(CLUSTER_AUTHORIZATION_FAILED)
    };
    let results = topics().map(|topic| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(topic.partitions.iter().map(partition).collect())
    });
    let response = AlterReplicaLogDirsResponse::default().with_results(results.collect());
    deny(request, response)
}

/// Before version 3 there is no top-level error code, so the response is an empty list.
pub(super) fn describe_log_dirs(_: &Context, request: &Request) -> Denial {
    let code = if request.header.api_version >= 3 {
        CLUSTER_AUTHORIZATION_FAILED
    } else {
        0
    };
    deny(request, DescribeLogDirsResponse::default().with_error_code(code))
}

/// Version 0 has only per-partition error codes.
pub(super) fn elect_leaders(context: &Context, request: &Request) -> Denial {
    let body: ElectLeadersRequest = request.decode()?;
    let topics = body.topic_partitions.unwrap_or_default();
    let count = topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    check_count(&context.limits, count)?;
    let results = topics.into_iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|index| refused::<PartitionResult>().with_partition_id(*index));
        ReplicaElectionResult::default()
            .with_partition_result(partitions.collect())
            .with_topic(topic.topic)
    });
    let code = if request.header.api_version >= 1 {
        CLUSTER_AUTHORIZATION_FAILED
    } else {
        0
    };
    let response = ElectLeadersResponse::default()
        .with_error_code(code)
        .with_replica_election_results(results.collect());
    deny(request, response)
}

pub(super) fn reassign(context: &Context, request: &Request) -> Denial {
    let topics = request.decode::<AlterPartitionReassignmentsRequest>()?.topics;
    let count = topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    check_count(&context.limits, count)?;
    let results = topics.into_iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        let partitions = indexes.map(|index| refused::<ReassignablePartitionResponse>().with_partition_index(index));
        ReassignableTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    let response = refused::<AlterPartitionReassignmentsResponse>().with_responses(results.collect());
    deny(request, response)
}

pub(super) fn list_reassignments(context: &Context, request: &Request) -> Denial {
    let body: ListPartitionReassignmentsRequest = request.decode()?;
    let topics = body.topics.unwrap_or_default();
    let count = topics.iter().map(|topic| 1 + topic.partition_indexes.len()).sum();
    check_count(&context.limits, count)?;
    let results = topics.into_iter().map(|topic| {
        let partition = |index: &i32| OngoingPartitionReassignment::default().with_partition_index(*index);
        OngoingTopicReassignment::default()
            .with_partitions(topic.partition_indexes.iter().map(partition).collect())
            .with_name(topic.name)
    });
    let response = refused::<ListPartitionReassignmentsResponse>().with_topics(results.collect());
    deny(request, response)
}

pub(super) fn describe_quotas(_: &Context, request: &Request) -> Denial {
    let response = refused::<DescribeClientQuotasResponse>()
        .with_error_message(None)
        .with_entries(None);
    deny(request, response)
}

pub(super) fn alter_quotas(context: &Context, request: &Request) -> Denial {
    let entries = request.decode::<AlterClientQuotasRequest>()?.entries;
    let count = entries.iter().map(|entry| 1 + entry.entity.len()).sum();
    check_count(&context.limits, count)?;
    let results = entries.into_iter().map(|entry| {
        let parts = entry.entity.into_iter();
        let parts = parts.map(|it| {
            EntityData::default()
                .with_entity_type(it.entity_type)
                .with_entity_name(it.entity_name)
        });
        refused::<EntryData>().with_entity(parts.collect())
    });
    let response = AlterClientQuotasResponse::default().with_entries(results.collect());
    deny(request, response)
}

pub(super) fn describe_users(context: &Context, request: &Request) -> Denial {
    let body: DescribeUserScramCredentialsRequest = request.decode()?;
    let count = body.users.map_or(0, |users| users.len());
    check_count(&context.limits, count)?;
    let results = vec![refused::<DescribeUserScramCredentialsResult>().with_error_message(None); count];
    let response = refused::<DescribeUserScramCredentialsResponse>()
        .with_error_message(None)
        .with_results(results);
    deny(request, response)
}

pub(super) fn alter_users(context: &Context, request: &Request) -> Denial {
    let body: AlterUserScramCredentialsRequest = request.decode()?;
    check_count(&context.limits, body.deletions.len() + body.upsertions.len())?;
    let deleted = body.deletions.into_iter().map(|it| it.name);
    let users: BTreeSet<StrBytes> = deleted.chain(body.upsertions.into_iter().map(|it| it.name)).collect();
    let results = users
        .into_iter()
        .map(|user| refused::<AlterUserScramCredentialsResult>().with_user(user));
    let response = AlterUserScramCredentialsResponse::default().with_results(results.collect());
    deny(request, response)
}

pub(super) fn list_config_resources(_: &Context, request: &Request) -> Denial {
    deny(
        request,
        ListConfigResourcesResponse::default().with_error_code(CLUSTER_AUTHORIZATION_FAILED),
    )
}
