//! DescribeTopicPartitions, version 0.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeTopicPartitionsRequest;
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use kafka_protocol::protocol::StrBytes;
use security::acl::ResourceType;
use weir_network::connection::{Outcome, Request};

use super::{Context, cluster_view, reply};
use crate::controller::describe::describe_topic_partitions;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeTopicPartitionsRequest = or_close!(request.decode());
    let limit = context.config.load().network.max_request_partition_size_limit;
    let limit = i32::try_from(limit).unwrap_or(i32::MAX);
    let (authorizer, mut denied) = (context.authorizer(&request), Vec::new());
    let is_visible = |name: &str| {
        if body.topics.is_empty() {
            return authorizer.allows_topic(name);
        }
        let error = authorizer.check_topic(name).err();
        denied.extend(error.map(|error| {
            DescribeTopicPartitionsResponseTopic::default()
                .with_error_code(error.code())
                .with_name(Some(StrBytes::from_string(name.to_owned()).into()))
        }));
        error.is_none()
    };
    let mut response = cluster_view::with_cluster_view(context, &request, |view| {
        describe_topic_partitions(view, &body, limit, is_visible)
    });
    for topic in &mut response.topics {
        if let Some(name) = topic
            .name
            .as_ref()
            .filter(|_| topic.error_code != ResponseError::InvalidRequest.code())
        {
            topic.topic_authorized_operations = authorizer.authorized_operations(ResourceType::Topic, name);
        }
    }
    response.topics.extend(denied);
    let failed = response.topics.iter().any(|topic| topic.error_code != 0);
    reply(&request, &response, failed)
}

#[cfg(test)]
mod tests;
