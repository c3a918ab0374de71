//! Describes the cluster to the planner, and reads its plan.

use storage::journal::GroupId;
use weir_balance::{Broker, BrokerState, Cluster, Goal, Partition, Plan, Topic};

use super::Facts;
use super::brokers::Brokers;
use super::disks::Disks;
use super::moves::{Move, Replicas, is_moving};
use crate::image::Image;

/// The planner's output, mapped back to partition ids.
#[derive(Debug)]
pub(super) struct ResolvedPlan {
    pub(super) plan: Plan,
    pub(super) steps: Vec<PlannedMove>,
    /// The partitions that keep a replica on a leaving broker.
    pub(super) stuck: Vec<GroupId>,
    /// Brokers that are down or unresponsive but not yet dead. If there are any, the plan only empties leaving brokers.
    pub(super) awaited: Vec<i32>,
}

#[derive(Debug)]
pub(super) struct PlannedMove {
    pub(super) group: GroupId,
    /// The partition epoch at which it was planned.
    pub(super) epoch: i32,
    pub(super) change: Move,
}

pub(super) fn plan(image: &Image, facts: &Facts<'_>, brokers: &Brokers, disks: &Disks, goal: Goal) -> ResolvedPlan {
    let absent = brokers.down.iter().filter(|id| !brokers.is_dead(**id));
    let awaited: Vec<i32> = absent.chain(&disks.unreported).copied().collect();
    let goal = if awaited.is_empty() { goal } else { Goal::Evacuate };
    let topics: Vec<_> = image.topics().collect();
    let cluster = planner_input(image, facts, brokers, disks);
    let plan = weir_balance::plan(&cluster, goal);
    let group_of = |topic: usize, partition: usize| GroupId::new(topics[topic].id, partition as i32);
    let replicas = |nodes: &[i32], has_tie_breaker: bool| Replicas {
        nodes: nodes.to_vec(),
        tie_breaker: nodes.last().copied().filter(|_| has_tie_breaker),
    };
    let planned = |it: &weir_balance::Move| {
        let before = &cluster.topics[it.topic].partitions[it.partition];
        PlannedMove {
            group: group_of(it.topic, it.partition),
            epoch: topics[it.topic].partitions[it.partition].partition_epoch,
            change: Move {
                from: replicas(&before.replicas, before.has_tie_breaker),
                to: replicas(&it.replicas, before.has_tie_breaker),
                bytes: before.bytes,
            },
        }
    };
    let mut steps: Vec<_> = plan.moves.iter().map(planned).collect();
    if cfg!(debug_assertions) {
        steps.iter().for_each(|step| assert_move_allowed(image, facts, step));
    }
    // Lost replicas are restored first.
    steps.sort_by_key(|step| !brokers.any_down(&step.change.from.nodes));
    let stuck = plan.stuck.iter().map(|(topic, index)| group_of(*topic, *index));
    ResolvedPlan {
        stuck: stuck.collect(),
        plan,
        steps,
        awaited,
    }
}

fn assert_move_allowed(image: &Image, facts: &Facts<'_>, PlannedMove { group, change, .. }: &PlannedMove) {
    let (from, to) = (&change.from.nodes, &change.to.nodes);
    assert_eq!(from.len(), to.len(), "{group} would change its replication factor");
    let is_changing = image
        .partition(*group)
        .is_some_and(|it| it.is_changing() && !it.is_only_rebuilding());
    assert!(
        !is_changing || is_moving(image, *group),
        "{group} would move while an operator is reassigning it"
    );
    let removed = image
        .replica_hosts()
        .filter(|it| from.contains(&it.id) && !to.contains(&it.id));
    for id in removed.filter(|it| it.fenced).map(|it| it.id) {
        assert!(
            image.is_cordoned(id) || facts.liveness.down_for_ms(id, facts.now_ms) >= facts.settings.dead_broker_ms,
            "{group} would leave fenced broker {id} within its grace period"
        );
    }
}

/// Builds the planner's input. A partition that is being reassigned is described by its target replicas.
fn planner_input(image: &Image, facts: &Facts<'_>, brokers: &Brokers, disks: &Disks) -> Cluster {
    let broker = |(&id, &state): (&i32, &BrokerState)| Broker {
        id,
        rack: image.broker(id).and_then(|it| it.rack.clone()),
        state: match state {
            BrokerState::Active if !disks.available.contains_key(&id) => BrokerState::Unavailable,
            state => state,
        },
        room: disks.available.get(&id).copied().unwrap_or(0),
    };
    let partition = |(group, current): (GroupId, &crate::image::Partition)| {
        let replicas = Replicas::of(image, group).expect("the partition is in this image");
        // A move to a broker that has died or was cordoned needs a new target.
        let is_unwanted = |id: &i32| {
            brokers.is_dead(*id)
                || (current.adding_replicas.contains(id) && brokers.has_state(*id, BrokerState::Leaving))
        };
        let needs_retarget = || replicas.nodes.iter().any(is_unwanted) && is_moving(image, group);
        let is_rebuild_stuck = current.is_only_rebuilding() && brokers.is_dead(current.adding_replicas[0]);
        let is_busy = current.is_changing() && !needs_retarget() && !is_rebuild_stuck;
        // Only a leader can change the members.
        let is_offline = brokers.any_down(&current.replicas) && (facts.leader_of)(group).is_none();
        Partition {
            has_tie_breaker: replicas.tie_breaker.is_some(),
            replicas: replicas.nodes,
            bytes: disks.size(group),
            pinned: is_busy || is_offline,
        }
    };
    let topics = image.topics().map(|topic| Topic {
        partitions: topic.groups().map(partition).collect(),
    });
    Cluster {
        brokers: brokers.states.iter().map(broker).collect(),
        topics: topics.collect(),
        byte_tolerance: facts.settings.byte_tolerance,
    }
}
