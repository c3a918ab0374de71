//! Consumers that commit offsets, each commit a larger number than the one before, and ask for what is committed.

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

const NEVER_BACK: &str = "a group's committed offset never goes back";
const GROUPS: usize = 2;
const COMMIT_VERSION: i16 = 8;

/// What one group knows.
#[derive(Debug, Default, Clone, Copy)]
struct Group {
    /// The last offset that was sent.
    sent: i64,
    /// The highest that was acknowledged, or shown.
    least: i64,
}

/// A request that is not answered yet.
struct Asked {
    node: i32,
    life: u64,
    group: usize,
    /// What is committed; or, of a question, the least that has to be answered.
    offset: i64,
    coordinator: Arc<Coordinator>,
    answer: Answer,
    /// What is committed, as soon as the coordinator knows that it is one still.
    doubted: Option<(Response, oneshot::Receiver<()>)>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Groups {
    groups: [Group; GROUPS],
    asked: Vec<Asked>,
    /// Commits that were acknowledged.
    pub(super) acknowledged: u64,
}

impl World {
    /// Commits the next offset of some group, or asks for what is committed, where a coordinator says that it serves. With a node only
    /// that one is asked.
    pub(super) fn ask_for_offsets(&mut self, only: Option<i32>) -> Result<(), Broken> {
        self.hear_groups()?;
        let group = self.random.below(GROUPS as u64) as usize;
        let name = format!("group-{group}");
        let now = self.now;
        let running = self.members.iter().filter(|member| member.paused_until <= now);
        let running = running.filter(|member| only.is_none_or(|id| id == member.id));
        let serving = running.filter_map(|member| {
            let coordinator = member.coordinators.as_ref()?.find(&name).ok()?;
            coordinator
                .is_serving()
                .then_some((member.id, member.life, coordinator))
        });
        let serving: Vec<_> = serving.collect();
        let Some((node, life, coordinator)) = self.random.pick(&serving).cloned() else {
            return Ok(());
        };
        let is_commit = only.is_none() && self.random.percent(60);
        let known = &mut self.groups.groups[group];
        let (offset, answer) = match is_commit {
            true => {
                known.sent += 1;
                let request = commit(&name, known.sent);
                let answer = coordinator.call_for(&name, |shard, token, now| {
                    shard.offset_commit(token, COMMIT_VERSION, &request, now);
                });
                (known.sent, answer)
            }
            false => {
                let request = question(&name);
                let answer = coordinator.call(|shard, token, now| shard.offset_fetch(token, &request, false, now));
                (known.least, answer)
            }
        };
        if let Ok(answer) = answer {
            self.say(|| match is_commit {
                true => format!("{name} commits {offset} at node {node}"),
                false => format!("{name} asks node {node}, and has seen {offset}"),
            });
            self.groups.asked.push(Asked {
                node,
                life,
                group,
                offset,
                coordinator,
                answer,
                doubted: None,
            });
        }
        self.hear_groups()
    }

    fn hear_groups(&mut self) -> Result<(), Broken> {
        for mut asked in std::mem::take(&mut self.groups.asked) {
            let member = self.member(asked.node);
            if member.life != asked.life || !member.is_up() {
                continue;
            }
            if member.paused_until > self.now {
                self.groups.asked.push(asked);
                continue;
            }
            if asked.doubted.is_none() {
                match asked.answer.try_recv() {
                    Ok(response @ Response::OffsetFetch(_)) => {
                        asked.doubted = Some((response, asked.coordinator.confirm()));
                    }
                    Ok(response) => self.hear_offset(&asked, &response)?,
                    Err(TryRecvError::Empty) => {
                        self.groups.asked.push(asked);
                        continue;
                    }
                    Err(TryRecvError::Closed) => {}
                }
            }
            if let Some((response, mut confirmed)) = asked.doubted.take() {
                match confirmed.try_recv() {
                    Ok(()) => self.hear_offset(&asked, &response)?,
                    Err(TryRecvError::Empty) => {
                        asked.doubted = Some((response, confirmed));
                        self.groups.asked.push(asked);
                    }
                    Err(TryRecvError::Closed) => self.report.outcome("coordinators that were none any more"),
                }
            }
        }
        Ok(())
    }

    fn hear_offset(&mut self, asked: &Asked, response: &Response) -> Result<(), Broken> {
        let Asked {
            group, offset, node, ..
        } = *asked;
        match response {
            Response::OffsetCommit(response) if response.topics[0].partitions[0].error_code == 0 => {
                self.report.outcome("offsets committed");
                self.groups.acknowledged += 1;
                let known = &mut self.groups.groups[group];
                known.least = known.least.max(offset);
            }
            Response::OffsetFetch(response) if response.error_code == 0 => {
                self.report.outcome("offsets asked for");
                let shown = response.topics[0].partitions[0].committed_offset.max(0);
                let known = &mut self.groups.groups[group];
                if shown < offset || shown > known.sent {
                    let sent = known.sent;
                    return Err(Broken::new(
                        NEVER_BACK,
                        format!(
                            "group-{group}: node {node} answers {shown} after {offset}, and {sent} was the last sent"
                        ),
                    ));
                }
                known.least = known.least.max(shown);
            }
            _ => self.report.outcome("groups' requests refused"),
        }
        Ok(())
    }
}

pub(super) fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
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

pub(super) fn question(group: &str) -> OffsetFetchRequestGroup {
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
