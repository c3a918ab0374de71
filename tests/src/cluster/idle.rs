//! The scenario without producers, in which faults hit idle Raft groups.

use std::sync::Arc;

use node::Partition;

use super::world::{Event, World};
use crate::simulation::Broken;

const DETECTS_FAULTS: &str = "an idle group detects a fault as fast as a busy one";
const STABLE_LEADER: &str = "an idle leader that reaches a majority stays the leader";
/// The scenario watches partition 0 of this topic.
const TOPIC: &str = "a";
/// Twenty ticks of up to 120 ms, on a clock that may be slow.
const TWO_TIMEOUTS_MS: u64 = 2_600;
/// Less than any election timeout that starts at the last heartbeat.
const FAST_ELECTION_MS: u64 = 550;
/// A follower leaves the ISR 3 s after the leader last considered it active.
const OUT_OF_SYNC_MS: u64 = 5_500;

/// The watched partition while all its replicas are idle.
struct IdlePartition {
    leader: i32,
    followers: Vec<i32>,
    leader_replica: Arc<Partition>,
    epoch: Option<i32>,
}

impl World {
    pub(super) fn fault_idle_groups(&mut self) -> Result<(), Broken> {
        let producers = std::mem::take(&mut self.producers);
        // Disable random delays, which would break the time limits.
        self.is_faulty = false;
        self.isolate_an_idle_follower()?;
        self.isolate_an_idle_leader()?;
        self.kill_an_idle_leader()?;

        self.await_idle()?;
        self.is_faulty = true;
        self.at(self.now, Event::Fault);
        self.run_until(self.now + 3_000)?;
        (0..producers.len()).for_each(|index| self.at(self.now, Event::Produce(index)));
        self.producers = producers;
        self.run_until(self.now + 500)
    }

    fn isolate_an_idle_follower(&mut self) -> Result<(), Broken> {
        let idle = self.await_idle()?;
        self.run_until(self.now + OUT_OF_SYNC_MS)?;
        if self.in_sync_count(&idle) != 3 || idle.leader_replica.full_followers(self.clock_of(idle.leader)).len() != 2 {
            return Err(Broken::new(STABLE_LEADER, "idle followers are not in sync"));
        }
        let link = match self.random.percent(50) {
            true => (idle.leader, idle.followers[0]),
            false => (idle.followers[0], idle.leader),
        };
        self.link(link).drops_all = true;
        self.expect_within(OUT_OF_SYNC_MS, "the follower is out of sync", |world| {
            world.in_sync_count(&idle) == 2
        })?;
        match idle.leader_replica.leader_epoch() == idle.epoch {
            true => Ok(()),
            false => Err(Broken::new(STABLE_LEADER, format!("{link:?} was cut"))),
        }
    }

    fn isolate_an_idle_leader(&mut self) -> Result<(), Broken> {
        let idle = self.await_idle()?;
        for other in (1..=self.options.nodes).filter(|id| *id != idle.leader) {
            self.link((idle.leader, other)).drops_all = true;
            self.link((other, idle.leader)).drops_all = true;
        }
        self.expect_within(TWO_TIMEOUTS_MS, "no replica follows the old leader", |world| {
            let mut replicas = world.watched_replicas().into_iter();
            replicas.all(|(_, it)| it.known_leader().is_none_or(|(leader, _)| leader != idle.leader))
        })
    }

    fn kill_an_idle_leader(&mut self) -> Result<(), Broken> {
        let idle = self.await_idle()?;
        self.stop(idle.leader, "killed", |member, _| member.kill(false));
        self.expect_within(FAST_ELECTION_MS, "there is a new leader", |world| {
            !world.leaders_of(TOPIC, 0).is_empty()
        })
    }

    fn await_idle(&mut self) -> Result<IdlePartition, Broken> {
        self.heal_network();
        self.step_until("all replicas are idle", |world| {
            let replicas = world.watched_replicas();
            replicas.len() == 3 && replicas.iter().all(|(_, it)| it.is_idle()) && world.leaders_of(TOPIC, 0).len() == 1
        })?;
        // Randomize the phase of the timers.
        let delay = self.random.between(0, 2_000);
        self.run_until(self.now + delay)?;
        let (leader, leader_replica) = self.await_leader(TOPIC)?;
        let nodes = self.watched_replicas().into_iter().map(|(id, _)| id);
        Ok(IdlePartition {
            leader,
            followers: nodes.filter(|id| *id != leader).collect(),
            epoch: leader_replica.leader_epoch(),
            leader_replica,
        })
    }

    fn watched_replicas(&self) -> Vec<(i32, Arc<Partition>)> {
        let members = self.members.iter();
        let replicas = members.filter_map(|it| Some((it.id, it.node.as_ref()?.topics().partition(TOPIC, 0)?)));
        replicas.collect()
    }

    /// The ISR size that the leader reports to clients.
    fn in_sync_count(&self, idle: &IdlePartition) -> usize {
        let node = self.member(idle.leader).node.as_ref().expect("the broker is running");
        let known = node.peers().leaders().of(idle.leader_replica.id);
        known.map_or(0, |it| it.in_sync.len())
    }

    fn clock_of(&self, id: i32) -> u64 {
        self.member(id)
            .node
            .as_ref()
            .expect("the broker is running")
            .clock()
            .monotonic_ms()
    }

    fn expect_within(&mut self, ms: u64, what: &str, condition: impl Fn(&World) -> bool) -> Result<(), Broken> {
        let start = self.now;
        self.step_until(what, condition)?;
        match self.now - start {
            took if took > ms => Err(Broken::new(DETECTS_FAULTS, format!("it took {took} ms until {what}"))),
            _ => Ok(()),
        }
    }
}
