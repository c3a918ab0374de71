//! The simulation's event scheduler and fault injection.

use std::collections::BTreeMap;
use std::path::Path;

use storage::disk::simulated::Fault;

use super::super::random::Random;
use super::history::History;
use super::members::{Reassignment, next_step};
use super::network::{InFlight, Network};
use super::node::{Node, PARTITION};
use super::producer::Producer;
use super::readers::Readers;
use crate::{Durability, Role};

const EPOCH_MS: i64 = 1_700_000_000_000;
const TICK_MS: u64 = 10;
/// How long faults are injected, in simulated milliseconds.
const FAULTY_MS: u64 = 6_000;
/// How long the logs may take to converge after the faults stop.
const CONVERGE_MS: u64 = 30_000;

/// The kinds of fault to inject.
#[derive(Debug, Clone, Copy)]
pub(super) struct Faults {
    network: bool,
    kills: bool,
    /// Power cuts, full disks, failing writes and syncs.
    disks: bool,
}

impl Faults {
    pub(super) const NONE: Faults = Faults {
        network: false,
        kills: false,
        disks: false,
    };
    pub(super) const KILLS: Faults = Faults {
        network: true,
        kills: true,
        disks: false,
    };
    pub(super) const ALL: Faults = Faults {
        network: true,
        kills: true,
        disks: true,
    };
}

#[derive(Debug)]
enum Event {
    Tick(u64),
    Deliver(Box<InFlight>),
    Flush(u64),
    Flushed(u64, u64),
    Mark(u64),
    Produce(usize),
    Fault,
    CutPower(u64),
    Open(u64),
    Reassign,
    Read,
}

pub(super) struct World {
    pub(super) nodes: Vec<Node>,
    voters: Vec<u64>,
    durability: Durability,
    faults: Faults,
    random: Random,
    network: Network,
    producers: Vec<Producer>,
    reassignment: Option<Reassignment>,
    pub(super) readers: Option<Readers>,
    pub(super) history: History,
    events: BTreeMap<(u64, u64), Event>,
    scheduled: u64,
    pub(super) now: u64,
    trace: u64,
    prints: bool,
    pub(super) counts: BTreeMap<&'static str, u64>,
}

impl World {
    pub(super) fn new(seed: u64, nodes: u64, voters: &[u64], durability: Durability, faults: Faults) -> Self {
        let mut world = World {
            nodes: (1..=nodes).map(|id| Node::new(id, seed)).collect(),
            voters: voters.to_vec(),
            durability,
            faults,
            random: Random::new(seed),
            network: Network::new(faults.network),
            producers: vec![Producer::new(1), Producer::new(2), Producer::new(-1)],
            reassignment: None,
            readers: None,
            history: History::default(),
            events: BTreeMap::new(),
            scheduled: 0,
            now: 0,
            trace: 0xcbf2_9ce4_8422_2325,
            prints: std::env::var_os("WEIR_SEED").is_some(),
            counts: BTreeMap::new(),
        };
        for id in 1..=nodes {
            world.schedule(0, Event::Open(id));
            let phase = world.random.between(0, TICK_MS);
            world.schedule(phase, Event::Tick(id));
            world.schedule(phase, Event::Flush(id));
            world.schedule(phase, Event::Mark(id));
        }
        for producer in 0..world.producers.len() {
            world.schedule(1, Event::Produce(producer));
        }
        world.schedule(500, Event::Fault);
        world
    }

    /// Starts continuous voter reassignments.
    pub(super) fn change_members(&mut self) {
        self.reassignment = Some(Reassignment::new(self.voters.clone()));
        self.schedule(self.now + 200, Event::Reassign);
    }

    /// Starts continuous reads on random nodes.
    pub(super) fn start_reads(&mut self) {
        self.readers = Some(Readers::default());
        self.schedule(self.now + 100, Event::Read);
    }

    /// The simulated wall clock.
    pub(super) fn now_ms(&self) -> i64 {
        EPOCH_MS + self.now as i64
    }

    /// The leader with the highest term.
    pub(super) fn leader(&self) -> Option<u64> {
        let term = |node: &&Node| match node.role() {
            Role::Leader(term) => Some(term),
            _ => None,
        };
        let leaders = self.nodes.iter().filter(|node| term(node).is_some());
        leaders.max_by_key(term).map(|node| node.id)
    }

    pub(super) fn is_leader(&self, id: u64) -> bool {
        matches!(self.nodes[id as usize - 1].role(), Role::Leader(_))
    }

    /// Blocks all messages to and from a node.
    pub(super) fn isolate(&mut self, id: u64) {
        let others = (1..=self.nodes.len() as u64).filter(|&other| other != id);
        others.for_each(|other| self.network.block(id, other));
    }

    pub(super) fn stop_producers(&mut self) {
        self.producers.clear();
    }

    pub(super) fn heal(&mut self) {
        self.network.heal();
    }

    /// Runs with faults, then without them until the logs converge.
    pub(super) fn run(&mut self) {
        self.run_until(FAULTY_MS);
        self.converge();
        let end = self.nodes.iter().map(Node::end).max().unwrap_or(0);
        let acknowledged = self.history.check_acknowledged(end);
        self.count("acknowledged", acknowledged as u64);
        for node in &self.nodes {
            for (fault, count) in node.disk.fault_counts() {
                *self.counts.entry(fault_name(fault)).or_default() += count;
            }
        }
    }

    pub(super) fn run_until(&mut self, until: u64) {
        while let Some((&(at, _), _)) = self.events.first_key_value()
            && at < until
        {
            let (_, event) = self.events.pop_first().expect("the queue is not empty");
            self.now = at;
            self.handle(event);
        }
        self.now = until;
    }

    /// Stops the faults, lets stopped nodes restart, and waits until all logs are equal.
    fn converge(&mut self) {
        self.faults = Faults::NONE;
        self.network.heal();
        self.network.is_faulty = false;
        self.nodes.iter_mut().for_each(Node::clear_faults);
        let duplicates = self.producers.drain(..).map(|producer| producer.duplicates).sum();
        self.count("duplicates", duplicates);
        if let Some(reassignment) = &mut self.reassignment {
            *reassignment = Reassignment::new((1..=self.nodes.len() as u64).collect());
        }
        let until = self.now + CONVERGE_MS;
        while !self.has_converged() {
            assert!(
                self.now < until,
                "the logs differ after {CONVERGE_MS} ms without faults: {:?}",
                self.state()
            );
            self.run_until(self.now + 50);
        }
        // The compacted parts may differ between replicas.
        let from = self.nodes.iter().map(Node::first_uncleaned).max().unwrap_or(0);
        let contents: Vec<_> = self.nodes.iter().map(|node| node.content(from)).collect();
        for node in 1..self.nodes.len() {
            assert!(
                contents[0] == contents[node],
                "the logs of nodes 1 and {} differ",
                node + 1
            );
        }
    }

    fn has_converged(&self) -> bool {
        let end = self.nodes[0].end();
        self.reassignment.as_ref().is_none_or(|it| it.is_done)
            && self
                .nodes
                .iter()
                .all(|node| node.is_up() && node.end() == end && node.high_watermark() == end)
            && self.nodes.iter().all(|node| node.epochs() == self.nodes[0].epochs())
            && self.nodes.iter().any(|node| matches!(node.role(), Role::Leader(_)))
    }

    fn state(&self) -> Vec<String> {
        let state = |node: &Node| {
            let epochs = if node.is_up() { node.epochs() } else { Vec::new() };
            format!(
                "{:?} {} {} {epochs:?} {}",
                node.role(),
                node.high_watermark(),
                node.end(),
                node.failure()
            )
        };
        self.nodes.iter().map(state).collect()
    }

    fn schedule(&mut self, time: u64, event: Event) {
        self.scheduled += 1;
        self.events.insert((time, self.scheduled), event);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(id) => {
                self.schedule(self.now + TICK_MS, Event::Tick(id));
                self.trace_event(&format!("tick {id}"));
                self.on_node(id, |node| {
                    let _ = node.replica().map(|replica| replica.tick());
                });
            }
            Event::Deliver(sent) => {
                if !self.network.is_deliverable(&sent) {
                    return self.count("messages lost", 1);
                }
                let message = &sent.message.message;
                self.trace_event(&format!(
                    "{} -> {}: {:?} term {} index {} commit {} reject {} entries {}",
                    sent.from,
                    sent.to,
                    message.msg_type,
                    message.term,
                    message.index,
                    message.commit,
                    message.reject,
                    message.entries.len(),
                ));
                let now_ms = self.now_ms();
                let (id, mut is_truncated) = (sent.to, false);
                self.on_node(id, |node| {
                    let Some(replica) = node.replica() else { return };
                    let last = (
                        replica.reader().latest_epoch().unwrap_or(0),
                        replica.reader().end_offset(),
                    );
                    let _ = replica.step(sent.message, now_ms);
                    is_truncated = (0..last.1).contains(&replica.reader().end_offset_for_epoch(last.0).1);
                });
                // The ring then has two batches for one index.
                if is_truncated && self.nodes[id as usize - 1].ring.is_some() && self.random.chance(50) {
                    let delay = self.random.between(5, 40);
                    self.schedule(self.now + delay, Event::CutPower(id));
                }
            }
            Event::Flush(id) => {
                let next = self.random.between(1, 12);
                self.schedule(self.now + next, Event::Flush(id));
                let sync_now = self.random.chance(50);
                let (delay, start) = (self.random.between(0, 10), self.nodes[id as usize - 1].incarnation);
                self.schedule(self.now + delay, Event::Flushed(id, start));
                self.on_node(id, |node| node.begin_flush(sync_now));
            }
            Event::Flushed(id, start) => {
                if self.nodes[id as usize - 1].incarnation == start {
                    self.on_node(id, Node::finish_flush);
                }
            }
            Event::Mark(id) => {
                let next = self.random.between(20, 200);
                self.schedule(self.now + next, Event::Mark(id));
                let now = self.now;
                self.on_node(id, |node| node.write_mark(now));
            }
            Event::Produce(index) => self.produce(index),
            Event::Fault => {
                let next = self.random.between(20, 300);
                self.schedule(self.now + next, Event::Fault);
                self.inject_fault();
            }
            Event::CutPower(id) if self.faults.disks => {
                self.count("power cuts after a truncation", 1);
                self.take_down(id, Node::cut_power);
            }
            Event::CutPower(_) => {}
            Event::Open(id) => self.open(id),
            Event::Reassign => {
                self.schedule(self.now + 50, Event::Reassign);
                self.reassign();
            }
            Event::Read => {
                let next = self.random.between(5, 40);
                self.schedule(self.now + next, Event::Read);
                let id = self.random.between(1, self.nodes.len() as u64 + 1);
                self.begin_reading(id);
            }
        }
    }

    /// Runs an action on a node, then sends its messages and checks the invariants.
    pub(super) fn on_node(&mut self, id: u64, act: impl FnOnce(&mut Node)) {
        let node = &mut self.nodes[id as usize - 1];
        if !node.is_up() {
            return;
        }
        act(node);
        self.send_and_check(id);
    }

    fn send_and_check(&mut self, id: u64) {
        if !self.nodes[id as usize - 1].is_up() {
            return;
        }
        let timeout = self.random.between(10, 20) as usize;
        let node = &mut self.nodes[id as usize - 1];
        if let Some(replica) = node.replica() {
            replica.set_election_timeout(timeout);
        }
        for message in node.take_outbound() {
            match self.network.send(message, self.now, &mut self.random) {
                Some((arrival, sent)) => self.schedule(arrival, Event::Deliver(Box::new(sent))),
                None => self.count("messages lost", 1),
            }
        }
        let node = &mut self.nodes[id as usize - 1];
        let moved = node.check_committed(&mut self.history);
        if let Role::Leader(term) = node.role() {
            self.history.observe_leader(term, node.member());
        }
        if node.has_failed() {
            let failure = node.failure();
            self.trace_event(&format!("{id} is lost: {failure}"));
            let is_broken = failure.contains("failed:")
                && !failure.contains("journal:")
                && !self.nodes[id as usize - 1].is_halted();
            assert!(!is_broken, "node {id}: {failure}");
            // A halt during an operation is a power loss. After a failed sync the process restarts.
            let is_failure = !failure.is_empty();
            self.count(
                if is_failure {
                    "replicas poisoned"
                } else {
                    "power cuts in an operation"
                },
                1,
            );
            // After a failed directory sync, only a reboot shows which entries are durable.
            let are_names_known = !failure.contains(&format!("sync {PARTITION}:")) && !failure.contains("sync data:");
            match is_failure && are_names_known && self.random.chance(50) {
                true => self.take_down(id, |node| node.kill(false)),
                false => self.take_down(id, Node::cut_power),
            }
            return;
        }
        self.check_readers(id);
        if let Some(mark) = moved {
            self.trace_event(&format!("{id} has high watermark {mark}"));
            self.check_majority(mark);
        }
    }

    /// Asserts that a majority has synced up to the high watermark.
    fn check_majority(&self, mark: i64) {
        if self.durability == Durability::Written || self.voters.len() < self.nodes.len() {
            return;
        }
        let synced: Vec<i64> = self.nodes.iter().map(|node| node.synced_end).collect();
        let holders = synced.iter().filter(|&&end| end >= mark).count();
        assert!(
            holders * 2 > self.nodes.len(),
            "the high watermark is {mark}, synced are {synced:?}"
        );
    }

    fn produce(&mut self, index: usize) {
        let next = self.random.between(1, 12);
        if index >= self.producers.len() {
            return;
        }
        self.schedule(self.now + next, Event::Produce(index));
        let now_ms = EPOCH_MS + self.now as i64;
        let producer = &mut self.producers[index];
        let outcome = producer.step(&mut self.nodes, now_ms, &mut self.history, &mut self.random);
        self.trace_event(&format!("producer {index}: {outcome}"));
        if outcome == "the disk refused" {
            self.count("appends refused by the disk", 1);
        }
        (1..=self.nodes.len() as u64).for_each(|id| self.send_and_check(id));
    }

    /// Advances the current reassignment, and starts another after it is confirmed.
    fn reassign(&mut self) {
        let Some(mut change) = self.reassignment.take() else {
            return;
        };
        let is_converging = self.producers.is_empty();
        if let Some((id, start, confirmation)) = change.confirmation {
            let node = &mut self.nodes[id as usize - 1];
            let replica = if node.incarnation == start {
                node.replica()
            } else {
                None
            };
            match replica.and_then(|replica| replica.confirmed(confirmation)) {
                Some(false) => {}
                None => change.confirmation = None,
                Some(true) if is_converging => change.is_done = true,
                Some(true) => {
                    self.count("changes of members", 1);
                    self.wipe_all_except(&change.target);
                    change = Reassignment::new(self.random_nodes());
                }
            }
        } else if self.random.chance(2) && !is_converging {
            // Abandon the reassignment for a new one.
            change = Reassignment::new(self.random_nodes());
        } else if let Some(leader) = self.leader() {
            let mut target: Vec<u64> = change
                .target
                .iter()
                .map(|id| self.nodes[*id as usize - 1].member())
                .collect();
            target.sort_unstable();
            let start = self.nodes[leader as usize - 1].incarnation;
            self.on_node(leader, |node| {
                let Some(replica) = node.replica() else { return };
                match next_step(replica, &target) {
                    Some(step) => _ = replica.propose_membership(&step),
                    None if replica.membership().voters == target => {
                        let confirmation = replica.confirm_members().ok();
                        change.confirmation = confirmation.map(|confirmation| (leader, start, confirmation));
                    }
                    None => {}
                }
            });
        }
        self.reassignment = Some(change);
    }

    fn random_nodes(&mut self) -> Vec<u64> {
        let mut nodes: Vec<u64> = (1..=self.nodes.len() as u64).collect();
        let count = if self.random.chance(70) {
            3
        } else {
            self.random.between(1, 5) as usize
        };
        while nodes.len() > count {
            let which = self.random.between(0, nodes.len() as u64);
            nodes.remove(which as usize);
        }
        nodes
    }

    /// Wipes the replicas of all nodes except `members`.
    fn wipe_all_except(&mut self, members: &[u64]) {
        for id in (1..=self.nodes.len() as u64).filter(|id| !members.contains(id)) {
            self.trace_event(&format!("{id} forgets"));
            let seed = self.random.next();
            let was_up = self.nodes[id as usize - 1].is_up();
            self.nodes[id as usize - 1].wipe(seed >> 8);
            self.network.disconnect(id);
            if was_up {
                self.schedule(self.now + 20, Event::Open(id));
            }
        }
    }

    fn inject_fault(&mut self) {
        let id = self.random.between(1, self.nodes.len() as u64 + 1);
        let others: Vec<u64> = (1..=self.nodes.len() as u64).filter(|&other| other != id).collect();
        let leader =
            (1..=self.nodes.len() as u64).find(|&id| matches!(self.nodes[id as usize - 1].role(), Role::Leader(_)));
        let what = self.random.between(0, 12);
        self.trace_event(&format!("fault {what} at {id}"));
        let Faults { network, kills, disks } = self.faults;
        let log = Path::new(PARTITION);
        let journal = Path::new("data/journal");
        match what {
            0 if network => {
                self.count("partitions", 1);
                others.iter().for_each(|&other| self.network.block(id, other));
            }
            1 if network => {
                self.count("links cut", 1);
                self.network.block(id, others[0]);
            }
            2 | 3 if network => self.network.heal(),
            4 if network => {
                if let Some(leader) = leader.filter(|&leader| leader != id) {
                    self.count("leader transfers", 1);
                    let member = self.nodes[id as usize - 1].member();
                    self.on_node(leader, |node| {
                        let _ = node.replica().map(|replica| replica.transfer_leader(member));
                    });
                }
            }
            5 if kills => {
                self.count("kills", 1);
                let cut = disks && self.random.chance(50);
                self.take_down(id, |node| node.kill(cut));
            }
            6 if kills => {
                let mut is_stopped = false;
                self.on_node(id, |node| is_stopped = node.stop());
                if is_stopped {
                    self.count("orderly stops", 1);
                    self.network.disconnect(id);
                    self.schedule(self.now + 50, Event::Open(id));
                }
            }
            7 if disks => {
                self.count("power cuts", 1);
                self.take_down(id, Node::cut_power);
            }
            8 if disks => {
                let within = self.random.between(1, 40);
                self.nodes[id as usize - 1].halt_within(within);
            }
            9 if disks => {
                let times = self.random.between(1, 30) as u32;
                let (under, times) = if self.random.chance(80) {
                    (log, times)
                } else {
                    (journal, 1)
                };
                self.nodes[id as usize - 1].disk.fail_next(Fault::NoSpace, under, times);
            }
            10 if disks => {
                let fault = if self.random.chance(50) {
                    Fault::WriteError
                } else {
                    Fault::ShortWrite
                };
                self.nodes[id as usize - 1].disk.fail_next(fault, log, 2);
            }
            11 if disks => {
                let (fault, under) = match self.random.between(0, 3) {
                    0 => (Fault::SyncDataError, log),
                    1 => (Fault::SyncDirError, log),
                    _ => (Fault::SyncDataError, journal),
                };
                self.nodes[id as usize - 1].disk.fail_next(fault, under, 1);
            }
            _ => {}
        }
    }

    /// Stops a node and schedules its restart.
    fn take_down(&mut self, id: u64, how: impl FnOnce(&mut Node)) {
        let node = &mut self.nodes[id as usize - 1];
        let was_up = node.is_up();
        how(node);
        self.network.disconnect(id);
        let delay = if self.random.chance(30) {
            self.random.between(200, 1500)
        } else {
            self.random.between(1, 100)
        };
        if was_up || self.nodes[id as usize - 1].is_up() {
            self.schedule(self.now + delay, Event::Open(id));
        }
    }

    /// Kills a node's process and starts another.
    pub(super) fn restart(&mut self, id: u64) {
        self.take_down(id, |node| node.kill(false));
    }

    fn open(&mut self, id: u64) {
        let now_ms = EPOCH_MS + self.now as i64;
        let node = &mut self.nodes[id as usize - 1];
        if node.is_up() {
            return;
        }
        if node.open(&self.voters, self.durability, now_ms) && !node.has_failed() {
            let (start, end) = (node.incarnation, node.end());
            self.trace_event(&format!("{id} starts for the {start}. time, its log ends at {end}"));
            self.network.disconnect(id);
            return self.send_and_check(id);
        }
        self.trace_event(&format!("{id} cannot start"));
        self.count("starts that failed", 1);
        let node = &mut self.nodes[id as usize - 1];
        match self.faults.disks {
            true => node.cut_power(),
            false => node.kill(false),
        }
        self.schedule(self.now + 50, Event::Open(id));
    }

    pub(super) fn count(&mut self, what: &'static str, times: u64) {
        *self.counts.entry(what).or_default() += times;
    }

    fn trace_event(&mut self, event: &str) {
        if self.prints {
            println!("{:>6} {event}", self.now);
        }
        for byte in event.bytes().chain(self.now.to_be_bytes()) {
            self.trace = (self.trace ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    /// Hashes of all events and disk operations.
    pub(super) fn trace_hash(&self) -> Vec<u64> {
        let disks = self.nodes.iter().filter_map(|node| node.disk.trace_hash());
        disks.chain([self.trace]).collect()
    }
}

fn fault_name(fault: Fault) -> &'static str {
    match fault {
        Fault::ReadError => "read errors",
        Fault::NoDescriptor => "refused descriptors",
        Fault::ShortRead => "short reads",
        Fault::WriteError | Fault::CutError => "write errors",
        Fault::ShortWrite => "short writes",
        Fault::NoSpace => "full disks",
        Fault::SyncDataError | Fault::SyncDirError | Fault::SyncFilesystemError => "failed syncs",
        Fault::LostWrite => "lost writes",
        Fault::TornWrite => "torn writes",
        Fault::LostLength | Fault::ZeroTail => "wrong lengths",
        Fault::LostName => "lost names",
        Fault::CutWrite => "cut writes",
        Fault::Halt => "halts",
        Fault::CacheMiss | Fault::FlippedBit => "others",
    }
}
