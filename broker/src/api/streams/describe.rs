//! StreamsGroupDescribe, version 0. Each group is described by its own coordinator, in the order of the request.

use std::sync::Arc;

use client::streams::{
    DescribedGroup, DescribedMember, Field, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use kafka_protocol::ResponseError;

use super::check_protocol;
use crate::api::Context;
use crate::api::answer_budget::{AnswerBudget, NO_ROOM, NO_ROOM_TEXT, check_names};
use crate::api::describe_groups::OPERATIONS_ON_GROUP;
use crate::api::group_answer::{check_group_id, encode};
use crate::connection::{Outcome, Request};

/// What a description takes as it is built and as it is sent, for each byte of the latter, about: it has many short lists.
const BYTES_PER_SENT: usize = 6;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: StreamsGroupDescribeRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    if let Err(close) = check_names(&context.limits, body.group_ids.len()) {
        return close;
    }
    let is_spoken = check_protocol(context).map_err(ResponseError::from);
    let mut budget = AnswerBudget::new(&context.limits);
    let describe = |group_id: &Arc<str>| {
        if budget.is_spent() {
            return DescribedGroup::refused(group_id, NO_ROOM.code(), Some(NO_ROOM_TEXT));
        }
        let mut group = is_spoken
            .and_then(|()| check_group_id(group_id))
            .and_then(|()| context.coordinators.find(group_id))
            .and_then(|coordinator| coordinator.read(|shard| shard.describe_streams_group(group_id)))
            .unwrap_or_else(|error| DescribedGroup::refused(group_id, error.code(), None));
        let in_memory = size_of::<DescribedGroup>() + group.members.len() * size_of::<DescribedMember>();
        budget.take(in_memory + BYTES_PER_SENT * group.size());
        if body.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = OPERATIONS_ON_GROUP;
        }
        group
    };
    let response = StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups: body.group_ids.iter().map(describe).collect(),
    };
    let failed = response.groups.iter().any(|group| group.error_code != 0);
    encode(&request.header, &response, failed)
}
