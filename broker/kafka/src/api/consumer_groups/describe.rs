//! ConsumerGroupDescribe, versions 0 and 1. Each group is described by its own coordinator, in the order of the request.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{DescribedGroup, Member};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId};
use kafka_protocol::protocol::StrBytes;
use security::acl::ResourceType;
use weir_network::connection::{Outcome, Request};

use super::check_protocol_enabled;
use crate::api::Context;
use crate::api::group_descriptions::{UNAUTHORIZED_TOPICS_MESSAGE, describe_each};
use crate::api::group_response::{coordinator_of, encode};
use crate::api::response_budget::encoded_len;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ConsumerGroupDescribeRequest = or_close!(request.decode());
    let enabled = check_protocol_enabled(context).map_err(ResponseError::from);
    let authorizer = context.authorizer(&request);
    let describe = |id: &GroupId| {
        enabled?;
        coordinator_of(context, &request, id)?.read(|shard| shard.describe_consumer_group(id))
    };
    let refused = |group_id: &GroupId, error_code, message: Option<&'static str>| {
        DescribedGroup::default()
            .with_group_id(group_id.clone())
            .with_error_code(error_code)
            .with_error_message(message.map(StrBytes::from_static_str))
    };
    let bytes = |group: &DescribedGroup| {
        let in_memory = size_of::<DescribedGroup>() + group.members.len() * size_of::<Member>();
        in_memory + 2 * encoded_len(group, request.header.api_version)
    };
    let mut groups = or_close!(describe_each(context, &body.group_ids, describe, refused, bytes));
    for group in &mut groups {
        let assigned = group
            .members
            .iter()
            .flat_map(|it| [&it.assignment, &it.target_assignment]);
        let topics = assigned
            .flat_map(|it| &it.topic_partitions)
            .map(|it| it.topic_name.as_str());
        if let Err(error) = authorizer.check_topics(topics) {
            *group = refused(&group.group_id, error.code(), Some(UNAUTHORIZED_TOPICS_MESSAGE));
        } else if body.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = authorizer.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    let failed = groups.iter().any(|group| group.error_code != 0);
    let response = ConsumerGroupDescribeResponse::default().with_groups(groups);
    encode(&request.header, &response, failed)
}
