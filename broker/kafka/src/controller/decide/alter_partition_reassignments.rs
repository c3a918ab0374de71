//! AlterPartitionReassignments (api key 45), versions 0 and 1.
//!
//! Reassignment is asynchronous: the partition's leader changes its Raft membership and reports completion. A request
//! names only the client-visible replicas; the controller places the tie-breaker of a partition with two.

use std::collections::BTreeMap;

use client::admin::{TIE_BREAKER_TAG, TieBreakerChange};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use kafka_protocol::protocol::StrBytes;

use storage::journal::GroupId;

use super::{ApiError, Decision};
use crate::error_fields::ErrorFields;
use node::metadata::decide::{MAX_RECORDS_PER_OPERATION, TieBreakerPlacer, assignment, cancel_move};
use node::metadata::image::Image;
use node::metadata::record::Record;

/// The records for each changed partition. If a request names a partition twice, only the last entry's records are
/// kept, because all entries are decided on the same image.
type Moves = BTreeMap<GroupId, Vec<Record>>;

/// Decides on an AlterPartitionReassignments request. `wants_tie_breakers` is `weir.tie.breakers.enable`.
pub fn reassign_partitions(
    image: &Image,
    request: &AlterPartitionReassignmentsRequest,
    wants_tie_breakers: bool,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let is_expired = request.timeout_ms <= 0;
    let mut planner = Planner::new(image, request, wants_tie_breakers);
    let mut moves = Moves::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|target| {
            let result = match is_expired {
                true => Err(ApiError::code_only(ResponseError::RequestTimedOut)),
                false if moves.len() >= MAX_RECORDS_PER_OPERATION => {
                    Err(ApiError::code_only(ResponseError::PolicyViolation))
                }
                false => planner.plan(&topic.name, target),
            };
            let result = result.map(|planned| moves.extend(Some(planned).filter(|(_, it)| !it.is_empty())));
            let error = result.err();
            ReassignablePartitionResponse::default()
                .with_partition_index(target.partition_index)
                .with_error(&error)
        });
        let result = ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect());
        topics.push(result);
    }
    // For an empty request, Kafka sends an empty message instead of null.
    let message = request.topics.is_empty().then(StrBytes::default);
    let error_code = if is_expired {
        ResponseError::RequestTimedOut.code()
    } else {
        0
    };
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_code(error_code)
        .with_error_message(message.filter(|_| !is_expired))
        .with_responses(topics);
    let records = moves.into_values().flatten().collect();
    Decision { records, response }
}

/// Decides the partitions of one request.
struct Planner<'i> {
    image: &'i Image,
    placer: TieBreakerPlacer<'i>,
    may_change_factor: bool,
    wants_tie_breakers: bool,
    /// Whether the request asks to add tie-breakers ([`TieBreakerChange::Add`]).
    adds_tie_breakers: bool,
}

impl<'i> Planner<'i> {
    fn new(image: &'i Image, request: &AlterPartitionReassignmentsRequest, wants_tie_breakers: bool) -> Self {
        let tagged = request.unknown_tagged_fields.get(&TIE_BREAKER_TAG);
        let change = tagged.and_then(|bytes| TieBreakerChange::decode(bytes));
        let excluded = match change {
            Some(TieBreakerChange::Leave(broker)) => Some(broker),
            _ => None,
        };
        Planner {
            image,
            placer: TieBreakerPlacer::new(image, wants_tie_breakers).excluding(excluded),
            may_change_factor: request.allow_replication_factor_change,
            wants_tie_breakers,
            adds_tie_breakers: change == Some(TieBreakerChange::Add),
        }
    }

    /// Returns the records that move a partition's replicas; none if they are already in place.
    fn plan(&mut self, topic: &str, target: &ReassignablePartition) -> Result<(GroupId, Vec<Record>), ApiError> {
        let (image, index) = (self.image, target.partition_index);
        // The message omits the topic name, which can be huge and would be repeated for every partition.
        let unknown = || {
            ApiError::new(
                ResponseError::UnknownTopicOrPartition,
                "Unable to find this partition in the topic.",
            )
        };
        let group = GroupId::new(image.topic(topic).ok_or_else(unknown)?.id, index);
        let before = image.placement(group).ok_or_else(unknown)?;
        let Some(replicas) = &target.replicas else {
            return Ok((group, cancel(image, group)?));
        };
        let brokers: Vec<i32> = replicas.iter().map(|broker| broker.0).collect();
        assignment::manual(image, index, &brokers, None)?;
        let factor = before.listed.len();
        if !self.may_change_factor && brokers.len() != factor {
            let message = format!(
                "The replication factor is changed from {factor} to {}, which the request does not allow.",
                brokers.len()
            );
            return Err(ApiError::new(ResponseError::InvalidReplicationFactor, message));
        }
        match self.adds_tie_breakers && before.tie_breaker.is_none() {
            true => Ok((group, self.add_tie_breaker(group, &brokers)?)),
            false => Ok((group, self.placer.reassign(group, &brokers))),
        }
    }

    fn add_tie_breaker(&mut self, group: GroupId, listed: &[i32]) -> Result<Vec<Record>, ApiError> {
        let records = self.placer.place(group, listed);
        let reason = if listed.len() != 2 {
            "the replication factor is not 2"
        } else if !self.wants_tie_breakers {
            "the controller has weir.tie.breakers.enable=false"
        } else if !records.iter().any(Record::marks_tie_breaker) {
            "no third broker is running and uncordoned"
        } else {
            return Ok(records);
        };
        let message = format!("Cannot add a tie-breaker: {reason}.");
        Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message))
    }
}

fn cancel(image: &Image, group: GroupId) -> Result<Vec<Record>, ApiError> {
    if image.listed_change(group).is_none() {
        return Err(ApiError::code_only(ResponseError::NoReassignmentInProgress));
    }
    cancel_move(image, group).ok_or_else(|| {
        ApiError::new(
            ResponseError::InvalidReplicaAssignment,
            "Cannot cancel the reassignment: no original replica remains. Specify the target replicas instead.",
        )
    })
}
