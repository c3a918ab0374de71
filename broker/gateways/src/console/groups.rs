//! The list of groups, those most behind first, and one group with its members and offsets.

use std::cmp::Reverse;

use client::admin::{GroupMember, OffsetSpec};
use serde_json::{Value, json};
use weir_health::{GroupProgress, lag_of};
use weir_network::authorization::{Operation, ResourceType};

use super::error::ConsoleError;
use super::history::Point;
use super::lag::{self, GroupLag};
use super::params::Params;
use super::request::ConsoleRequest;
use super::snapshot::offsets;

/// Points of a line in the list, about.
const SKETCHED: usize = 40;
/// Topics that the list names of a group.
const MAX_NAMED: usize = 3;

/// With `topic` only the groups that read it, and their lag there.
pub(super) async fn list(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let lags = lag::get(&request.console, &request.client).await?;
    let (is_wanted, only) = (params.filter(), params.text("topic"));
    let counts = |topic: &str| only.is_none_or(|only| only == topic) && request.sees_topic(topic);
    let is_seen = |it: &&GroupLag| request.may(Operation::Describe, ResourceType::Group, &it.group.name);
    let seen = lags.iter().filter(|it| is_wanted(&it.group.name)).filter(is_seen);
    let summed = seen.filter_map(|it| {
        let topics: Vec<_> = it.topics.iter().filter(|(topic, _)| counts(topic)).collect();
        let lag = topics
            .iter()
            .try_fold(0, |sum, (_, lag)| lag.map(|lag| lag.saturating_add(sum)));
        let lag = lag.filter(|_| !topics.is_empty());
        (only.is_none() || !topics.is_empty()).then_some((&it.group, topics, lag))
    });
    let mut groups: Vec<_> = summed.collect();
    if params.text("sort") != Some("name") {
        groups.sort_by_key(|(_, _, lag)| Reverse(*lag));
    }
    params.page(&groups, |(group, topics, lag)| {
        let history = request.console.history.lock().of(&group.name, counts);
        json!({
            "name": group.name,
            "state": group.state,
            "kind": group.kind.as_deref().map(str::to_lowercase),
            "topics": topics.iter().take(MAX_NAMED).map(|(topic, _)| topic).collect::<Vec<_>>(),
            "topic_count": topics.len(),
            "lag": lag,
            "history": sketch(&history),
        })
    })
}

/// Some of the points, the newest among them.
fn sketch(points: &[Point]) -> Vec<Point> {
    let step = points.len().div_ceil(SKETCHED).max(1);
    points.iter().rev().step_by(step).rev().copied().collect()
}

pub(super) async fn get(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let (name, console, client) = (params.name()?, &request.console, &request.client);
    request.needs(Operation::Describe, ResourceType::Group, name)?;
    // Who looks for a coordinator has its topic made, and the console makes nothing.
    let is_listed = lag::get(console, client).await?.iter().any(|it| it.group.name == name);
    if !is_listed {
        return Err(ConsoleError::missing(format!("group '{name}' does not exist")));
    }
    let mut group = client.group(name).await?;
    let is_seen = |it: &GroupMember| it.partitions.iter().all(|(topic, _)| request.sees_topic(topic));
    group.members.retain(is_seen);
    let reached = GroupProgress::ask(client, name, group.kind).await?;
    let assigned = group.members.iter().flat_map(|it| &it.partitions);
    let there = lag::existing(console, reached.partitions().chain(assigned));
    let ends = offsets(client, there.iter().cloned(), OffsetSpec::Latest).await?;
    let seen = |members: &[GroupMember]| {
        let mut offsets = reached.offsets(members, &ends);
        offsets.retain(|it| request.sees_topic(&it.topic));
        offsets
    };
    let member = |it: &GroupMember| {
        let partitions = it.partitions.len();
        json!({ "id": it.id, "instance": it.instance, "client_id": it.client_id, "host": it.host, "partitions": partitions })
    };
    let history = console.history.lock().of(name, |topic| request.sees_topic(topic));
    Ok(json!({
        "state": group.state,
        "kind": group.kind,
        "assignor": group.assignor,
        // As in the list and the history: of the partitions for which it has committed.
        "lag": lag_of(&seen(&[]), &there),
        "members": group.members.iter().map(member).collect::<Vec<_>>(),
        "offsets": seen(&group.members),
        "history": history,
    }))
}
