//! AlterPartitionReassignments, versions 0 and 1 (KIP-455).

pub(super) mod rebalance;

use std::sync::Arc;

use kafka_protocol::messages::AlterPartitionReassignmentsRequest;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose, timeout_of};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::reassign_partitions;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterPartitionReassignmentsRequest = or_close!(request.decode());
    if body.unknown_tagged_fields.contains_key(&client::admin::REBALANCE_TAG) {
        return rebalance::handle_command(context, request, body);
    }
    let count = body.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    or_close!(check_count(&context.limits, count));
    let timeout = timeout_of(body.timeout_ms);
    let change = propose(context, &request, |decide| {
        reassign_partitions(decide.image, &body, decide.plain().rules.wants_tie_breakers())
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, timeout.min(DEFAULT_TIMEOUT)).await;
        if let Err(error) = result {
            response.error_code = error.code();
            response.error_message = error.text();
        }
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let failed = response.error_code != 0 || partitions.any(|partition| partition.error_code != 0);
        reply(&request, &response, failed)
    })
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    use kafka_protocol::protocol::Encodable;

    use super::*;
    use crate::api::test_node::{TestNode, name};

    #[tokio::test]
    async fn response_does_not_repeat_topic_name_per_partition() {
        let node = TestNode::start(&[]);
        let partitions = (0..1_000).map(|index| ReassignablePartition::default().with_partition_index(index));
        let topic = ReassignableTopic::default()
            .with_name(name(&"x".repeat(30_000)))
            .with_partitions(partitions.collect());
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = node.call(0, &request).await;
        let results = &response.responses[0].partitions;
        assert!(results.iter().all(|result| result.error_code == 3) && results.len() == 1_000);
        assert!(response.compute_size(0).unwrap() < 100_000);
    }
}
