//! StreamsGroupDescribe, versions 0 and 1. Each group is described by its own coordinator, in the order of the request.

use std::sync::Arc;

use client::streams::{
    DescribedGroup, DescribedGroupV1, DescribedMember, Field, StreamsGroupDescribeRequest,
    StreamsGroupDescribeRequestV1, StreamsGroupDescribeResponse, StreamsGroupDescribeResponseV1,
};
use kafka_protocol::ResponseError;
use security::acl::ResourceType;
use weir_network::connection::{Outcome, Request};

use super::{check_protocol_enabled, topics_of};
use crate::api::Context;
use crate::api::group_descriptions::{UNAUTHORIZED_TOPICS_MESSAGE, describe_each};
use crate::api::group_response::{coordinator_of, encode};

/// The approximate memory per encoded byte of a description, which has many short lists.
const MEMORY_PER_WIRE_BYTE: usize = 6;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let is_v0 = request.header.api_version == 0;
    let body: StreamsGroupDescribeRequestV1 = or_close!(match is_v0 {
        true => request.decode::<StreamsGroupDescribeRequest>().map(Into::into),
        false => request.decode(),
    });
    let enabled = check_protocol_enabled(context).map_err(ResponseError::from);
    let authorizer = context.authorizer(&request);
    let describe = |id: &Arc<str>| {
        enabled?;
        coordinator_of(context, &request, id)?
            .read(|shard| shard.describe_streams_group_v1(id, body.include_topology_description))
    };
    let refused =
        |id: &Arc<str>, code, message: Option<&str>| DescribedGroupV1::from(DescribedGroup::refused(id, code, message));
    let bytes = |group: &DescribedGroupV1| {
        let in_memory = size_of::<DescribedGroupV1>() + group.members.len() * size_of::<DescribedMember>();
        in_memory + MEMORY_PER_WIRE_BYTE * group.size()
    };
    let mut groups = or_close!(describe_each(context, &body.group_ids, describe, refused, bytes));
    for group in &mut groups {
        let parts = group.topology.iter().flat_map(|it| &it.subtopologies).flatten();
        let topics = parts.flat_map(|it| {
            topics_of(
                [&it.source_topics, &it.repartition_sink_topics],
                [&it.repartition_source_topics, &it.state_changelog_topics],
            )
        });
        if let Err(error) = authorizer.check_topics(topics) {
            *group = refused(&group.group_id, error.code(), Some(UNAUTHORIZED_TOPICS_MESSAGE));
        } else if body.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = authorizer.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    let (throttle_time_ms, failed) = (0, groups.iter().any(|group| group.error_code != 0));
    if is_v0 {
        let groups = groups.into_iter().map(Into::into).collect();
        let response = StreamsGroupDescribeResponse {
            throttle_time_ms,
            groups,
        };
        return encode(&request.header, &response, failed);
    }
    let response = StreamsGroupDescribeResponseV1 {
        throttle_time_ms,
        groups,
    };
    encode(&request.header, &response, failed)
}
