//! StreamsGroupDescribe, versions 0 and 1. Each group is described by its own coordinator, in the order of the request.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::streams_group_describe_response::{DescribedGroup, Member};
use kafka_protocol::messages::{GroupId, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use kafka_protocol::protocol::StrBytes;
use security::acl::ResourceType;
use weir_network::connection::{Outcome, Request};

use super::check_protocol_enabled;
use crate::api::Context;
use crate::api::group_descriptions::{UNAUTHORIZED_TOPICS_MESSAGE, describe_each};
use crate::api::group_response::{coordinator_of, encode};
use crate::api::response_budget::encoded_len;

/// The approximate memory per encoded byte of a description, which has many short lists.
const MEMORY_PER_WIRE_BYTE: usize = 8;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: StreamsGroupDescribeRequest = or_close!(request.decode());
    let enabled = check_protocol_enabled(context).map_err(ResponseError::from);
    let authorizer = context.authorizer(&request);
    let describe = |id: &GroupId| {
        enabled?;
        coordinator_of(context, &request, id)?
            .read(|shard| shard.describe_streams_group(id, body.include_topology_description))
    };
    let refused = |id: &GroupId, code, message: Option<&'static str>| {
        DescribedGroup::default()
            .with_group_id(id.clone())
            .with_error_code(code)
            .with_error_message(message.map(StrBytes::from_static_str))
    };
    let bytes = |group: &DescribedGroup| {
        let in_memory = size_of::<DescribedGroup>() + group.members.len() * size_of::<Member>();
        in_memory + MEMORY_PER_WIRE_BYTE * encoded_len(group, request.header.api_version)
    };
    let mut groups = or_close!(describe_each(context, &body.group_ids, describe, refused, bytes));
    for group in &mut groups {
        let parts = group.topology.iter().flat_map(|it| &it.subtopologies).flatten();
        let topics = parts.flat_map(|it| {
            let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
            let named = it.source_topics.iter().chain(&it.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name)).map(|name| name.as_str())
        });
        if let Err(error) = authorizer.check_topics(topics) {
            *group = refused(&group.group_id, error.code(), Some(UNAUTHORIZED_TOPICS_MESSAGE));
        } else if body.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = authorizer.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    let failed = groups.iter().any(|group| group.error_code != 0);
    encode(
        &request.header,
        &StreamsGroupDescribeResponse::default().with_groups(groups),
        failed,
    )
}
