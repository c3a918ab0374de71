//! ElectLeaders, versions 0 to 2 (KIP-183, KIP-460). Any broker handles it: it asks the current leaders to transfer
//! leadership, and responds when they have done so or the request times out.

mod recover;
mod remote_repair;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use tokio::time::{Instant, timeout_at};
use weir_network::connection::{Outcome, Request};

use super::metadata_change::timeout_of;
use super::response_budget::check_count;
use super::{Context, cluster_view, reply};
use crate::controller::describe::{Election, Elections, elect_leaders};

/// The first version with a top-level error code.
const ERROR_CODE_VERSION: i16 = 1;
/// A transfer is requested repeatedly, because it may fail or the leader may change.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ElectLeadersRequest = or_close!(request.decode());
    let topics = body.topic_partitions.iter().flatten();
    or_close!(check_count(
        &context.limits,
        topics.map(|topic| 1 + topic.partitions.len()).sum()
    ));
    if body.unknown_tagged_fields.contains_key(&client::admin::SURVIVOR_TAG) {
        return super::forward::forward(context, request, recover::handle);
    }
    if let Some(field) = body.unknown_tagged_fields.get(&client::admin::REMOTE_REPAIR_TAG) {
        return remote_repair::route(context, request, field);
    }
    let Elections { mut response, wanted } =
        cluster_view::with_cluster_view(context, &request, |view| elect_leaders(view, &body));
    if wanted.is_empty() {
        return encode_response(&request, response);
    }
    let deadline = Instant::now() + timeout_of(body.timeout_ms);
    let context = context.clone();
    Outcome::later(async move {
        let timed_out = transfer_leaders(&context, wanted, deadline).await;
        mark_timed_out(&mut response, &timed_out);
        encode_response(&request, response)
    })
}

/// Transfers leadership to the preferred replicas. Returns the elections that timed out.
async fn transfer_leaders(context: &Context, mut pending: Vec<Election>, deadline: Instant) -> Vec<Election> {
    let leaders = context.node.peers().leaders();
    let mut retry_at = Instant::now();
    loop {
        let reported = leaders.next_report();
        pending.retain(|it| leaders.of(it.group).is_none_or(|leader| leader.node_id != it.preferred));
        let now = Instant::now();
        if pending.is_empty() || now >= deadline {
            return pending;
        }
        if now >= retry_at {
            retry_at = now + RETRY_INTERVAL;
            for election in &pending {
                context.node.request_leader_transfer(election.group, election.preferred);
            }
        }
        _ = timeout_at(deadline.min(retry_at), reported).await;
    }
}

fn mark_timed_out(response: &mut ElectLeadersResponse, timed_out: &[Election]) {
    let timed_out: HashSet<(&TopicName, i32)> = timed_out.iter().map(|it| (&it.topic, it.group.partition)).collect();
    for topic in &mut response.replica_election_results {
        for partition in &mut topic.partition_result {
            if partition.error_code == 0 && timed_out.contains(&(&topic.topic, partition.partition_id)) {
                partition.error_code = ResponseError::RequestTimedOut.code();
            }
        }
    }
}

fn encode_response(request: &Request, mut response: ElectLeadersResponse) -> Outcome {
    let mut partitions = response
        .replica_election_results
        .iter()
        .flat_map(|topic| &topic.partition_result);
    let failed = response.error_code != 0 || partitions.any(|partition| partition.error_code != 0);
    if request.header.api_version < ERROR_CODE_VERSION {
        // Version 0 reports errors only per partition.
        response.error_code = 0;
    }
    reply(request, &response, failed)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
    use kafka_protocol::protocol::Encodable;

    use super::*;
    use crate::api::test_node::{TestNode, name};

    #[tokio::test]
    async fn error_response_encodes_at_every_version() {
        let node = TestNode::start(&[]);
        for version in 0..=2 {
            let request = ElectLeadersRequest::default().with_timeout_ms(0);
            let response = node.call(version, &request).await;
            assert_eq!(
                response.error_code != 0,
                version >= ERROR_CODE_VERSION,
                "version {version}"
            );
        }
    }

    #[tokio::test]
    async fn response_does_not_repeat_topic_name_per_partition() {
        let node = TestNode::start(&[]);
        let topic = TopicPartitions::default()
            .with_topic(name(&"x".repeat(30_000)))
            .with_partitions((0..1_000).collect());
        let request = ElectLeadersRequest::default()
            .with_timeout_ms(1_000)
            .with_topic_partitions(Some(vec![topic]));
        let response = node.call(2, &request).await;
        let results = &response.replica_election_results[0].partition_result;
        assert!(results.iter().all(|result| result.error_code == 3) && results.len() == 1_000);
        assert!(response.compute_size(2).unwrap() < 100_000);
    }
}
