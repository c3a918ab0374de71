//! DeleteGroups, versions 0 to 3. Each coordinator deletes its groups, and the response waits for their tombstones to
//! commit. Each share group is deleted separately, after its share-partition states.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};
use weir_coordinator::coordinator::Coordinator;
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{await_result, encode, without_client_id};
use super::response_budget::check_count;
use super::share_groups::change_offsets;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DeleteGroupsRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.groups_names.len()));
    // Kafka answers each group once (`GroupCoordinatorService.deleteGroups` gathers them in a set).
    let groups: BTreeSet<GroupId> = body.groups_names.into_iter().collect();
    let mut results = Vec::with_capacity(groups.len());
    let mut by_coordinator: BTreeMap<i32, (Arc<Coordinator>, Vec<GroupId>)> = BTreeMap::new();
    let mut share_groups = Vec::new();
    for group_id in groups {
        let allowed = context.authorizer(&request).check_group(&group_id);
        match allowed.and_then(|()| context.coordinators.find(&group_id)) {
            Ok(coordinator) if coordinator.read(|shard| shard.is_share_group(&group_id)) == Ok(true) => {
                share_groups.push((coordinator, group_id));
            }
            Ok(coordinator) => {
                let entry = by_coordinator.entry(coordinator.index());
                entry.or_insert_with(|| (coordinator, Vec::new())).1.push(group_id);
            }
            Err(error) => results.push(error_result(group_id, error)),
        }
    }
    let delete = |(coordinator, groups): (Arc<Coordinator>, Vec<GroupId>)| {
        let answer = coordinator.call(|shard, token, now| shard.delete_groups(token, &groups, now));
        (groups, answer)
    };
    let answers: Vec<_> = by_coordinator.into_values().map(delete).collect();
    let header = without_client_id(&request.header);
    Outcome::later(async move {
        let mut outcomes = Vec::new();
        for (groups, answer) in answers {
            outcomes.push((groups, await_result(answer).await));
        }
        for (coordinator, group_id) in share_groups {
            let outcome = change_offsets::delete_group(coordinator, &group_id).await;
            outcomes.push((vec![group_id], outcome));
        }
        for (groups, outcome) in outcomes {
            match outcome {
                Ok(Response::DeleteGroups(deleted)) => results.extend(deleted),
                Ok(other) => unreachable!("unexpected response to DeleteGroups: {other:?}"),
                Err(error) => results.extend(groups.into_iter().map(|group_id| error_result(group_id, error))),
            }
        }
        let failed = results.iter().any(|result| result.error_code != 0);
        encode(&header, &DeleteGroupsResponse::default().with_results(results), failed)
    })
}

fn error_result(group_id: GroupId, error: ResponseError) -> DeletableGroupResult {
    DeletableGroupResult::default()
        .with_group_id(group_id)
        .with_error_code(error.code())
}
