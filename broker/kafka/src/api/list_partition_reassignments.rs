//! ListPartitionReassignments, version 0 (KIP-455). Kafka ignores its timeout, and so do we.

use std::sync::Arc;

use kafka_protocol::messages::ListPartitionReassignmentsRequest;
use weir_network::connection::{Outcome, Request};

use super::{Context, reply};
use crate::controller::describe::list_partition_reassignments;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ListPartitionReassignmentsRequest = or_close!(request.decode());
    if let Some(tagged) = body.unknown_tagged_fields.get(&client::admin::REBALANCE_TAG) {
        return super::alter_partition_reassignments::rebalance::handle_query(context, request, tagged);
    }
    let response = list_partition_reassignments(&context.node.image(), &body);
    reply(&request, &response, false)
}
