//! ElectLeaders with [`SURVIVOR_TAG`], as `weir cluster recover` sends it: unclean recovery, by the controller, of
//! partitions that have lost their majority. Without that field, an election never loses records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use client::admin::SURVIVOR_TAG;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use node::Node;
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::image::Image;
use storage::journal::GroupId;
use weir_network::connection::{Outcome, Request};

use super::encode_response;
use crate::api::Context;
use crate::api::metadata_change::{DEFAULT_TIMEOUT, propose};
use crate::controller::decide::{ApiError, Decision};
use crate::error_fields::ErrorFields;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ElectLeadersRequest = or_close!(request.decode());
    let refused = |code| ElectLeadersResponse::default().with_error_code(code);
    let count: usize = body
        .topic_partitions
        .iter()
        .flatten()
        .map(|it| it.partitions.len())
        .sum();
    let field = body.unknown_tagged_fields.get(&SURVIVOR_TAG);
    let survivor = field
        .and_then(|field| field[..].try_into().ok())
        .map(i32::from_be_bytes);
    let Some(survivor) = survivor.filter(|_| (1..=MAX_RECORDS_PER_OPERATION).contains(&count)) else {
        return encode_response(&request, refused(ResponseError::InvalidRequest.code()));
    };
    let change = propose(context, &request, |it| {
        decide_recovery(&context.node, it.image, &body, survivor)
    });
    let context = context.clone();
    Outcome::later(async move {
        let (response, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        let response = result.map_or_else(|error| refused(error.code()), |()| response);
        let results = response
            .replica_election_results
            .iter()
            .flat_map(|it| &it.partition_result);
        let recovered = results.filter(|it| it.error_code == 0).count() as u64;
        context.unclean_recoveries.fetch_add(recovered, Ordering::Relaxed);
        encode_response(&request, response)
    })
}

fn decide_recovery(
    node: &Node,
    image: &Image,
    body: &ElectLeadersRequest,
    survivor: i32,
) -> Decision<ElectLeadersResponse> {
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let mut response = ElectLeadersResponse::default();
    for topic in body.topic_partitions.iter().flatten() {
        let topic_id = image.topic(&topic.topic).map(|known| known.id).unwrap_or_default();
        let mut results = ReplicaElectionResult::default().with_topic(topic.topic.clone());
        for &partition in &topic.partitions {
            let group = GroupId { topic_id, partition };
            let recovered = node.recover(image, group, survivor).map_err(ApiError::from);
            let result = PartitionResult::default().with_error(recovered.as_ref().err());
            results.partition_result.push(result.with_partition_id(partition));
            records.extend(recovered.ok().filter(|_| seen.insert(group)));
        }
        response.replica_election_results.push(results);
    }
    Decision { records, response }
}
