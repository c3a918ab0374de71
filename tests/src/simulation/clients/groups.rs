//! Consumers that commit increasing offsets and fetch the committed offsets.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::error::TryRecvError;
use weir_coordinator::coordinator::Answer;
use weir_coordinator::group::Response;

use super::super::report::{Broken, broken};
use super::super::world::World;

const OFFSETS_MONOTONIC: &str = "5 a group's committed offset never goes back";
/// Offsets are committed for this topic, which is never deleted.
pub(super) const TOPIC: &str = "t0";
const GROUPS: u64 = 4;
const PARTITIONS: u64 = 2;
const COMMIT_VERSION: i16 = 8;

type Key = (u64, i32);

#[derive(Debug, Default)]
pub(crate) struct GroupClients {
    offsets: BTreeMap<Key, Offsets>,
    commits: Vec<(Key, i64, Answer)>,
    fetches: Vec<(Key, i64, Answer)>,
}

/// Bounds on one group's committed offset for one partition.
#[derive(Debug, Default, Clone, Copy)]
struct Offsets {
    /// The last offset sent in a commit.
    sent: i64,
    /// The highest offset acknowledged or fetched so far.
    lower_bound: i64,
}

impl GroupClients {
    pub(crate) fn disconnect(&mut self) {
        self.commits.clear();
        self.fetches.clear();
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.commits.is_empty() && self.fetches.is_empty()
    }
}

impl World {
    /// Commits the next offset.
    pub(crate) fn commit_offset(&mut self) -> Result<(), Broken> {
        let key = (self.random.below(GROUPS), self.random.below(PARTITIONS) as i32);
        let Some(running) = &self.running else { return Ok(()) };
        // The broker rejects commits for unknown topics, and drops their existing offsets.
        if running.node.image().topic(TOPIC).is_none() {
            return Ok(());
        }
        let group = format!("group-{}", key.0);
        let Ok(coordinator) = running.coordinators.find(&group) else {
            return Ok(());
        };
        let offsets = self.groups.offsets.entry(key).or_default();
        offsets.sent += 1;
        let offset = offsets.sent;
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(key.1)
            .with_committed_offset(offset)
            .with_committed_metadata(None);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic())
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(&group))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let called = coordinator.call_for(&group, |shard, token, now| {
            shard.offset_commit(token, COMMIT_VERSION, &request, now);
        });
        match called {
            Ok(answer) => self.groups.commits.push((key, offset, answer)),
            Err(error) => self.trace(format!("{group} cannot commit: {error:?}")),
        }
        self.trace(format!("{group} commits {offset} of partition {}", key.1));
        Ok(())
    }

    /// Fetches a random group's committed offset.
    pub(crate) fn fetch_offset(&mut self) -> Result<(), Broken> {
        let key = (self.random.below(GROUPS), self.random.below(PARTITIONS) as i32);
        let require_stable = self.random.percent(30);
        self.fetch_offset_of(key, require_stable)
    }

    /// Fetches the offset of every group and partition that ever had a commit.
    pub(crate) fn fetch_all_offsets(&mut self) -> Result<(), Broken> {
        let keys: Vec<Key> = self.groups.offsets.keys().copied().collect();
        keys.into_iter().try_for_each(|key| self.fetch_offset_of(key, false))
    }

    fn fetch_offset_of(&mut self, key: Key, require_stable: bool) -> Result<(), Broken> {
        let Some(running) = &self.running else { return Ok(()) };
        let group = format!("group-{}", key.0);
        let Ok(coordinator) = running.coordinators.find(&group) else {
            return Ok(());
        };
        let topics = OffsetFetchRequestTopics::default()
            .with_name(topic())
            .with_partition_indexes(vec![key.1]);
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(group_id(&group))
            .with_topics(Some(vec![topics]));
        let called = coordinator.call(|shard, token, now| shard.offset_fetch(token, &request, require_stable, now));
        if let Ok(answer) = called {
            let lower_bound = self.groups.offsets.get(&key).map_or(0, |offsets| offsets.lower_bound);
            self.groups.fetches.push((key, lower_bound, answer));
        }
        Ok(())
    }

    pub(crate) fn poll_offset_requests(&mut self) -> Result<(), Broken> {
        for (key, offset, mut answer) in std::mem::take(&mut self.groups.commits) {
            match answer.try_recv() {
                Ok(Response::OffsetCommit(response)) => {
                    let error = response.topics[0].partitions[0].error_code;
                    self.trace(format!("group-{} gets {error} for commit {offset}", key.0));
                    if error == 0 {
                        self.report.outcome("offset commits acknowledged");
                        let offsets = self.groups.offsets.entry(key).or_default();
                        offsets.lower_bound = offsets.lower_bound.max(offset);
                    } else {
                        self.report.outcome("offset commits refused");
                    }
                }
                Ok(other) => return broken(OFFSETS_MONOTONIC, format!("unexpected commit response {other:?}")),
                Err(TryRecvError::Empty) => self.groups.commits.push((key, offset, answer)),
                Err(TryRecvError::Closed) => self.report.outcome("offset commits in doubt"),
            }
        }
        for (key, lower_bound, mut answer) in std::mem::take(&mut self.groups.fetches) {
            match answer.try_recv() {
                Ok(Response::OffsetFetch(response)) if response.error_code == 0 => {
                    let fetched = response.topics[0].partitions[0].committed_offset;
                    self.check_fetched_offset(key, lower_bound, fetched)?;
                }
                Ok(Response::OffsetFetch(_)) | Err(TryRecvError::Closed) => {}
                Ok(other) => return broken(OFFSETS_MONOTONIC, format!("unexpected fetch response {other:?}")),
                Err(TryRecvError::Empty) => self.groups.fetches.push((key, lower_bound, answer)),
            }
        }
        Ok(())
    }

    fn check_fetched_offset(&mut self, key: Key, lower_bound: i64, fetched: i64) -> Result<(), Broken> {
        self.report.checked(OFFSETS_MONOTONIC);
        let offsets = self.groups.offsets.entry(key).or_default();
        let (group, partition) = key;
        if fetched.max(0) < lower_bound {
            return broken(
                OFFSETS_MONOTONIC,
                format!("group-{group} partition {partition}: {fetched} after {lower_bound}"),
            );
        }
        if fetched > offsets.sent {
            return broken(
                OFFSETS_MONOTONIC,
                format!("group-{group} partition {partition}: {fetched} was never committed"),
            );
        }
        offsets.lower_bound = offsets.lower_bound.max(fetched);
        Ok(())
    }
}

pub(super) fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

pub(super) fn group_id(group: &str) -> GroupId {
    GroupId(StrBytes::from_string(group.to_string()))
}
