//! Upgrades of classic groups whose members rebalance cooperatively: no partition may get two owners, or none.

use bytes::Bytes;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{GroupId, SyncGroupRequest};
use uuid::Uuid;

use super::rig::{Rig, assignment, describe, heartbeat_owning, join_request};
use crate::group::consumer_protocol::{encode_assignment, read_assignment};
use crate::group::tests::harness::{GROUP, Harness, subscription, text};
use crate::group::*;

const COOPERATIVE: &str = "cooperative-sticky";

/// A static classic member. `owned` are the partitions of `t` that it consumes.
#[derive(Debug, Default)]
struct Classic {
    instance: &'static str,
    id: String,
    generation: i32,
    owned: Vec<i32>,
    /// Lists `range` before the protocol that all members support.
    prefers_range: bool,
}

impl Classic {
    fn new(instance: &'static str, owned: &[i32]) -> Self {
        let owned = owned.to_vec();
        Self {
            instance,
            owned,
            ..Self::default()
        }
    }

    fn send_join(&self, rig: &mut Rig) -> Token {
        let (eager, mut metadata) = (subscription(&["t"]), subscription(&["t"]));
        // Version 1 adds the owned partitions.
        metadata[1] = 1;
        metadata.extend([0, 0, 0, 1, 0, 1, b't']);
        metadata.extend((self.owned.len() as i32).to_be_bytes());
        metadata.extend(self.owned.iter().flat_map(|it| it.to_be_bytes()));
        let protocols = [("range", &eager[..]), (COOPERATIVE, &metadata[..])];
        let protocols = &protocols[usize::from(!self.prefers_range)..];
        rig.harness
            .send_join(9, &Harness::join_request(&self.id, Some(self.instance), protocols))
    }

    fn joined(&mut self, rig: &Rig, token: Token) {
        let response = rig.harness.join_result(token);
        assert_eq!(response.error_code, 0);
        (self.id, self.generation) = (response.member_id.to_string(), response.generation_id);
    }

    /// Returns the error code. On success the member consumes its new assignment.
    fn sync(&mut self, rig: &mut Rig, assignments: Vec<SyncGroupRequestAssignment>) -> i16 {
        let request = SyncGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&self.id))
            .with_generation_id(self.generation)
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text(COOPERATIVE)))
            .with_assignments(assignments);
        let token = rig.harness.token();
        rig.harness.shard.sync_group(token, &request, rig.harness.now);
        rig.harness.run();
        let response = rig.harness.sync_result(token);
        if let Some(assigned) = read_assignment(&response.assignment) {
            self.owned = assigned.partitions.into_iter().flat_map(|(_, it)| it).collect();
        }
        response.error_code
    }
}

fn encoded(partitions: &[i32]) -> Bytes {
    encode_assignment(&[], [(Uuid::nil(), "t", partitions.to_vec())].into_iter())
}

/// Forms a classic group in which the leader has given each member these partitions. The members have not applied them yet.
fn stable_group(members: &mut [Classic], given: &[&[i32]]) -> Rig {
    let mut rig = Rig::new();
    let tokens: Vec<_> = members.iter().map(|member| member.send_join(&mut rig)).collect();
    rig.harness.advance(3_000);
    rig.harness.advance(3_000);
    members
        .iter_mut()
        .zip(tokens)
        .for_each(|(member, token)| member.joined(&rig, token));
    let assignments = members.iter().zip(given).map(|(member, partitions)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(text(&member.id))
            .with_assignment(encoded(partitions))
    });
    let (assignments, owned) = (assignments.collect(), members[0].owned.clone());
    assert_eq!(members[0].sync(&mut rig, assignments), 0);
    members[0].owned = owned;
    assert_eq!(rig.harness.state(), "Stable");
    rig
}

/// Joins a member of the consumer protocol, and rebalances until nothing moves. It must never get a partition that a classic member
/// still consumes, and in the end every partition must have one owner.
fn upgrade_and_settle(rig: &mut Rig, members: &mut [Classic]) {
    let mut response = rig.send(&join_request("new", &["t"]));
    let mut owned = Vec::new();
    for step in 0..6 * members.len() {
        assert_eq!(response.error_code, 0);
        owned = assignment(&response).unwrap_or(owned);
        let is_shared = |member: &Classic| owned.iter().any(|(_, index)| member.owned.contains(index));
        assert!(!members.iter().any(is_shared), "{owned:?} {members:?}");
        let member = &mut members[step % members.len()];
        let token = member.send_join(rig);
        member.joined(rig, token);
        member.sync(rig, Vec::new());
        response = rig.send(&heartbeat_owning("new", response.member_epoch, &owned));
    }
    let mut all: Vec<i32> = members.iter().flat_map(|it| it.owned.clone()).collect();
    all.extend(owned.iter().map(|(_, index)| index));
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2, 3], "{owned:?} {members:?}");
}

/// Each partition is at rest with either member, on its way from one of them, or assigned to both.
#[test]
fn upgrade_gives_every_partition_one_owner() {
    for case in 0..5_i32.pow(4) {
        let with =
            |states: &[i32]| Vec::from_iter((0..4).filter(|&it| states.contains(&(case / 5_i32.pow(it as u32) % 5))));
        let (given, owned) = ([with(&[0, 4]), with(&[1, 4])], [with(&[0, 2, 4]), with(&[1, 3, 4])]);
        let mut members = [Classic::new("a", &owned[0]), Classic::new("b", &owned[1])];
        let mut rig = stable_group(&mut members, &[&given[0], &given[1]]);
        upgrade_and_settle(&mut rig, &mut members);
    }
}

#[test]
fn upgrade_after_a_restarted_rebalance_keeps_the_last_assignments() {
    let mut members = [Classic::new("a", &[]), Classic::new("b", &[]), Classic::new("c", &[])];
    let mut rig = stable_group(&mut members[..2], &[&[0, 1], &[2, 3]]);
    assert_eq!(members[1].sync(&mut rig, Vec::new()), 0);
    // `b` misses the join phase, so its metadata is older than its assignment. Then `c` restarts the rebalance.
    members[0].owned = vec![0, 1];
    let token = members[0].send_join(&mut rig);
    while !rig.harness.has_response(token) {
        rig.harness.heartbeat(&members[1].id, Some("b"), members[1].generation);
        rig.harness.advance(1_000);
    }
    members[0].joined(&rig, token);
    assert_eq!(rig.harness.state(), "CompletingRebalance");
    members[2].send_join(&mut rig);
    let described = rig.harness.shard.describe_groups(&[GroupId(text(GROUP))], 6).remove(0);
    assert!(described.members.iter().all(|it| it.member_assignment.is_empty()));
    upgrade_and_settle(&mut rig, &mut members);
}

#[test]
fn static_replacement_that_upgrades_gets_unassigned_but_not_missing_partitions() {
    let mut rig = stable_group(&mut [Classic::new("a", &[])], &[&[0, 1, 9]]);
    let response = rig.send(&join_request("new", &["t"]).with_instance_id(Some(text("a"))));
    assert_eq!(assignment(&response), Some(rig.partitions(0..4)));

    let mut rig = stable_group(&mut [Classic::new("a", &[])], &[&[0, 1, 2, 3, 9]]);
    let response = rig.send(&join_request("new", &["t"]).with_instance_id(Some(text("a"))));
    assert_eq!(assignment(&response), Some(rig.partitions(0..4)));
    assert_eq!(describe(&rig.harness.shard).group_epoch, 1, "nothing needs to move");
}

#[test]
fn sync_that_arrives_after_the_upgrade_may_name_the_selected_protocol() {
    let mut members = [Classic::new("a", &[]), Classic::new("b", &[])];
    members[1].prefers_range = true;
    let mut rig = stable_group(&mut members, &[&[0, 1], &[2, 3]]);
    rig.send(&join_request("new", &["t"]).with_instance_id(Some(text("a"))));
    assert_eq!(
        (members[1].sync(&mut rig, Vec::new()), &members[1].owned),
        (0, &vec![2, 3])
    );
}
