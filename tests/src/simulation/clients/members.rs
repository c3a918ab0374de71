//! Classic group members, dynamic and static, that join, heartbeat, commit, leave, and reconnect after a broker
//! restart.
//!
//! Invariants: after a successful SyncGroup, the generation survives any restart with its members and assignments,
//! until a client changes the group. Generations never decrease. Offsets of a group with members are kept, and those of
//! an empty group expire.

mod responses;

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use node::Clock;
use tokio::sync::oneshot::error::TryRecvError;
use weir_coordinator::coordinator::Answer;
use weir_coordinator::group::{Client, Response};

use super::super::report::{Broken, broken};
use super::super::world::World;
use super::groups::{TOPIC, group_id, topic};

const DURABLE: &str = "a generation with an acknowledged SyncGroup survives a restart";
const MONOTONIC: &str = "a group's generation never goes back";
const IN_USE: &str = "offsets of a group with members do not expire";
const EXPIRY: &str = "offsets expire when they are due, and not before";

/// Sessions of the first group never expire within a run; those of the second do.
const SESSIONS_MS: [i32; 2] = [1_800_000, 6_000];
const REBALANCES_MS: [i32; 2] = [1_800_000, 3_000];
const GROUPS: usize = SESSIONS_MS.len();
/// Members per group. The last member is static.
const MEMBERS: usize = 3;
/// A group that commits offsets but never has members.
const UNUSED_GROUP: &str = "expiring";
/// The retention time sent in offset commits.
pub(crate) const RETENTION_MS: i64 = 5_000;
/// The last OffsetCommit version with a retention time field.
const COMMIT_VERSION: i16 = 4;
const JOIN_VERSION: i16 = 5;

#[derive(Debug, Default)]
pub(crate) struct Members {
    groups: [GroupState; GROUPS],
    unused: ExpiringOffset,
    unused_commits: Vec<(i64, i64, Answer)>,
}

/// The expected state of one group.
#[derive(Debug, Default)]
struct GroupState {
    members: [Member; MEMBERS],
    /// The highest generation with a successful SyncGroup.
    generation: i32,
    /// Assignments by member id. Cleared when a client joins or leaves.
    stable_assignments: BTreeMap<String, Bytes>,
    /// The generation and member ids from the leader's JoinGroup response, with the leader first.
    leader: Option<(i32, Vec<String>)>,
    /// The highest offset committed by a member since the group became stable.
    min_offset: i64,
    next_offset: i64,
    commits: Vec<(i64, Answer)>,
    fetches: Vec<(i64, Answer)>,
}

#[derive(Debug, Default)]
struct Member {
    id: String,
    generation: i32,
    phase: MemberPhase,
}

#[derive(Debug, Default)]
enum MemberPhase {
    #[default]
    Unjoined,
    Joining(Answer),
    Joined,
    Syncing(Answer),
    Stable,
    Leaving(Answer),
}

/// The committed offset of the group without members.
#[derive(Debug, Default)]
struct ExpiringOffset {
    sent: i64,
    /// The last acknowledged offset, and the earliest time at which it may expire.
    kept: Option<(i64, i64)>,
}

impl Members {
    /// Drops the pending requests when the broker stops. Their outcomes are unknown.
    pub(crate) fn disconnect(&mut self) {
        self.unused_commits.clear();
        for group in &mut self.groups {
            group.commits.clear();
            group.fetches.clear();
            for member in &mut group.members {
                member.phase = match std::mem::take(&mut member.phase) {
                    MemberPhase::Stable => MemberPhase::Stable,
                    MemberPhase::Joined | MemberPhase::Syncing(_) => MemberPhase::Joined,
                    MemberPhase::Unjoined | MemberPhase::Joining(_) | MemberPhase::Leaving(_) => MemberPhase::Unjoined,
                };
            }
        }
    }
}

impl GroupState {
    /// Called when a client joins or leaves, after which the group may rebalance.
    fn mark_unstable(&mut self) {
        self.stable_assignments.clear();
        self.min_offset = 0;
    }

    /// The leaving member may have been the last. A group without members and offsets is deleted, and its generation
    /// restarts.
    fn allow_generation_reset(&mut self) {
        if self.members.iter().filter(|member| !member.id.is_empty()).count() <= 1 {
            self.generation = 0;
        }
    }
}

fn name(which: usize) -> String {
    format!("members-{which}")
}

fn instance(member: usize) -> Option<StrBytes> {
    (member == MEMBERS - 1).then(|| StrBytes::from_static_str("instance"))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

impl World {
    /// Lets random members of one group send their next requests.
    pub(crate) fn act_as_member(&mut self) -> Result<(), Broken> {
        if self.node().is_none_or(|node| node.image().topic(TOPIC).is_none()) {
            return Ok(());
        }
        if self.random.percent(15) {
            return self.use_expiring_group();
        }
        let which = self.random.below(GROUPS as u64) as usize;
        for index in (0..MEMBERS).chain(0..MEMBERS) {
            if self.random.percent(80) && !self.is_stopped() {
                self.record_operation(which, index);
                self.poll_responses()?;
            }
        }
        if let Some(running) = &self.running {
            running.coordinators.tick();
        }
        Ok(())
    }

    fn record_operation(&mut self, which: usize, index: usize) {
        match &self.members.groups[which].members[index].phase {
            MemberPhase::Unjoined => self.join(which, index),
            MemberPhase::Joined => self.sync(which, index),
            MemberPhase::Stable => match self.random.below(60) {
                0 => self.leave(which, index),
                // The member has restarted, or triggers a rebalance.
                1 => {
                    if index == MEMBERS - 1 {
                        self.members.groups[which].members[index].id.clear();
                    }
                    self.join(which, index)
                }
                2..=20 => self.commit_as_member(which, index),
                21..=35 => self.fetch_as_member(which),
                _ => self.heartbeat(which, index),
            },
            MemberPhase::Joining(_) | MemberPhase::Syncing(_) | MemberPhase::Leaving(_) => {}
        }
    }

    fn call_group(
        &mut self,
        group: &str,
        handle: impl FnOnce(
            &mut weir_coordinator::group::Shard,
            weir_coordinator::group::Token,
            weir_coordinator::group::Now,
        ),
    ) -> Option<Answer> {
        let running = self.running.as_ref()?;
        let coordinator = running.coordinators.find(group).ok()?;
        coordinator.call_for(group, handle).ok()
    }

    fn join(&mut self, which: usize, index: usize) {
        let member = &self.members.groups[which].members[index];
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(b"metadata"));
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&name(which)))
            .with_session_timeout_ms(SESSIONS_MS[which])
            .with_rebalance_timeout_ms(REBALANCES_MS[which])
            .with_member_id(text(&member.id))
            .with_group_instance_id(instance(index))
            .with_protocol_type(text("simulated"))
            .with_protocols(vec![protocol]);
        let client = Client {
            id: "client",
            host: "/127.0.0.1",
            api_version: JOIN_VERSION,
        };
        let answer = self.call_group(&name(which), |shard, token, now| {
            shard.join_group(token, client, &request, now);
        });
        if let Some(answer) = answer {
            self.trace(format!(
                "member {index} of {} joins as {:?}",
                name(which),
                request.member_id
            ));
            let group = &mut self.members.groups[which];
            group.mark_unstable();
            group.members[index].phase = MemberPhase::Joining(answer);
        }
    }

    fn sync(&mut self, which: usize, index: usize) {
        let group = &self.members.groups[which];
        let member = &group.members[index];
        let generation = member.generation;
        let led = group
            .leader
            .as_ref()
            .filter(|(led, ids)| *led == generation && ids.first() == Some(&member.id));
        let assign = |id: &String| {
            SyncGroupRequestAssignment::default()
                .with_member_id(text(id))
                .with_assignment(Bytes::from(format!("{generation} {id}")))
        };
        let assignments = led.map(|(_, ids)| ids.iter().map(assign).collect()).unwrap_or_default();
        let request = SyncGroupRequest::default()
            .with_group_id(group_id(&name(which)))
            .with_generation_id(generation)
            .with_member_id(text(&member.id))
            .with_group_instance_id(instance(index))
            .with_assignments(assignments);
        let answer = self.call_group(&name(which), |shard, token, now| shard.sync_group(token, &request, now));
        if let Some(answer) = answer {
            self.members.groups[which].members[index].phase = MemberPhase::Syncing(answer);
        }
    }

    fn leave(&mut self, which: usize, index: usize) {
        let identity = MemberIdentity::default()
            .with_member_id(text(&self.members.groups[which].members[index].id))
            .with_group_instance_id(instance(index));
        let request = LeaveGroupRequest::default()
            .with_group_id(group_id(&name(which)))
            .with_members(vec![identity]);
        let answer = self.call_group(&name(which), |shard, token, now| {
            shard.leave_group(token, 5, &request, now)
        });
        if let Some(answer) = answer {
            self.trace(format!("member {index} of {} leaves", name(which)));
            let group = &mut self.members.groups[which];
            group.mark_unstable();
            group.members[index].phase = MemberPhase::Leaving(answer);
        }
    }

    /// Sends a heartbeat, whose response is immediate.
    fn heartbeat(&mut self, which: usize, index: usize) {
        let member = &self.members.groups[which].members[index];
        let Some(error) = self.heartbeat_result(which, index, &member.id.clone(), member.generation) else {
            return;
        };
        let member = &mut self.members.groups[which].members[index];
        match ResponseError::try_from_code(error) {
            None | Some(ResponseError::CoordinatorLoadInProgress | ResponseError::NotCoordinator) => {}
            Some(ResponseError::RebalanceInProgress) => member.phase = MemberPhase::Unjoined,
            Some(_) => {
                member.id.clear();
                member.phase = MemberPhase::Unjoined;
            }
        }
    }

    fn heartbeat_result(&mut self, which: usize, index: usize, id: &str, generation: i32) -> Option<i16> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&name(which)))
            .with_generation_id(generation)
            .with_member_id(text(id))
            .with_group_instance_id(instance(index));
        let mut answer = self.call_group(&name(which), |shard, token, now| shard.heartbeat(token, &request, now))?;
        match answer.try_recv() {
            Ok(Response::Heartbeat(response)) => Some(response.error_code),
            _ => None,
        }
    }

    fn commit_as_member(&mut self, which: usize, index: usize) {
        let group = &mut self.members.groups[which];
        group.next_offset += 1;
        let offset = group.next_offset;
        let member = &group.members[index];
        let request = commit(&name(which), offset)
            .with_generation_id_or_member_epoch(member.generation)
            .with_member_id(text(&member.id));
        let answer = self.call_group(&name(which), |shard, token, now| {
            shard.offset_commit(token, COMMIT_VERSION, &request, now);
        });
        self.members.groups[which]
            .commits
            .extend(answer.map(|answer| (offset, answer)));
    }

    fn fetch_as_member(&mut self, which: usize) {
        let lower_bound = self.members.groups[which].min_offset;
        let request = fetch(&name(which));
        let answer = self.call_group(&name(which), |shard, token, now| {
            shard.offset_fetch(token, &request, false, now);
        });
        self.members.groups[which]
            .fetches
            .extend(answer.map(|answer| (lower_bound, answer)));
    }

    fn use_expiring_group(&mut self) -> Result<(), Broken> {
        if self.random.percent(50) {
            return self.check_expiring(false);
        }
        self.members.unused.sent += 1;
        let offset = self.members.unused.sent;
        let until = self.clock.wall_ms() + RETENTION_MS;
        let request = commit(UNUSED_GROUP, offset).with_generation_id_or_member_epoch(-1);
        let answer = self.call_group(UNUSED_GROUP, |shard, token, now| {
            shard.offset_commit(token, COMMIT_VERSION, &request, now);
        });
        self.members
            .unused_commits
            .extend(answer.map(|answer| (offset, until, answer)));
        Ok(())
    }

    /// Checks the offset of the group without members. If `is_due`, it must have expired.
    pub(crate) fn check_expiring(&mut self, is_due: bool) -> Result<(), Broken> {
        let request = fetch(UNUSED_GROUP);
        let Some(mut answer) = self.call_group(UNUSED_GROUP, |shard, token, now| {
            shard.offset_fetch(token, &request, false, now);
        }) else {
            return Ok(());
        };
        let Ok(Response::OffsetFetch(response)) = answer.try_recv() else {
            return Ok(());
        };
        if response.error_code != 0 {
            return Ok(());
        }
        let fetched = response.topics[0].partitions[0].committed_offset;
        self.report.checked(EXPIRY);
        if is_due && fetched >= 0 {
            return broken(EXPIRY, format!("{fetched} is visible long after its expiry"));
        }
        let now = self.clock.true_wall_ms();
        if let Some((offset, until)) = self.members.unused.kept {
            if fetched < 0 && now < until || fetched >= 0 && fetched < offset {
                return broken(
                    EXPIRY,
                    format!("{fetched} instead of {offset}, kept until {until}, now {now}"),
                );
            }
            if fetched < 0 {
                self.report.outcome("offsets expired");
                self.members.unused.kept = None;
            }
        }
        Ok(())
    }
}

fn commit(group: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(0)
        .with_committed_offset(offset)
        .with_committed_metadata(None);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic())
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_retention_time_ms(RETENTION_MS)
        .with_topics(vec![topic])
}

fn fetch(group: &str) -> OffsetFetchRequestGroup {
    let topics = OffsetFetchRequestTopics::default()
        .with_name(topic())
        .with_partition_indexes(vec![0]);
    OffsetFetchRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(Some(vec![topics]))
}
