//! The scheduler: what happens when.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node::{FaultKind, Partition};
use storage::journal::GroupId;

use super::admin::{Deletion, PASSING, TOPICS};
use super::answers::Answers;
use super::check::History;
use super::fragile::{FRAGILE, Fragile};
use super::groups::Assigned;
use super::link::{Link, Parcel};
use super::member::Member;
use super::offsets::Groups;
use super::producer::Producer;
use super::promises::Promises;
use super::quorum::Voters;
use super::rebalancing::Rebalancing;
use super::restarts::Restarts;
use super::snapshots::Snapshots;
use super::tiering::Tiering;
use super::transactions::Transactions;
use super::{Clients, Options, Workload};
use crate::simulation::{Broken, Random, Report, Trace};

const SOUND: &str = "a replica fails only where its disk does";

/// What happens.
pub(super) enum Event {
    /// Timers.
    Housekeep(i32),
    /// The flusher, and what follows partitions.
    Work(i32),
    Deliver(Parcel),
    Produce(usize),
    Fault,
    Start(i32),
    /// Orderly stops begin, and take their next step.
    Restart,
    /// Nodes connect to each other.
    Connect,
    /// Who administers the cluster looks after it.
    Administer,
    /// Some partition is to be held by other nodes.
    Reassign,
    /// Each node does a pass of rebalancing.
    Rebalance,
    /// A topic is deleted, or made anew.
    RenewTopic,
    /// Records are deleted.
    DeleteRecords,
    /// A group commits an offset, or asks for one.
    Offsets,
    /// A node goes on after a pause: somebody asks before it has heard of anything.
    Awake(i32),
    /// A node gets a group's messages again.
    Hear(i32, GroupId),
    /// The clients of transactions go on, and what brokers do for them.
    Transact,
    /// The same for the members of groups.
    Consume,
    /// Metadata snapshots are configured and checked.
    Snapshots,
    /// The remote store, the tasks of tiered storage and its clients go on.
    Tiering,
}

/// Everything.
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) options: Options,
    pub(super) members: Vec<Member>,
    pub(super) links: BTreeMap<(i32, i32), Link>,
    /// Nodes, each with a group whose messages to it are lost.
    pub(super) unheard: BTreeSet<(i32, GroupId)>,
    pub(super) producers: Vec<Producer>,
    pub(super) answers: Answers,
    pub(super) groups: Groups,
    pub(super) transactions: Option<Transactions>,
    pub(super) assigned: Option<Assigned>,
    pub(super) rebalancing: Option<Rebalancing>,
    pub(super) voters: Option<Voters>,
    pub(super) snapshots: Option<Snapshots>,
    pub(super) tiering: Option<Tiering>,
    pub(super) history: History,
    pub(super) promises: Promises,
    pub(super) restarts: Restarts,
    pub(super) random: Random,
    events: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
    /// Simulated milliseconds.
    pub(super) now: u64,
    /// Whether things go wrong.
    pub(super) is_faulty: bool,
    /// The node whose disk may lose what it has synced, and whatever a failed sync covered.
    pub(super) weak: Option<i32>,
    /// The nodes that have known the voters of the metadata at some time.
    pub(super) knowing_voters: BTreeSet<i32>,
    pub(super) fragile: Fragile,
    pub(super) deletion: Option<Deletion>,
    /// A node that never comes back.
    pub(super) gone: Option<i32>,
    /// A node that is not restarted for now.
    pub(super) down: Option<i32>,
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
                // One that is idempotent would stop where records are lost.
                if topic != FRAGILE {
                    producers.push(Producer::new(1_000 + id, topic, index));
                }
                producers.push(Producer::new(-1, topic, index));
            }
        }
        producers.push(Producer::new(2_000, PASSING, 0));
        match options.clients {
            _ if options.tiered.is_some() => producers.clear(),
            Clients::Plain => {}
            // Its batches lie between theirs.
            Clients::Transactions => producers.truncate(1),
            Clients::Groups => producers.clear(),
        }
        let weak = random
            .percent(40)
            .then(|| random.between(1, options.nodes as u64) as i32);
        // Two voters do not survive a disk that loses data.
        let weak = weak.filter(|_| !options.restarts || options.replicas > 2);
        let weak = weak.filter(|_| options.nodes > 1 && options.tiered != Some(Workload::Cached));
        let fragile = if random.percent(65) || options.tiered == Some(Workload::Cached) {
            Fragile::Cached
        } else {
            Fragile::OfTwo
        };
        let mut world = World {
            seed,
            options,
            members: (1..=options.nodes)
                .map(|id| Member::new(id, &options, &mut random))
                .collect(),
            links: BTreeMap::new(),
            unheard: BTreeSet::new(),
            producers,
            answers: Answers::default(),
            groups: Groups::default(),
            transactions: (options.clients == Clients::Transactions).then(|| Transactions::new(random.next())),
            assigned: (options.clients == Clients::Groups).then(|| Assigned::new(random.next())),
            rebalancing: options
                .rebalances
                .then(|| Rebalancing::new(seed, options.nodes, options.replicas as i32)),
            voters: options.has_quorum.then(|| Voters::new(options.nodes, seed)),
            snapshots: options.has_snapshots.then(|| Snapshots::new(seed, options.nodes)),
            tiering: options
                .tiered
                .map(|workload| Tiering::new(seed, workload, options.nodes)),
            history: History::default(),
            promises: Promises::default(),
            restarts: Restarts::default(),
            random,
            events: BTreeMap::new(),
            scheduled: 0,
            now: 0,
            is_faulty: true,
            weak,
            knowing_voters: BTreeSet::new(),
            fragile,
            deletion: None,
            gone: None,
            down: None,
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
            world.at(phase, Event::Housekeep(id));
            world.at(phase, Event::Work(id));
        }
        for place in 0..world.producers.len() {
            world.at(1, Event::Produce(place));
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
            Clients::Transactions => world.at(0, Event::Transact),
            Clients::Plain | Clients::Groups => world.at(1_500, Event::RenewTopic),
        }
        if options.clients == Clients::Groups {
            world.at(0, Event::Consume);
        }
        // What is deleted cannot be missed.
        if options.clients == Clients::Plain || world.random.percent(25) {
            world.at(1_500, Event::DeleteRecords);
        }
        if options.restarts {
            world.at(1, Event::Restart);
        }
        if options.moves {
            world.at(2_000, Event::Reassign);
        }
        if options.plot.is_none() {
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

    pub(super) fn say(&mut self, line: impl FnOnce() -> String) {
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

    /// The nodes that take themselves for a partition's leader.
    pub(super) fn leaders_of(&self, topic: &str, index: i32) -> Vec<(i32, Arc<Partition>)> {
        let running = self.members.iter().filter(|member| member.paused_until <= self.now);
        let led = running.filter_map(|member| {
            let partition = member.node.as_ref()?.topics().partition(topic, index)?;
            partition.leader_epoch()?;
            Some((member.id, partition))
        });
        led.collect()
    }

    /// Faults for a while, then calm.
    pub(super) fn live(&mut self) -> Result<(), Broken> {
        let options = self.options;
        self.say(|| format!("{options:?}"));
        if self.tiering.is_some() {
            return self.live_tiered();
        }
        match self.options.plot {
            Some(plot) => self.play(plot)?,
            None => self.run_until(self.options.faulty_ms)?,
        }
        self.calm()?;
        self.audit_transactions()?;
        self.audit_snapshots()?;
        for (id, partition) in self.sound_replicas() {
            self.history.check_whole(id, &partition)?;
        }
        let acknowledged = self.history.check_acknowledged(|group| self.exists(group))?;
        *self.report.outcomes.entry("acknowledged").or_default() += acknowledged;
        *self
            .report
            .outcomes
            .entry("batches that power cuts took from all caches")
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
            self.happen(event)?;
        }
        Ok(())
    }

    fn happen(&mut self, event: Event) -> Result<(), Broken> {
        match event {
            Event::Housekeep(id) => {
                self.at(self.now + 20, Event::Housekeep(id));
                self.with_member(id, |member, random| {
                    member.housekeep(random);
                    true
                })?;
                self.check_troubles(id)
            }
            Event::Work(id) => {
                let next = self.random.between(1, if self.tiering.is_some() { 20 } else { 6 });
                self.at(self.now + next, Event::Work(id));
                let now = self.now;
                self.with_member(id, |member, random| member.work(now, random))?;
                self.install(id)
            }
            Event::Deliver(parcel) => self.deliver(parcel),
            Event::Produce(place) => {
                if place < self.producers.len() {
                    let next = self.random.between(1, 20);
                    self.at(self.now + next, Event::Produce(place));
                    let answer = self.produce(place)?;
                    *self.report.outcomes.entry(answer).or_default() += 1;
                    if answer == "written" {
                        self.send_all();
                    }
                }
                Ok(())
            }
            Event::Fault => {
                // A transaction needs several leaders at once, and a group some time with one.
                let longest = if self.options.clients == Clients::Plain {
                    900
                } else {
                    1_600
                };
                let next = self.random.between(20, longest);
                self.at(self.now + next, Event::Fault);
                if self.is_faulty {
                    self.fault();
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
                self.note_founding();
                self.administer();
                if self.tiering.is_some() {
                    return Ok(());
                }
                self.watch_quorum()?;
                if self.is_faulty && self.random.percent(10) {
                    self.recover();
                }
                if self.is_faulty && self.options.clients != Clients::Groups {
                    self.ask_for_producer_ids();
                }
                self.answer_late()?;
                // One node after the other.
                self.check_promises(1 + (self.now / 50 % self.options.nodes as u64) as i32)?;
                self.check_settled()
            }
            Event::Reassign => {
                let next = self.random.between(100, 1_500);
                self.at(self.now + next, Event::Reassign);
                if self.is_faulty {
                    self.reassign();
                    if self.random.percent(15) {
                        self.cordon();
                    }
                }
                Ok(())
            }
            Event::RenewTopic => {
                let next = self.random.between(100, 3_000);
                self.at(self.now + next, Event::RenewTopic);
                if self.is_faulty {
                    self.renew_topic();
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
            Event::Hear(id, group) => {
                self.unheard.remove(&(id, group));
                Ok(())
            }
            Event::Rebalance => self.rebalance(),
            Event::Snapshots => self.tend_snapshots(),
            Event::Tiering => self.turn_tiering(),
            Event::Transact => self.transact(),
            Event::Consume => self.consume(),
            Event::Awake(_) if self.tiering.is_some() => Ok(()),
            Event::Awake(id) => self.ask_for_offsets(Some(id)),
            Event::Offsets => {
                // Members commit for themselves, and each batch makes a run longer.
                let longest = if self.options.clients == Clients::Groups {
                    200
                } else {
                    40
                };
                let next = self.random.between(1, longest);
                self.at(self.now + next, Event::Offsets);
                self.ask_for_offsets(None)
            }
        }
    }

    /// Does something on a node that is up, then sends what it has to say, and looks at what it shows.
    pub(super) fn with_node(&mut self, id: i32, act: impl FnOnce(&node::Node)) -> Result<(), Broken> {
        self.with_member(id, |member, _| {
            if let Some(node) = &member.node {
                act(node);
            }
            true
        })
    }

    /// `act` answers whether it has done anything.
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
        let is_damaged = member.is_damaged;
        self.send(id);
        if self.tiering.is_some() {
            return self.look_at_tiers(id);
        }
        if self.promises.see_image(&node) {
            self.check_promises(id)?;
        }
        self.history.look(&node, is_damaged)
    }

    pub(super) fn check_promises(&mut self, id: i32) -> Result<(), Broken> {
        let member = &self.members[id as usize - 1];
        let node = member.node.as_ref();
        node.map_or(Ok(()), |node| self.promises.check(node, member.directory()))
    }

    /// Whether a node says of some partition what it has no reason for.
    fn check_troubles(&mut self, id: i32) -> Result<(), Broken> {
        let member = self.member(id);
        let (Some(node), is_weak) = (&member.node, self.weak == Some(id)) else {
            return Ok(());
        };
        let topics = node.topics().load_full();
        let metadata = node.metadata_partition();
        for partition in topics.partitions().chain([&metadata]) {
            let Some(trouble) = partition.trouble() else { continue };
            let is_damaged = trouble.kind == FaultKind::Damaged;
            let may_be = if is_damaged { is_weak } else { member.has_refused() };
            if !may_be {
                return Err(Broken::new(
                    SOUND,
                    format!("{partition} of node {id} is {}: {}", trouble.kind, trouble.reason),
                ));
            }
        }
        Ok(())
    }
}
