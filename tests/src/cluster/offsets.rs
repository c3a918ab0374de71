//! Consumers that commit increasing offsets and fetch the committed offsets.

use std::sync::Arc;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::Response;

use super::world::World;
use crate::simulation::Broken;

const OFFSETS_MONOTONIC: &str = "a group's committed offset never goes back";
const GROUPS: usize = 2;
const COMMIT_VERSION: i16 = 8;

/// Bounds on one group's committed offset.
#[derive(Debug, Default, Clone, Copy)]
struct Group {
    /// The last offset that was sent.
    sent: i64,
    /// The highest offset acknowledged or fetched so far.
    lower_bound: i64,
}

struct PendingRequest {
    node: i32,
    incarnation: u64,
    group: usize,
    /// For a commit, the offset. For a fetch, the lowest valid result.
    offset: i64,
    coordinator: Arc<Coordinator>,
    answer: Answer,
    /// A fetch response that is held until the coordinator confirms its leadership.
    unconfirmed: Option<(Response, oneshot::Receiver<()>)>,
}

#[derive(Default)]
pub(super) struct Groups {
    groups: [Group; GROUPS],
    pending: Vec<PendingRequest>,
    /// Commits that were acknowledged.
    pub(super) acknowledged: u64,
}

impl World {
    /// Commits or fetches a random group's offset at a serving coordinator. If `only` is set, fetches from that node.
    pub(super) fn send_offset_request(&mut self, only: Option<i32>) -> Result<(), Broken> {
        self.poll_offset_requests()?;
        let group = self.random.below(GROUPS as u64) as usize;
        let name = format!("group-{group}");
        let now = self.now;
        let running = self.members.iter().filter(|member| member.paused_until <= now);
        let running = running.filter(|member| only.is_none_or(|id| id == member.id));
        let serving = running.filter_map(|member| {
            let coordinator = member.coordinators.as_ref()?.find(&name).ok()?;
            coordinator
                .is_serving()
                .then_some((member.id, member.incarnation, coordinator))
        });
        let serving: Vec<_> = serving.collect();
        let Some((node, incarnation, coordinator)) = self.random.pick(&serving).cloned() else {
            return Ok(());
        };
        let is_commit = only.is_none() && self.random.percent(60);
        let known = &mut self.groups.groups[group];
        let (offset, answer) = match is_commit {
            true => {
                known.sent += 1;
                let request = commit_request(&name, known.sent);
                let answer = coordinator.call_for(&name, |shard, token, now| {
                    shard.offset_commit(token, COMMIT_VERSION, &request, now);
                });
                (known.sent, answer)
            }
            false => {
                let request = fetch_request(&name);
                let answer = coordinator.call(|shard, token, now| shard.offset_fetch(token, &request, false, now));
                (known.lower_bound, answer)
            }
        };
        if let Ok(answer) = answer {
            self.trace(|| match is_commit {
                true => format!("{name} commits {offset} at node {node}"),
                false => format!("{name} fetches its offset from node {node}, last seen {offset}"),
            });
            self.groups.pending.push(PendingRequest {
                node,
                incarnation,
                group,
                offset,
                coordinator,
                answer,
                unconfirmed: None,
            });
        }
        self.poll_offset_requests()
    }

    fn poll_offset_requests(&mut self) -> Result<(), Broken> {
        for mut pending in std::mem::take(&mut self.groups.pending) {
            let member = self.member(pending.node);
            if member.incarnation != pending.incarnation || !member.is_up() {
                continue;
            }
            if member.paused_until > self.now {
                self.groups.pending.push(pending);
                continue;
            }
            if pending.unconfirmed.is_none() {
                match pending.answer.try_recv() {
                    Ok(response @ Response::OffsetFetch(_)) => {
                        pending.unconfirmed = Some((response, pending.coordinator.confirm()));
                    }
                    Ok(response) => self.check_offset_response(&pending, &response)?,
                    Err(TryRecvError::Empty) => {
                        self.groups.pending.push(pending);
                        continue;
                    }
                    Err(TryRecvError::Closed) => {}
                }
            }
            if let Some((response, mut confirmed)) = pending.unconfirmed.take() {
                match confirmed.try_recv() {
                    Ok(()) => self.check_offset_response(&pending, &response)?,
                    Err(TryRecvError::Empty) => {
                        pending.unconfirmed = Some((response, confirmed));
                        self.groups.pending.push(pending);
                    }
                    Err(TryRecvError::Closed) => self.report.outcome("requests dropped by deposed coordinators"),
                }
            }
        }
        Ok(())
    }

    fn check_offset_response(&mut self, pending: &PendingRequest, response: &Response) -> Result<(), Broken> {
        let PendingRequest {
            group, offset, node, ..
        } = *pending;
        match response {
            Response::OffsetCommit(response) if response.topics[0].partitions[0].error_code == 0 => {
                self.report.outcome("offsets committed");
                self.groups.acknowledged += 1;
                let known = &mut self.groups.groups[group];
                known.lower_bound = known.lower_bound.max(offset);
            }
            Response::OffsetFetch(response) if response.error_code == 0 => {
                self.report.outcome("offsets fetched");
                let fetched = response.topics[0].partitions[0].committed_offset.max(0);
                let known = &mut self.groups.groups[group];
                if fetched < offset || fetched > known.sent {
                    let sent = known.sent;
                    return Err(Broken::new(
                        OFFSETS_MONOTONIC,
                        format!("group-{group}: node {node} returns {fetched} after {offset}; last sent {sent}"),
                    ));
                }
                known.lower_bound = known.lower_bound.max(fetched);
            }
            _ => self.report.outcome("group requests rejected"),
        }
        Ok(())
    }
}

pub(super) fn commit_request(group: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(0)
        .with_committed_offset(offset)
        .with_committed_metadata(None);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic())
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}

pub(super) fn fetch_request(group: &str) -> OffsetFetchRequestGroup {
    let topics = OffsetFetchRequestTopics::default()
        .with_name(topic())
        .with_partition_indexes(vec![0]);
    OffsetFetchRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(Some(vec![topics]))
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str("a"))
}

fn group_id(group: &str) -> GroupId {
    GroupId(StrBytes::from_string(group.to_owned()))
}
