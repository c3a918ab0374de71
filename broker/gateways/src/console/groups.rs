//! The group list, sorted by descending lag, and one group's members and offsets.

use std::cmp::Reverse;

use client::admin::{GroupMember, OffsetSpec};
use serde_json::{Value, json};
use weir_health::{GroupProgress, lag_of};
use weir_network::authorization::{Operation, ResourceType};

use super::error::ConsoleError;
use super::history::LagSample;
use super::lag::{self, GroupLag};
use super::params::Params;
use super::request::ConsoleRequest;
use super::snapshot::offsets;

/// Approximate number of points in each lag chart of the list.
const SPARKLINE_POINTS: usize = 40;
/// Maximum topic names listed per group.
const MAX_LISTED_TOPICS: usize = 3;

/// Lists groups. With the `topic` parameter, lists only groups that consume that topic, with their lag on it.
pub(super) async fn list(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let lags = lag::get(&request.console, &request.client).await?;
    let (is_wanted, only) = (params.filter(), params.text("topic"));
    let includes = |topic: &str| only.is_none_or(|only| only == topic) && request.can_see_topic(topic);
    let is_visible = |it: &&GroupLag| request.is_allowed(Operation::Describe, ResourceType::Group, &it.group.name);
    let visible = lags.iter().filter(|it| is_wanted(&it.group.name)).filter(is_visible);
    let summed = visible.filter_map(|it| {
        let topics: Vec<_> = it.topics.iter().filter(|(topic, _)| includes(topic)).collect();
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
    params.paginate(&groups, |(group, topics, lag)| {
        let history = request.console.history.lock().group_lag(&group.name, includes);
        json!({
            "name": group.name,
            "state": group.state,
            "kind": group.kind.as_deref().map(str::to_lowercase),
            "topics": topics.iter().take(MAX_LISTED_TOPICS).map(|(topic, _)| topic).collect::<Vec<_>>(),
            "topic_count": topics.len(),
            "lag": lag,
            "history": downsample(&history),
        })
    })
}

/// Keeps every n-th point, always including the newest.
fn downsample(points: &[LagSample]) -> Vec<LagSample> {
    let step = points.len().div_ceil(SPARKLINE_POINTS).max(1);
    points.iter().rev().step_by(step).rev().copied().collect()
}

pub(super) async fn get(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let (name, console, client) = (params.required_name()?, &request.console, &request.client);
    request.authorize(Operation::Describe, ResourceType::Group, name)?;
    // A coordinator lookup would create the offsets topic, and the console must not create anything.
    let is_listed = lag::get(console, client).await?.iter().any(|it| it.group.name == name);
    if !is_listed {
        return Err(ConsoleError::not_found(format!("group '{name}' does not exist")));
    }
    let mut group = client.group(name).await?;
    let is_visible = |it: &GroupMember| it.partitions.iter().all(|(topic, _)| request.can_see_topic(topic));
    group.members.retain(is_visible);
    let progress = GroupProgress::fetch(client, name, group.kind).await?;
    let assigned = group.members.iter().flat_map(|it| &it.partitions);
    let existing = lag::existing_partitions(console, progress.partitions().chain(assigned));
    let ends = offsets(client, existing.iter().cloned(), OffsetSpec::Latest).await?;
    let visible = |members: &[GroupMember]| {
        let mut offsets = progress.offsets(members, &ends);
        offsets.retain(|it| request.can_see_topic(&it.topic));
        offsets
    };
    let member = |it: &GroupMember| {
        let partitions = it.partitions.len();
        json!({ "id": it.id, "instance": it.instance, "client_id": it.client_id, "host": it.host, "partitions": partitions })
    };
    let history = console
        .history
        .lock()
        .group_lag(name, |topic| request.can_see_topic(topic));
    Ok(json!({
        "state": group.state,
        "kind": group.kind,
        "assignor": group.assignor,
        // Counts only partitions with a committed offset, as the list and the history do.
        "lag": lag_of(&visible(&[]), &existing),
        "members": group.members.iter().map(member).collect::<Vec<_>>(),
        "offsets": visible(&group.members),
        "history": history,
    }))
}
