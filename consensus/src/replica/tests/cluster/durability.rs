//! Which follower responses must wait for a sync, and which state must survive a kill.

use raft::eraftpb::{Message, MessageType};
use storage::planted::{Bug, plant};

use super::members::propose_change;
use super::world::{Faults, World};
use crate::{Durability, MembershipChange, PeerMessage, Role};

#[test]
fn followers_with_stalled_disks_respond_to_heartbeats() {
    let mut world = World::new(3, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("three healthy nodes elect a leader");
    let role = world.nodes[leader as usize - 1].role();
    for node in world.nodes.iter_mut().filter(|node| node.id != leader) {
        node.hangs = true;
    }
    world.run_until(world.now + 2_000);
    assert_eq!(world.nodes[leader as usize - 1].role(), role);
    world.nodes.iter_mut().for_each(|node| node.hangs = false);
    let before = world.nodes[leader as usize - 1].high_watermark();
    world.run_until(world.now + 500);
    assert!(world.nodes[leader as usize - 1].high_watermark() > before);
}

fn sends_vote_before_sync() -> bool {
    let mut world = World::new(3, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("three healthy nodes elect a leader");
    let Role::Leader(term) = world.nodes[leader as usize - 1].role() else {
        unreachable!("it leads")
    };
    let (voter, candidate) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let node = &mut world.nodes[voter as usize - 1];
    node.take_outbound();
    let message = Message {
        msg_type: MessageType::MsgRequestVote,
        from: candidate,
        to: voter,
        term: term + 5,
        log_term: term,
        index: 1 << 40,
        // Pose as a leader transfer, because the current leader's lease would block the vote.
        context: b"CampaignTransfer".as_slice().into(),
        ..Message::default()
    };
    let batches = Vec::new();
    let replica = node.replica().expect("the node is running");
    replica
        .step(PeerMessage { message, batches }, 0)
        .expect("the replica is in service");
    let has_voted = |sent: &[PeerMessage]| {
        let mut types = sent.iter().map(|sent| sent.message.msg_type);
        types.any(|sent| sent == MessageType::MsgRequestVoteResponse)
    };
    let is_early = has_voted(&node.take_outbound());
    node.finish_flush();
    node.begin_flush(true);
    node.finish_flush();
    assert!(is_early || has_voted(&node.take_outbound()), "it votes");
    is_early
}

#[test]
fn vote_is_synced_before_it_is_sent() {
    assert!(!sends_vote_before_sync());
    plant(Some(Bug::VoteBeforeSync));
    assert!(sends_vote_before_sync(), "the planted bug was not detected");
}

/// Whether a node killed with two membership changes in its journal knows that the first is committed.
fn recovers_commit_of_first_change() -> bool {
    let mut world = World::new(3, 4, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    propose_change(&mut world, &MembershipChange::AddLearner(4));
    world.stop_producers();
    world.run_until(world.now + 500);
    let leader = world.leader().expect("a healthy group has a leader");
    let killed = leader % 3 + 1;
    world.nodes[killed as usize - 1].hangs = true;
    let voters = (1..=4).filter(|id| *id != killed).collect();
    propose_change(&mut world, &MembershipChange::Enter(voters));
    propose_change(&mut world, &MembershipChange::Leave);
    world.isolate(killed);
    world.nodes[killed as usize - 1].hangs = false;
    world.restart(killed);
    world.run_until(world.now + 2_000);
    let replica = world.nodes[killed as usize - 1].replica().expect("the node is running");
    replica.membership().voters.contains(&4)
}

#[test]
fn restarted_replica_knows_previous_membership_change_is_committed() {
    assert!(recovers_commit_of_first_change());
    plant(Some(Bug::MembershipWithoutCommit));
    assert!(!recovers_commit_of_first_change(), "the planted bug was not detected");
}

/// Returns a leader whose followers stalled `interval_ms` apart, and have long blocked a journal entry.
fn blocked_leader(replicas: u64, interval_ms: u64) -> (World, u64) {
    let voters: Vec<_> = (1..=replicas).collect();
    let mut world = World::new(3, replicas, &voters, Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("healthy nodes elect a leader");
    for follower in voters.into_iter().filter(|&id| id != leader) {
        world.nodes[follower as usize - 1].hangs = true;
        world.run_until(world.now + interval_ms);
    }
    world.on_node(leader, |node| node.replica().unwrap().propose_start(1).unwrap());
    world.run_until(world.now + 1_000);
    world.stop_producers();
    (world, leader)
}

fn await_active_followers(world: &mut World, leader: u64) {
    while !world.nodes[leader as usize - 1]
        .replica()
        .unwrap()
        .followers()
        .iter()
        .all(|it| it.is_responsive)
    {
        world.run_until(world.now + 20);
    }
}

/// Whether a leader with stalled followers votes for a candidate that lacks its uncommitted entries and `missing`
/// committed entries.
fn blocked_leader_votes(sheds_backlog: bool, missing: u64) -> bool {
    let (mut world, leader) = blocked_leader(3, 0);
    await_active_followers(&mut world, leader);
    let node = &mut world.nodes[leader as usize - 1];
    let Role::Leader(term) = node.role() else {
        unreachable!("it leads")
    };
    let replica = node.replica().unwrap();
    if sheds_backlog {
        replica.shed_backlog().unwrap();
    }
    let (_, from) = replica
        .followers()
        .iter()
        .map(|it| (it.matched, it.member))
        .max()
        .unwrap();
    let message = Message {
        msg_type: MessageType::MsgRequestVote,
        from,
        to: leader,
        term: term + 1,
        log_term: term,
        index: replica.committed_index() - missing,
        context: b"CampaignTransfer".as_slice().into(),
        ..Message::default()
    };
    let batches = Vec::new();
    replica.step(PeerMessage { message, batches }, 0).unwrap();
    node.finish_flush();
    node.begin_flush(true);
    node.finish_flush();
    node.take_outbound().iter().any(|sent| sent.vote().is_some())
}

#[test]
fn blocked_leader_votes_only_for_chosen_successor_with_all_committed_entries() {
    assert!(blocked_leader_votes(true, 0));
    assert!(!blocked_leader_votes(true, 1));
    assert!(!blocked_leader_votes(false, 0));
}

#[test]
fn blocked_leader_asks_another_follower_if_the_first_does_not_campaign() {
    // The followers that have all committed entries have logs of equal length, then of different lengths.
    for (replicas, interval_ms) in [(3, 0), (5, 50)] {
        let (mut world, leader) = blocked_leader(replicas, interval_ms);
        let mut next_successor = || {
            world.run_until(world.now + 1_000);
            await_active_followers(&mut world, leader);
            let node = &mut world.nodes[leader as usize - 1];
            node.replica().unwrap().shed_backlog().unwrap();
            let sent = node.take_outbound();
            let request = sent.iter().find(|it| it.message.msg_type == MessageType::MsgTimeoutNow);
            request.expect("the leader asks a follower").message.to
        };
        assert_ne!(next_successor(), next_successor(), "{replicas} replicas");
    }
}
