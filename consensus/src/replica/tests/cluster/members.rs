//! Membership changes: scripted, and continuous under fault injection.

use super::world::{Faults, World};
use crate::{Confirmation, Durability, Membership, MembershipChange, MembershipError, Replica, Role};

/// A voter reassignment in progress. The simulation proposes each step on the current leader, and wipes the removed
/// replicas at the end.
#[derive(Debug)]
pub(super) struct Reassignment {
    /// The nodes that should become the voters.
    pub(super) target: Vec<u64>,
    /// The pending confirmation entry, with the node id and incarnation of the leader that proposed it.
    pub(super) confirmation: Option<(u64, u64, Confirmation)>,
    pub(super) is_done: bool,
}

impl Reassignment {
    pub(super) fn new(target: Vec<u64>) -> Self {
        Reassignment {
            target,
            confirmation: None,
            is_done: false,
        }
    }
}

/// The next change towards `target` as the voters, with no learners.
pub(super) fn next_step(replica: &Replica, target: &[u64]) -> Option<MembershipChange> {
    replica
        .membership()
        .next_change(target, &[], |id| replica.has_caught_up(id))
}

pub(super) fn propose_change(world: &mut World, change: &MembershipChange) {
    let deadline = world.now + 5_000;
    loop {
        assert!(world.now < deadline, "{change:?} was not committed");
        let mut is_proposed = false;
        if let Some(leader) = world.leader() {
            world.on_node(leader, |node| {
                let replica = node.replica().expect("it leads");
                match replica.propose_membership(change) {
                    Ok(()) => is_proposed = true,
                    Err(MembershipError::NotLeader | MembershipError::NotReady) => {}
                    Err(error) => panic!("{change:?}: {error}"),
                }
            });
        }
        world.run_until(world.now + 100);
        if is_proposed {
            return;
        }
    }
}

#[test]
fn group_grows_and_shrinks() {
    let mut world = World::new(1, 3, &[1], Durability::Synced, Faults::NONE);
    world.run_until(300);
    let first = world.nodes[0].replica().expect("the node is running");
    for invalid in [
        MembershipChange::Enter(vec![]),
        MembershipChange::Enter(vec![1, 2]),
        MembershipChange::AddLearner(1),
        MembershipChange::Leave,
    ] {
        let refused = first.propose_membership(&invalid);
        assert!(matches!(refused, Err(MembershipError::Mismatch(_))), "{invalid:?}");
    }
    propose_change(&mut world, &MembershipChange::AddLearner(2));
    world.run_until(world.now + 300);
    assert!(world.nodes[1].high_watermark() > 0, "the learner follows");
    propose_change(&mut world, &MembershipChange::AddLearner(3));
    propose_change(&mut world, &MembershipChange::Enter(vec![1, 2, 3]));
    world.run_until(world.now + 300);
    let mut all = Membership {
        voters: vec![1, 2, 3],
        outgoing: vec![1],
        learners: vec![],
    };
    for node in &mut world.nodes {
        assert_eq!(
            node.replica().expect("the node is running").membership(),
            all,
            "node {}",
            node.id
        );
    }
    // A restarted replica takes the membership from the journal, not from the initial voter list.
    world.restart(3);
    world.run_until(world.now + 2_000);
    assert_eq!(world.nodes[2].replica().expect("the node is running").membership(), all);
    propose_change(&mut world, &MembershipChange::Leave);
    world.run_until(world.now + 300);
    all.outgoing.clear();
    assert_eq!(world.nodes[2].replica().expect("the node is running").membership(), all);
    world.on_node(1, |node| {
        node.replica()
            .expect("the node is running")
            .transfer_leader(2)
            .expect("the replica is in service")
    });
    world.run_until(world.now + 300);
    assert!(matches!(world.nodes[1].role(), Role::Leader(_)));
    // The leader removes itself.
    propose_change(&mut world, &MembershipChange::Enter(vec![1, 3]));
    propose_change(&mut world, &MembershipChange::Leave);
    world.run_until(world.now + 500);
    let rest = Membership {
        voters: vec![1, 3],
        ..Membership::default()
    };
    assert_eq!(
        world.nodes[0].replica().expect("the node is running").membership(),
        rest
    );
    assert_eq!(world.nodes[1].role(), Role::Follower);
    assert!(
        world.nodes[0].high_watermark() > world.nodes[1].high_watermark(),
        "the group commits without node 2"
    );
}
