//! Faults that follow a plan, where chance needs hundreds of seeds to bring them together. The seed still decides all timing.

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

const BRIEFED: &str = "a leader changes no members by metadata that is older than its election";
const RETAINED: &str = "no replica deletes records by a retention that was lifted before they were written";
const UNCOMPACTED: &str = "no replica compacts records that were written after compaction was suspended";
const STALE_LEADER: &str = "a node with stale metadata transfers its leaderships";
const PLAYS: &str = "without other faults a plot can be played";
/// Long enough for the others to elect a leader, and to go on.
const AWAY_MS: u64 = 4_000;
/// So long one step may take.
const STEP_MS: u64 = 20_000;
/// Whose first partition is moved.
const MOVED: &str = "a";

/// One plan, for four nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plot {
    /// A node hears that a partition moves, and not that this is cancelled. Then it leads that partition.
    CancelledMove,
    /// Only the leader learns that a move is over.
    UnheardMove,
    /// The controller is cut off while it gives out producer ids, and comes back.
    LonelyController,
    /// The groups' coordinator sleeps while another takes its place.
    SleepingCoordinator,
    /// The power is cut as soon as a vote is told, where disks are slow.
    VoteInTheDark,
    /// A leader is cut off from the controller alone, and its topic's retention is lifted meanwhile.
    StaleLeader,
    /// The same for a compacted topic whose `min.compaction.lag.ms` is raised.
    StaleCleaner,
    /// Nobody writes. Then a follower is cut off, a leader is cut off, a leader is killed, and random faults follow.
    IdleGroups,
}

impl Plot {
    /// In the order of their numbers.
    pub const ALL: [Plot; 8] = [
        Plot::CancelledMove,
        Plot::UnheardMove,
        Plot::LonelyController,
        Plot::SleepingCoordinator,
        Plot::VoteInTheDark,
        Plot::StaleLeader,
        Plot::StaleCleaner,
        Plot::IdleGroups,
    ];
}

/// A change of a topic's settings that one node has missed.
struct Unheard {
    stale: i32,
    /// Of the topic's first partition, by node.
    replicas: Vec<(i32, Arc<Partition>)>,
    /// The end of the longest of their logs when the change was applied.
    end: i64,
}

impl World {
    pub(super) fn play(&mut self, plot: Plot) -> Result<(), Broken> {
        self.step_until("the cluster is founded", |world| {
            world.all_know_the_voters() && world.groups.acknowledged > 0 && world.producers[0].acknowledged > 0
        })?;
        match plot {
            Plot::CancelledMove => self.cancel_a_move(),
            Plot::UnheardMove => self.end_a_move_unheard(),
            Plot::LonelyController => self.cut_off_the_controller(),
            Plot::SleepingCoordinator => self.pause_the_coordinator(),
            Plot::VoteInTheDark => self.cut_power_at_a_vote(),
            Plot::StaleLeader => self.lift_retention_unheard(),
            Plot::StaleCleaner => self.suspend_compaction_unheard(),
            Plot::IdleGroups => self.disturb_idle_groups(),
        }
    }

    fn cancel_a_move(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.await_leader(MOVED)?;
        let controller = self.await_controller()?;
        let stale = (1..=3).find(|id| ![leader, controller].contains(id));
        let stale = stale.expect("one of three is neither");
        // The new replica never catches up.
        self.unheard.insert((4, partition.id));
        self.move_to(&[1, 2, 3, 4])?;
        self.step_until("the move is heard of", |world| {
            world.assignment(stale).is_some_and(|it| it.is_changing())
        })?;
        let metadata = self.member(stale).node.as_ref().expect("it runs").metadata_partition();
        self.unheard.insert((stale, metadata.id));
        self.move_to(&[1, 2, 3])?;
        self.step_until("the move is cancelled", |world| {
            world.assignment(leader).is_some_and(|it| !it.is_changing())
        })?;
        self.run_until(self.now + 200)?;
        let hand_over = [Frame::HandOver(partition.id, stale)];
        self.with_node(leader, |node| node.receive_all(stale, hand_over.into_iter()))?;
        self.run_until(self.now + 1_500)?;
        let (id, partition) = self.await_leader(MOVED)?;
        let members = partition.members();
        match members.voters.len() + members.learners.len() {
            3 => Ok(()),
            _ => Err(Broken::new(
                BRIEFED,
                format!("{partition} of node {id} has {members:?}"),
            )),
        }
    }

    fn end_a_move_unheard(&mut self) -> Result<(), Broken> {
        let (leader, partition) = self.await_leader(MOVED)?;
        self.move_to(&[leader, leader % 3 + 1, 4])?;
        self.step_until("the voters are being replaced", |_| {
            !partition.members().outgoing.is_empty()
        })?;
        self.step_until("they are replaced", |_| partition.members().outgoing.is_empty())?;
        let others = (1..=self.options.nodes).filter(|id| *id != leader);
        self.unheard.extend(others.map(|id| (id, partition.id)));
        self.run_until(self.now + 1_000)
    }

    fn cut_off_the_controller(&mut self) -> Result<(), Broken> {
        let id = self.await_controller()?;
        for other in (1..=self.options.nodes).filter(|other| *other != id) {
            for pair in [(id, other), (other, id)] {
                self.link(pair).is_silent = true;
            }
        }
        self.run_until(self.now + AWAY_MS)?;
        self.heal_network();
        self.run_until(self.now + 1_000)
    }

    fn pause_the_coordinator(&mut self) -> Result<(), Broken> {
        let (id, _) = self.await_leader(CONSUMER_OFFSETS_TOPIC)?;
        let until = self.now + AWAY_MS;
        self.member_mut(id).paused_until = until;
        self.at(until, Event::Awake(id));
        self.run_until(until + 100)
    }

    fn cut_power_at_a_vote(&mut self) -> Result<(), Broken> {
        let (leader, _) = self.await_leader(MOVED)?;
        self.run_until(self.now + 500)?;
        self.members.iter_mut().for_each(|member| member.sync_ms = 100);
        let votes = self.promises.votes_told();
        self.lose_power(leader);
        self.step_until("somebody votes", |world| world.promises.votes_told() > votes)?;
        (1..=self.options.nodes).for_each(|id| self.lose_power(id));
        Ok(())
    }

    fn lift_retention_unheard(&mut self) -> Result<(), Broken> {
        let Unheard { stale, replicas, end } = self.configure_unheard(EXPIRING, "retention.bytes", None)?;
        for (id, replica) in &replicas {
            let start = replica.reader().start_offset();
            if start > end {
                let detail = format!("node {id} begins at {start}, but it was lifted at {end}");
                return Err(Broken::new(RETAINED, detail));
            }
            if *id == stale && replica.leader_epoch().is_some() {
                return Err(Broken::new(STALE_LEADER, format!("node {id} still leads {replica}")));
            }
        }
        Ok(())
    }

    fn suspend_compaction_unheard(&mut self) -> Result<(), Broken> {
        let unheard = self.configure_unheard(CONSUMER_OFFSETS_TOPIC, "min.compaction.lag.ms", Some("3600000"))?;
        for (id, replica) in &unheard.replicas {
            let (cleaned, end) = (replica.reader().first_uncleaned(), unheard.end);
            if cleaned > end {
                let detail = format!("node {id} has compacted up to {cleaned}, but compaction was suspended at {end}");
                return Err(Broken::new(UNCOMPACTED, detail));
            }
        }
        Ok(())
    }

    /// Cuts a topic's leader off from the controller, changes a setting of the topic, and waits until the leader's lease has expired.
    fn configure_unheard(&mut self, topic: &str, name: &str, value: Option<&str>) -> Result<Unheard, Broken> {
        let controller = self.await_controller()?;
        let stale = if controller == 1 { 2 } else { 1 };
        let (leader, partition) = self.await_leader(topic)?;
        let hand_over = [Frame::HandOver(partition.id, stale)];
        self.with_node(leader, |node| node.receive_all(stale, hand_over.into_iter()))?;
        self.run_until(self.now + 300)?;
        for pair in [(controller, stale), (stale, controller)] {
            self.link(pair).is_silent = true;
        }
        // Sometimes within the lease, and sometimes after it.
        let delay = self.random.between(0, METADATA_LEASE_MS + 1_000);
        self.run_until(self.now + delay)?;

        let node = self.member(controller).node.clone().expect("it runs");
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
        Ok(Unheard { stale, replicas, end })
    }

    fn move_to(&mut self, target: &[i32]) -> Result<(), Broken> {
        self.await_controller()?;
        self.reassign_to(MOVED, 0, target);
        Ok(())
    }

    /// What a node's metadata says of the partition that is moved.
    fn assignment(&self, id: i32) -> Option<Assignment> {
        let image = self.member(id).node.as_ref()?.image();
        image.topic(MOVED)?.partition(0).cloned()
    }

    fn await_controller(&mut self) -> Result<i32, Broken> {
        self.step_until("there is a controller", |world| world.controller().is_some())?;
        Ok(self.controller().expect("just seen").meta().node_id)
    }

    pub(super) fn await_leader(&mut self, topic: &str) -> Result<(i32, Arc<Partition>), Broken> {
        self.step_until("there is a leader", |world| world.leaders_of(topic, 0).len() == 1)?;
        Ok(self.leaders_of(topic, 0).remove(0))
    }

    /// Stops in the millisecond in which it is so.
    pub(super) fn step_until(&mut self, what: &str, is_so: impl Fn(&World) -> bool) -> Result<(), Broken> {
        let deadline = self.now + STEP_MS;
        for until in self.now + 1..deadline {
            if is_so(self) {
                self.say(|| what.to_owned());
                return Ok(());
            }
            self.run_until(until)?;
        }
        Err(Broken::new(PLAYS, format!("it is never so that {what}")))
    }
}
