//! Scripted fault scenarios that random faults would need hundreds of seeds to hit. The seed still decides all timing.

use std::sync::Arc;

use node::metadata::Decision;
use node::metadata::image::{Partition as Assignment, ResourceType};
use node::metadata::record::{ConfigRecord, Record};
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use node::peers::Frame;
use node::{METADATA_LEASE_MS, Partition};

use super::admin::EXPIRING;
use super::world::{Event, World};
use crate::simulation::Broken;

const NO_STALE_CONF_CHANGE: &str = "a leader never changes membership on metadata older than its election";
const NO_STALE_RETENTION: &str = "retention never deletes records written after it was disabled";
const NO_STALE_COMPACTION: &str = "no replica compacts records that were written after compaction was suspended";
const STALE_LEADER: &str = "a node with stale metadata transfers its leaderships";
const SCENARIO_COMPLETES: &str = "a scenario completes without other faults";
/// Long enough for the other nodes to elect a leader and make progress.
const OUTAGE_MS: u64 = 4_000;
const STEP_TIMEOUT_MS: u64 = 20_000;
/// The scenarios reassign partition 0 of this topic.
const MOVED_TOPIC: &str = "a";

/// A scripted fault sequence for four nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// A node learns of a reassignment but misses its cancellation, and then becomes the partition's leader.
    CancelledMove,
    /// Only the leader learns that a reassignment has completed.
    MissedMoveEnd,
    /// The controller is isolated while it allocates producer ids, and then rejoins.
    IsolatedController,
    /// The group coordinator is paused while another node takes over.
    PausedCoordinator,
    /// With slow disks, the power is cut right after a vote is sent.
    PowerCutAfterVote,
    /// A leader is cut off from only the controller, while its topic's retention limit is removed.
    StaleLeader,
    /// Like `StaleLeader`, for a compacted topic whose `min.compaction.lag.ms` is raised.
    StaleCleaner,
    /// With no producers running, a follower is isolated, a leader is isolated, a leader is killed, and random faults
    /// follow.
    IdleGroups,
}

impl Scenario {
    /// All scenarios, in seed order.
    pub const ALL: [Scenario; 8] = [
        Scenario::CancelledMove,
        Scenario::MissedMoveEnd,
        Scenario::IsolatedController,
        Scenario::PausedCoordinator,
        Scenario::PowerCutAfterVote,
        Scenario::StaleLeader,
        Scenario::StaleCleaner,
        Scenario::IdleGroups,
    ];
}

/// A change of a topic's settings that one node has missed.
struct MissedConfig {
    stale: i32,
    /// The replicas of the topic's partition 0, with their node ids.
    replicas: Vec<(i32, Arc<Partition>)>,
    /// The highest log end offset among the replicas when the change was applied.
    end: i64,
}

impl World {
    pub(super) fn run_scenario(&mut self, scenario: Scenario) -> Result<(), Broken> {
        self.step_until("the cluster is bootstrapped", |world| {
            world.all_know_the_voters() && world.groups.acknowledged > 0 && world.producers[0].acknowledged > 0
        })?;
        match scenario {
            Scenario::CancelledMove => self.cancel_a_move(),
            Scenario::MissedMoveEnd => self.hide_move_completion(),
            Scenario::IsolatedController => self.cut_off_the_controller(),
            Scenario::PausedCoordinator => self.pause_the_coordinator(),
            Scenario::PowerCutAfterVote => self.cut_power_at_a_vote(),
            Scenario::StaleLeader => self.hide_retention_change(),
            Scenario::StaleCleaner => self.hide_compaction_change(),
            Scenario::IdleGroups => self.fault_idle_groups(),
        }
    }

    fn cancel_a_move(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.await_leader(MOVED_TOPIC)?;
        let controller = self.await_controller()?;
        let stale = (1..=3).find(|id| ![leader, controller].contains(id));
        let stale = stale.expect("one node is neither leader nor controller");
        // The new replica never catches up.
        self.blocked_groups.insert((4, partition.id));
        self.move_to(&[1, 2, 3, 4])?;
        self.step_until("the node sees the reassignment", |world| {
            world.assignment(stale).is_some_and(|it| it.is_changing())
        })?;
        let metadata = self
            .member(stale)
            .node
            .as_ref()
            .expect("the broker is running")
            .metadata_partition();
        self.blocked_groups.insert((stale, metadata.id));
        self.move_to(&[1, 2, 3])?;
        self.step_until("the reassignment is cancelled", |world| {
            world.assignment(leader).is_some_and(|it| !it.is_changing())
        })?;
        self.run_until(self.now + 200)?;
        let hand_over = [Frame::TransferLeadership(partition.id, stale)];
        self.with_node(leader, |node| node.receive_all(stale, hand_over.into_iter()))?;
        self.run_until(self.now + 1_500)?;
        let (id, partition) = self.await_leader(MOVED_TOPIC)?;
        let members = partition.members();
        match members.voters.len() + members.learners.len() {
            3 => Ok(()),
            _ => Err(Broken::new(
                NO_STALE_CONF_CHANGE,
                format!("{partition} of node {id} has {members:?}"),
            )),
        }
    }

    fn hide_move_completion(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.await_leader(MOVED_TOPIC)?;
        self.move_to(&[leader, leader % 3 + 1, 4])?;
        self.step_until("the voters are being replaced", |_| {
            !partition.members().outgoing.is_empty()
        })?;
        self.step_until("the voters are replaced", |_| partition.members().outgoing.is_empty())?;
        let others = (1..=self.options.nodes).filter(|id| *id != leader);
        self.blocked_groups.extend(others.map(|id| (id, partition.id)));
        self.run_until(self.now + 1_000)
    }

    fn cut_off_the_controller(&mut self) -> Result<(), Broken> {
        let id = self.await_controller()?;
        for other in (1..=self.options.nodes).filter(|other| *other != id) {
            for pair in [(id, other), (other, id)] {
                self.link(pair).drops_all = true;
            }
        }
        self.run_until(self.now + OUTAGE_MS)?;
        self.heal_network();
        self.run_until(self.now + 1_000)
    }

    fn pause_the_coordinator(&mut self) -> Result<(), Broken> {
        let (id, _) = self.await_leader(CONSUMER_OFFSETS_TOPIC)?;
        let until = self.now + OUTAGE_MS;
        self.member_mut(id).paused_until = until;
        self.at(until, Event::Resume(id));
        self.run_until(until + 100)
    }

    fn cut_power_at_a_vote(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.await_leader(MOVED_TOPIC)?;
        self.run_until(self.now + 500)?;
        self.members.iter_mut().for_each(|member| member.sync_ms = 100);
        let votes = self.raft_checker.vote_counter();
        self.lose_power(leader);
        self.step_until("a node votes", |world| world.raft_checker.vote_counter() > votes)?;
        (1..=self.options.nodes).for_each(|id| self.lose_power(id));
        Ok(())
    }

    fn hide_retention_change(&mut self) -> Result<(), Broken> {
        let MissedConfig { stale, replicas, end } = self.hide_config_change(EXPIRING, "retention.bytes", None)?;
        for (id, replica) in &replicas {
            let start = replica.reader().start_offset();
            if start > end {
                let detail = format!("node {id} starts at {start}, but retention was disabled at {end}");
                return Err(Broken::new(NO_STALE_RETENTION, detail));
            }
            if *id == stale && replica.leader_epoch().is_some() {
                return Err(Broken::new(STALE_LEADER, format!("node {id} still leads {replica}")));
            }
        }
        Ok(())
    }

    fn hide_compaction_change(&mut self) -> Result<(), Broken> {
        let missed = self.hide_config_change(CONSUMER_OFFSETS_TOPIC, "min.compaction.lag.ms", Some("3600000"))?;
        for (id, replica) in &missed.replicas {
            let (cleaned, end) = (replica.reader().first_uncleaned(), missed.end);
            if cleaned > end {
                let detail = format!("node {id} has compacted up to {cleaned}, but compaction was suspended at {end}");
                return Err(Broken::new(NO_STALE_COMPACTION, detail));
            }
        }
        Ok(())
    }

    /// Cuts a topic's leader off from the controller, changes a setting of the topic, and waits until the leader's lease has expired.
    fn hide_config_change(&mut self, topic: &str, name: &str, value: Option<&str>) -> Result<MissedConfig, Broken> {
        let controller = self.await_controller()?;
        let stale = if controller == 1 { 2 } else { 1 };
        let (leader, partition) = self.await_leader(topic)?;
        let hand_over = [Frame::TransferLeadership(partition.id, stale)];
        self.with_node(leader, |node| node.receive_all(stale, hand_over.into_iter()))?;
        self.run_until(self.now + 300)?;
        for pair in [(controller, stale), (stale, controller)] {
            self.link(pair).drops_all = true;
        }
        // Sometimes within the lease, and sometimes after it.
        let delay = self.random.between(0, METADATA_LEASE_MS + 1_000);
        self.run_until(self.now + delay)?;

        let node = self.member(controller).node.clone().expect("the broker is running");
        let record = Record::Config(ConfigRecord {
            resource_type: ResourceType::Topic.code(),
            resource_name: topic.to_owned(),
            name: name.to_owned(),
            value: value.map(str::to_owned),
        });
        _ = node.propose(|_| Decision {
            records: vec![record],
            response: (),
        });
        self.send_all();
        self.step_until("the setting is changed", |_| {
            let image = node.image();
            image.overrides(ResourceType::Topic, topic).get(name).map(|it| &**it) == value
        })?;
        let nodes = self
            .members
            .iter()
            .filter_map(|member| Some((member.id, member.node.as_ref()?)));
        let replicas = nodes.filter_map(|(id, node)| Some((id, node.topics().partition(topic, 0)?)));
        let replicas: Vec<_> = replicas.collect();
        let ends = replicas.iter().map(|(_, replica)| replica.reader().end_offset());
        let end = ends.max().expect("the topic has replicas");

        self.run_until(self.now + METADATA_LEASE_MS + 2_500)?;
        Ok(MissedConfig { stale, replicas, end })
    }

    fn move_to(&mut self, target: &[i32]) -> Result<(), Broken> {
        self.await_controller()?;
        self.reassign_to(MOVED_TOPIC, 0, target);
        Ok(())
    }

    /// The assignment of the moved partition, according to node `id`'s metadata.
    fn assignment(&self, id: i32) -> Option<Assignment> {
        let image = self.member(id).node.as_ref()?.image();
        image.topic(MOVED_TOPIC)?.partition(0).cloned()
    }

    fn await_controller(&mut self) -> Result<i32, Broken> {
        self.step_until("there is a controller", |world| world.controller().is_some())?;
        Ok(self.controller().expect("just seen").meta().node_id)
    }

    pub(super) fn await_leader(&mut self, topic: &str) -> Result<(i32, Arc<Partition>), Broken> {
        self.step_until("there is a leader", |world| world.leaders_of(topic, 0).len() == 1)?;
        Ok(self.leaders_of(topic, 0).remove(0))
    }

    /// Advances one millisecond at a time until the condition holds.
    pub(super) fn step_until(&mut self, what: &str, condition: impl Fn(&World) -> bool) -> Result<(), Broken> {
        let deadline = self.now + STEP_TIMEOUT_MS;
        for until in self.now + 1..deadline {
            if condition(self) {
                self.trace(|| what.to_owned());
                return Ok(());
            }
            self.run_until(until)?;
        }
        Err(Broken::new(
            SCENARIO_COMPLETES,
            format!("timed out waiting until {what}"),
        ))
    }
}
