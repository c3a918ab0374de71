//! The simulation's state and event loop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node::{FaultKind, Partition};
use storage::journal::GroupId;

use super::admin::{Deletion, TOPICS, TRANSIENT};
use super::check::History;
use super::groups::GroupWorkload;
use super::link::{Link, Packet};
use super::lossy_topic::{FRAGILE, Fragile};
use super::member::Member;
use super::offsets::Groups;
use super::pending_requests::PendingWrites;
use super::producer::Producer;
use super::quorum::Voters;
use super::raft_invariants::RaftChecker;
use super::rebalancing::Rebalancing;
use super::restarts::Restarts;
use super::snapshots::Snapshots;
use super::tiering::Tiering;
use super::transactions::Transactions;
use super::{Clients, Options, Workload};
use crate::simulation::{Broken, Random, Report, Trace};

const NO_SPURIOUS_FAULTS: &str = "a replica fails only if its disk fails";

pub(super) enum Event {
    /// Runs a node's timers.
    Maintenance(i32),
    /// Runs a node's flusher and partition subscribers.
    BackgroundWork(i32),
    Deliver(Packet),
    Produce(usize),
    Fault,
    Start(i32),
    /// Starts and advances controlled shutdowns.
    Restart,
    /// Nodes connect to each other.
    Connect,
    /// Runs administrative actions and periodic checks.
    Administer,
    /// Reassigns a random partition.
    Reassign,
    /// Each node does a pass of rebalancing.
    Rebalance,
    /// Deletes or recreates the transient topic.
    ToggleTopic,
    DeleteRecords,
    /// A group commits or fetches an offset.
    Offsets,
    /// A paused node resumes, and gets an offset fetch before any message from its peers.
    Resume(i32),
    /// A node receives a Raft group's messages again.
    Unblock(i32, GroupId),
    /// Polls the transactional clients and the brokers' tasks.
    TickTransactions,
    /// Polls the group members and the brokers' tasks.
    TickGroups,
    /// Metadata snapshots are configured and checked.
    Snapshots,
    /// Advances the object store, the tiered storage tasks and their clients.
    Tiering,
}

/// The entire state of a run.
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) options: Options,
    pub(super) members: Vec<Member>,
    pub(super) links: BTreeMap<(i32, i32), Link>,
    /// Messages are dropped for these pairs of receiving node and Raft group.
    pub(super) blocked_groups: BTreeSet<(i32, GroupId)>,
    pub(super) producers: Vec<Producer>,
    pub(super) pending_writes: PendingWrites,
    pub(super) groups: Groups,
    pub(super) transactions: Option<Transactions>,
    pub(super) group_workload: Option<GroupWorkload>,
    pub(super) rebalancing: Option<Rebalancing>,
    pub(super) voters: Option<Voters>,
    pub(super) snapshots: Option<Snapshots>,
    pub(super) tiering: Option<Tiering>,
    pub(super) history: History,
    pub(super) raft_checker: RaftChecker,
    pub(super) restarts: Restarts,
    pub(super) random: Random,
    events: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
    /// Simulated milliseconds.
    pub(super) now: u64,
    /// Whether the run is in its fault phase.
    pub(super) is_faulty: bool,
    /// The only node whose disk may lose synced data, or the data covered by a failed sync.
    pub(super) lossy_node: Option<i32>,
    /// The nodes that have learned the metadata voter set at some point.
    pub(super) bootstrapped: BTreeSet<i32>,
    pub(super) fragile: Fragile,
    pub(super) deletion: Option<Deletion>,
    /// A node that never comes back.
    pub(super) dead_node: Option<i32>,
    /// A node that is not restarted for now.
    pub(super) held_down: Option<i32>,
    pub(super) report: Report,
    trace: Trace,
}

impl World {
    pub(super) fn new(seed: u64, options: Options) -> Self {
        let mut random = Random::new(seed);
        let mut producers = Vec::new();
        for (topic, partitions) in TOPICS.into_iter().filter(|(topic, _)| !topic.starts_with("__")) {
            for index in 0..partitions {
                let id = producers.len() as i64;
                // An idempotent producer would fail with a sequence error after records are lost.
                if topic != FRAGILE {
                    producers.push(Producer::new(1_000 + id, topic, index));
                }
                producers.push(Producer::new(-1, topic, index));
            }
        }
        producers.push(Producer::new(2_000, TRANSIENT, 0));
        match options.clients {
            _ if options.tiered.is_some() => producers.clear(),
            Clients::Plain => {}
            // Keep one plain producer, to interleave its batches with the transactions.
            Clients::Transactions => producers.truncate(1),
            Clients::Groups => producers.clear(),
        }
        let lossy_node = random
            .percent(40)
            .then(|| random.between(1, options.nodes as u64) as i32);
        // Two voters do not survive a disk that loses data.
        let lossy_node = lossy_node.filter(|_| !options.restarts || options.replicas > 2);
        let lossy_node = lossy_node.filter(|_| options.nodes > 1 && options.tiered != Some(Workload::Cached));
        let fragile = if random.percent(65) || options.tiered == Some(Workload::Cached) {
            Fragile::Cached
        } else {
            Fragile::TwoReplicas
        };
        let mut world = World {
            seed,
            options,
            members: (1..=options.nodes)
                .map(|id| Member::new(id, &options, &mut random))
                .collect(),
            links: BTreeMap::new(),
            blocked_groups: BTreeSet::new(),
            producers,
            pending_writes: PendingWrites::default(),
            groups: Groups::default(),
            transactions: (options.clients == Clients::Transactions).then(|| Transactions::new(random.next())),
            group_workload: (options.clients == Clients::Groups).then(|| GroupWorkload::new(random.next())),
            rebalancing: options
                .rebalances
                .then(|| Rebalancing::new(seed, options.nodes, options.replicas as i32)),
            voters: options.has_quorum.then(|| Voters::new(options.nodes, seed)),
            snapshots: options.has_snapshots.then(|| Snapshots::new(seed, options.nodes)),
            tiering: options
                .tiered
                .map(|workload| Tiering::new(seed, workload, options.nodes)),
            history: History::default(),
            raft_checker: RaftChecker::default(),
            restarts: Restarts::default(),
            random,
            events: BTreeMap::new(),
            scheduled: 0,
            now: 0,
            is_faulty: true,
            lossy_node,
            bootstrapped: BTreeSet::new(),
            fragile,
            deletion: None,
            dead_node: None,
            held_down: None,
            report: Report {
                seeds: 1,
                ..Report::default()
            },
            trace: Trace::new(options.is_verbose),
        };
        for id in 1..=options.nodes {
            let first = world.random.between(0, 200);
            world.at(first, Event::Start(id));
            let phase = world.random.between(0, 20);
            world.at(phase, Event::Maintenance(id));
            world.at(phase, Event::BackgroundWork(id));
        }
        for index in 0..world.producers.len() {
            world.at(1, Event::Produce(index));
        }
        world.at(1, Event::Connect);
        world.at(1, Event::Administer);
        if options.rebalances {
            world.at(1, Event::Rebalance);
        }
        if options.has_snapshots {
            world.at(1, Event::Snapshots);
        }
        if options.tiered.is_some() {
            return world;
        }
        world.at(1, Event::Offsets);
        match options.clients {
            Clients::Transactions => world.at(0, Event::TickTransactions),
            Clients::Plain | Clients::Groups => world.at(1_500, Event::ToggleTopic),
        }
        if options.clients == Clients::Groups {
            world.at(0, Event::TickGroups);
        }
        // DeleteRecords can hide lost records, so most transaction and group runs omit it.
        if options.clients == Clients::Plain || world.random.percent(25) {
            world.at(1_500, Event::DeleteRecords);
        }
        if options.restarts {
            world.at(1, Event::Restart);
        }
        if options.moves {
            world.at(2_000, Event::Reassign);
        }
        if options.scenario.is_none() {
            let first_fault = world.random.between(500, 3_000);
            world.at(first_fault, Event::Fault);
        }
        world
    }

    pub(super) fn into_report(mut self) -> Report {
        for member in &self.members {
            self.trace.number(member.disk.trace_hash().unwrap_or(0));
        }
        self.report.trace = self.trace.hash();
        self.report
    }

    pub(super) fn trace(&mut self, line: impl FnOnce() -> String) {
        self.trace.step = self.now;
        self.trace.line(&line());
    }

    pub(super) fn member(&self, id: i32) -> &Member {
        &self.members[id as usize - 1]
    }

    pub(super) fn member_mut(&mut self, id: i32) -> &mut Member {
        &mut self.members[id as usize - 1]
    }

    pub(super) fn link(&mut self, pair: (i32, i32)) -> &mut Link {
        self.links.entry(pair).or_default()
    }

    pub(super) fn at(&mut self, time: u64, event: Event) {
        self.scheduled += 1;
        self.events.insert((time, self.scheduled), event);
    }

    /// The running nodes that believe they lead the partition.
    pub(super) fn leaders_of(&self, topic: &str, index: i32) -> Vec<(i32, Arc<Partition>)> {
        let running = self.members.iter().filter(|member| member.paused_until <= self.now);
        let led = running.filter_map(|member| {
            let partition = member.node.as_ref()?.topics().partition(topic, index)?;
            partition.leader_epoch()?;
            Some((member.id, partition))
        });
        led.collect()
    }

    /// Runs the fault phase, the recovery phase and the final checks.
    pub(super) fn run(&mut self) -> Result<(), Broken> {
        let options = self.options;
        self.trace(|| format!("{options:?}"));
        if self.tiering.is_some() {
            return self.run_tiered();
        }
        match self.options.scenario {
            Some(scenario) => self.run_scenario(scenario)?,
            None => self.run_until(self.options.faulty_ms)?,
        }
        self.run_recovery_phase()?;
        self.audit_transactions()?;
        self.check_topic_deletions()?;
        for (id, partition) in self.healthy_replicas() {
            self.history.check_replica_log(id, &partition)?;
        }
        let acknowledged = self.history.check_acknowledged(|group| self.partition_exists(group))?;
        *self.report.outcomes.entry("acknowledged").or_default() += acknowledged;
        *self
            .report
            .outcomes
            .entry("cached batches lost to power cuts on all replicas")
            .or_default() += self.history.lost;
        self.exercise_quorum()
    }

    pub(super) fn run_until(&mut self, until: u64) -> Result<(), Broken> {
        while let Some((&(time, _), _)) = self.events.first_key_value()
            && time < until
        {
            let (_, event) = self.events.pop_first().expect("just seen");
            let passed = time - self.now;
            self.now = time;
            self.members.iter_mut().for_each(|member| member.advance(passed));
            self.handle_event(event)?;
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Broken> {
        match event {
            Event::Maintenance(id) => {
                self.at(self.now + 20, Event::Maintenance(id));
                self.with_member(id, |member, random| {
                    member.run_maintenance(random);
                    true
                })?;
                self.check_partition_faults(id)
            }
            Event::BackgroundWork(id) => {
                let next = self.random.between(1, if self.tiering.is_some() { 20 } else { 6 });
                self.at(self.now + next, Event::BackgroundWork(id));
                let now = self.now;
                self.with_member(id, |member, random| member.run_background_work(now, random))?;
                self.install(id)
            }
            Event::Deliver(packet) => self.deliver(packet),
            Event::Produce(index) => {
                if index < self.producers.len() {
                    let next = self.random.between(1, 20);
                    self.at(self.now + next, Event::Produce(index));
                    let outcome = self.produce(index)?;
                    *self.report.outcomes.entry(outcome).or_default() += 1;
                    if outcome == "written" {
                        self.send_all();
                    }
                }
                Ok(())
            }
            Event::Fault => {
                // Space faults further apart: a transaction needs several leaders at once, and a group needs a stable
                // coordinator.
                let longest = if self.options.clients == Clients::Plain {
                    900
                } else {
                    1_600
                };
                let next = self.random.between(20, longest);
                self.at(self.now + next, Event::Fault);
                if self.is_faulty {
                    self.inject_fault();
                }
                Ok(())
            }
            Event::Start(id) => self.start(id),
            Event::Restart => {
                self.restart_nodes();
                Ok(())
            }
            Event::Connect => {
                let next = self.random.between(20, 200);
                self.at(self.now + next, Event::Connect);
                self.connect();
                Ok(())
            }
            Event::Administer => {
                self.at(self.now + 50, Event::Administer);
                self.track_bootstrap();
                self.administer();
                if self.tiering.is_some() {
                    return Ok(());
                }
                self.watch_quorum()?;
                if self.is_faulty && self.random.percent(10) {
                    self.recover_uncleanly();
                }
                if self.is_faulty && self.options.clients != Clients::Groups {
                    self.ask_for_producer_ids();
                }
                self.poll_pending_writes()?;
                // Check one node per event, round-robin.
                self.check_raft_invariants(1 + (self.now / 50 % self.options.nodes as u64) as i32)?;
                self.check_completed_moves()
            }
            Event::Reassign => {
                let next = self.random.between(100, 1_500);
                self.at(self.now + next, Event::Reassign);
                if self.is_faulty {
                    self.reassign();
                    if self.random.percent(15) {
                        self.toggle_cordon();
                    }
                }
                Ok(())
            }
            Event::ToggleTopic => {
                let next = self.random.between(100, 3_000);
                self.at(self.now + next, Event::ToggleTopic);
                if self.is_faulty {
                    self.toggle_transient_topic();
                }
                Ok(())
            }
            Event::DeleteRecords => {
                if self.is_faulty || self.deletion.is_some() {
                    self.delete_records();
                }
                let next = match self.deletion {
                    Some(_) => 10,
                    None => self.random.between(50, 2_000),
                };
                self.at(self.now + next, Event::DeleteRecords);
                Ok(())
            }
            Event::Unblock(id, group) => {
                self.blocked_groups.remove(&(id, group));
                Ok(())
            }
            Event::Rebalance => self.rebalance(),
            Event::Snapshots => self.tick_snapshots(),
            Event::Tiering => self.tick_tiering(),
            Event::TickTransactions => self.tick_transactions(),
            Event::TickGroups => self.tick_groups(),
            Event::Resume(_) if self.tiering.is_some() => Ok(()),
            Event::Resume(id) => self.send_offset_request(Some(id)),
            Event::Offsets => {
                // Commit less often here: group members commit their own offsets, and every batch slows the run.
                let longest = if self.options.clients == Clients::Groups {
                    200
                } else {
                    40
                };
                let next = self.random.between(1, longest);
                self.at(self.now + next, Event::Offsets);
                self.send_offset_request(None)
            }
        }
    }

    /// Runs `act` on a running node, then sends the node's messages and checks its state.
    pub(super) fn with_node(&mut self, id: i32, act: impl FnOnce(&node::Node)) -> Result<(), Broken> {
        self.with_member(id, |member, _| {
            if let Some(node) = &member.node {
                act(node);
            }
            true
        })
    }

    /// `act` returns whether it did any work.
    pub(super) fn with_member(
        &mut self,
        id: i32,
        act: impl FnOnce(&mut Member, &mut Random) -> bool,
    ) -> Result<(), Broken> {
        let now = self.now;
        let member = &mut self.members[id as usize - 1];
        if member.paused_until > now {
            return Ok(());
        }
        let Some(node) = member.node.clone() else {
            return Ok(());
        };
        if !act(member, &mut self.random) {
            return Ok(());
        }
        let is_corrupt = member.is_corrupt;
        self.send(id);
        if self.tiering.is_some() {
            return self.observe_tiers(id);
        }
        if self.raft_checker.observe_image(&node) {
            self.check_raft_invariants(id)?;
        }
        self.history.observe(&node, is_corrupt)
    }

    pub(super) fn check_raft_invariants(&mut self, id: i32) -> Result<(), Broken> {
        let member = &self.members[id as usize - 1];
        let node = member.node.as_ref();
        node.map_or(Ok(()), |node| self.raft_checker.check(node, member.directory()))
    }

    /// Checks that every partition fault that a node reports is explained by an injected disk fault.
    fn check_partition_faults(&mut self, id: i32) -> Result<(), Broken> {
        let member = self.member(id);
        let (Some(node), is_lossy) = (&member.node, self.lossy_node == Some(id)) else {
            return Ok(());
        };
        let topics = node.topics().load_full();
        let metadata = node.metadata_partition();
        for partition in topics.partitions().chain([&metadata]) {
            let Some(fault) = partition.fault() else { continue };
            let is_corrupt = fault.kind == FaultKind::Damaged;
            let is_explained = if is_corrupt { is_lossy } else { member.had_disk_errors() };
            if !is_explained {
                return Err(Broken::new(
                    NO_SPURIOUS_FAULTS,
                    format!("{partition} of node {id} is {}: {}", fault.kind, fault.reason),
                ));
            }
        }
        Ok(())
    }
}
