//! StreamsGroupDescribe, version 0. Each group is described by its own coordinator, in the order of the request.

use std::sync::Arc;

use client::streams::{
    DescribedGroup, DescribedMember, Field, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use kafka_protocol::ResponseError;
use security::acl::ResourceType;
use weir_network::connection::{Outcome, Request};

use super::{check_protocol, topics_of};
use crate::api::Context;
use crate::api::group_descriptions::{HIDDEN_TOPICS, describe_each, look_at};
use crate::api::group_response::encode;

/// What a description takes as it is built and as it is sent, for each byte of the latter, about: it has many short lists.
const BYTES_PER_SENT: usize = 6;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: StreamsGroupDescribeRequest = or_close!(request.decode());
    let is_on = check_protocol(context).map_err(ResponseError::from);
    let authorizer = context.authorizer(&request);
    let describe = |id: &Arc<str>| {
        is_on
            .and_then(|()| authorizer.group(id))
            .and_then(|()| look_at(context, id, |shard| shard.describe_streams_group(id)))
    };
    let bytes = |group: &DescribedGroup| {
        let in_memory = size_of::<DescribedGroup>() + group.members.len() * size_of::<DescribedMember>();
        in_memory + BYTES_PER_SENT * group.size()
    };
    let mut groups = or_close!(describe_each(
        context,
        &body.group_ids,
        describe,
        DescribedGroup::refused,
        bytes
    ));
    for group in &mut groups {
        let parts = group.topology.iter().flat_map(|it| &it.subtopologies).flatten();
        let topics = parts.flat_map(|it| {
            topics_of(
                [&it.source_topics, &it.repartition_sink_topics],
                [&it.repartition_source_topics, &it.state_changelog_topics],
            )
        });
        if let Err(error) = authorizer.topics(topics) {
            *group = DescribedGroup::refused(&group.group_id, error.code(), Some(HIDDEN_TOPICS));
        }
    }
    if body.include_authorized_operations {
        let described = groups.iter_mut().filter(|group| group.error_code == 0);
        described.for_each(|group| {
            group.authorized_operations = authorizer.operations(ResourceType::Group, &group.group_id)
        });
    }
    let failed = groups.iter().any(|group| group.error_code != 0);
    let response = StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups,
    };
    encode(&request.header, &response, failed)
}
