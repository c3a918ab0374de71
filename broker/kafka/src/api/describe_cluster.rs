//! DescribeCluster, versions 0 to 2.

use std::sync::Arc;

use kafka_protocol::messages::DescribeClusterRequest;
use weir_network::connection::{Outcome, Request};

use super::{Context, cluster_view, controller_listener, reply};
use crate::controller::describe::describe_cluster;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeClusterRequest = or_close!(request.decode());
    let mut response = match controller_listener::is_origin_of(context, &request) {
        true => controller_listener::describe_cluster(context, &request, &body),
        false => cluster_view::with_cluster_view(context, &request, |view| describe_cluster(view, &body)),
    };
    if body.include_cluster_authorized_operations && response.error_code == 0 {
        response.cluster_authorized_operations = context.authorizer(&request).cluster_operations();
    }
    reply(&request, &response, response.error_code != 0)
}

#[cfg(test)]
mod tests;
