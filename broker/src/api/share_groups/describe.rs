//! ShareGroupDescribe, version 1. Each group is described by its own coordinator, in the order of the request.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_describe_response::{DescribedGroup, Member};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kafka_protocol::protocol::StrBytes;

use super::check_feature;
use crate::api::Context;
use crate::api::answer_budget::{AnswerBudget, NO_ROOM, NO_ROOM_TEXT, check_names, encoded_len};
use crate::api::describe_groups::OPERATIONS_ON_GROUP;
use crate::api::group_answer::{check_group_id, encode};
use crate::connection::{Outcome, Request};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ShareGroupDescribeRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    if let Err(close) = check_names(&context.limits, body.group_ids.len()) {
        return close;
    }
    let is_on = check_feature(context);
    let mut budget = AnswerBudget::new(&context.limits);
    let describe = |group_id: &GroupId| {
        let refused = |error: ResponseError| {
            DescribedGroup::default()
                .with_group_id(group_id.clone())
                .with_error_code(error.code())
        };
        if budget.is_spent() {
            return refused(NO_ROOM).with_error_message(Some(StrBytes::from_static_str(NO_ROOM_TEXT)));
        }
        let mut group = is_on
            .and_then(|()| check_group_id(group_id))
            .and_then(|()| context.coordinators.find(group_id))
            .and_then(|coordinator| coordinator.read(|shard| shard.describe_share_group(group_id)))
            .unwrap_or_else(refused);
        let in_memory = size_of::<DescribedGroup>() + group.members.len() * size_of::<Member>();
        budget.take(in_memory + 2 * encoded_len(&group, request.header.api_version));
        if body.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = OPERATIONS_ON_GROUP;
        }
        group
    };
    let groups: Vec<DescribedGroup> = body.group_ids.iter().map(describe).collect();
    let failed = groups.iter().any(|group| group.error_code != 0);
    let response = ShareGroupDescribeResponse::default().with_groups(groups);
    encode(&request.header, &response, failed)
}
