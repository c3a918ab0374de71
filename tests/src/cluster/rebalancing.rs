//! Continuous rebalancing while brokers join, are cordoned or have long outages, and operators start and cancel
//! rebalances.
//!
//! Every partition change by the controller is checked. After the faults, cordoned and dead brokers must be drained,
//! the others must be balanced, and the controller must become idle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node::Node;
use node::metadata::Decision;
use node::metadata::features::WEIR;
use node::metadata::image::{Image, Partition as Assignment, ResourceType};
use node::metadata::rebalance::{Command, Job, Settings, carry_out, is_moving};
use node::metadata::record::{Record, TopicRecord};
use storage::journal::GroupId;
use uuid::Uuid;

use super::admin::has_stored_level;
use super::lossy_topic::FRAGILE;
use super::world::{Event, World};
use crate::simulation::{Broken, Random};

const PASS_MS: u64 = 100;
const SESSION_MS: u64 = 2_500;
const GRACE_MS: u64 = 1_500;
/// The controller counts as idle if it starts no job for this long.
const QUIET_PERIOD_MS: u64 = 2_000;
/// More moves than any run needs after its faults.
const MAX_MOVES: usize = 60;
/// A table and a topic without producers, which give the planner more to do: name, id and partitions.
const TABLE: (&str, u128, i32) = ("table", 90, 2);
const IDLE: (&str, u128, i32) = ("idle", 91, 3);

const OPERATOR_WINS: &str = "a rebalance does not change a partition that an operator is reassigning";
const RESPECTS_GRACE: &str = "a fenced broker keeps its replicas for the grace period";
const VALID_TARGET: &str = "a move keeps the replication factor and the racks, and goes to an active broker";

pub(super) struct Rebalancing {
    random: Random,
    settings: Settings,
    /// Earliest start time of nodes that join late or have a long outage.
    absent_until: BTreeMap<i32, u64>,
    /// Topics are created on nodes `1..=initial_nodes`.
    initial_nodes: i32,
    has_racks: bool,
    /// When each registration, by broker and epoch, was first seen fenced.
    fenced_since: BTreeMap<(i32, i64), u64>,
    /// The last observed job. `busy_ms` is when a job last ran or changed.
    last_job: Option<Job>,
    busy_ms: u64,
}

impl Rebalancing {
    /// The nodes beyond the first `initial_nodes` join later.
    pub(super) fn new(seed: u64, nodes: i32, initial_nodes: i32) -> Self {
        let mut random = Random::new(seed ^ 0xba1a_9ce5);
        let mut settings = weir_settings::rebalance_settings(&weir_settings::Settings::default());
        (settings.is_continuous, settings.interval_ms, settings.dead_broker_ms) = (true, 400, GRACE_MS);
        (settings.byte_tolerance, settings.stall_ms, settings.reserve_percent) = (3_000, 2_000, 0);
        settings.moves_per_broker = random.between(1, 4) as usize;
        let initial_nodes = random.between(initial_nodes as u64, initial_nodes.max(nodes - 1) as u64) as i32;
        let late = (initial_nodes + 1..=nodes).map(|id| (id, random.between(1_500, 5_000)));
        Rebalancing {
            absent_until: late.collect(),
            has_racks: random.percent(35),
            random,
            settings,
            initial_nodes,
            fenced_since: BTreeMap::new(),
            last_job: None,
            busy_ms: 0,
        }
    }

    pub(super) fn rack_of(&self, id: i32) -> Option<String> {
        self.has_racks.then(|| format!("rack-{}", id % 3))
    }
}

impl World {
    /// The number of nodes, counted from node 1, on which topics are created.
    pub(super) fn initial_nodes(&self) -> i32 {
        self.rebalancing
            .as_ref()
            .map_or(self.options.nodes, |it| it.initial_nodes)
    }

    /// Whether a node must not start yet. If so, its start is scheduled.
    pub(super) fn defers_start(&mut self, id: i32) -> bool {
        let until = self.rebalancing.as_ref().and_then(|it| it.absent_until.get(&id));
        let is_deferred = self.is_faulty && until.is_some_and(|until| self.now < *until);
        if is_deferred {
            self.at(self.now + PASS_MS, Event::Start(id));
        }
        is_deferred
    }

    /// Whether the operator leaves a partition with a replica on a lost node to the controller.
    pub(super) fn is_repaired_by_controller(&self, image: &Image, topic: &str, index: i32) -> bool {
        let group = image.topic(topic).map(|it| GroupId::new(it.id, index));
        // A rebuild cannot be reverted, and the controller has no other target if the remaining nodes are cordoned.
        let awaits_rebuild = |it: &Assignment| {
            self.dead_node
                .is_some_and(|id| it.adding_replicas.contains(&id) && it.isr.contains(&id))
        };
        let is_free = |group| {
            image
                .partition(group)
                .is_some_and(|it| !it.is_changing() || (is_moving(image, group) && !awaits_rebuild(it)))
        };
        self.rebalancing.is_some() && topic != FRAGILE && group.is_some_and(is_free)
    }

    /// A pass of rebalancing on every node.
    pub(super) fn rebalance(&mut self) -> Result<(), Broken> {
        self.at(self.now + PASS_MS, Event::Rebalance);
        if let Some(controller) = self.controller() {
            self.prepare_rebalancing(&controller);
            if self.is_faulty {
                self.disturb_rebalancing(&controller);
            }
        }
        for id in 1..=self.options.nodes {
            let member = self.member(id);
            if let Some(node) = member.node.clone().filter(|_| member.paused_until <= self.now) {
                self.rebalance_on(id, &node)?;
            }
        }
        self.send_all();
        Ok(())
    }

    fn rebalancing_state(&mut self) -> &mut Rebalancing {
        self.rebalancing
            .as_mut()
            .expect("only runs with this feature schedule the event")
    }

    /// Stores a level of `weir.version` and creates the extra topics.
    fn prepare_rebalancing(&self, controller: &Node) {
        _ = controller.propose(|image| -> Decision<()> {
            if !has_stored_level(image) {
                return Decision::from_iter((image.features().count() > 0).then(|| WEIR.at_max()));
            }
            let is_due = image.topic_count() > 0 && image.topic(TABLE.0).is_none();
            let topics = [TABLE, IDLE].into_iter().filter(|_| is_due);
            topics.flat_map(new_topic).collect()
        });
    }

    fn disturb_rebalancing(&mut self, controller: &Node) {
        let (now, nodes) = (self.now, self.options.nodes);
        let state = self.rebalancing_state();
        let command = match state.random.weighted(&[92, 2, 2, 2, 2]) {
            0 => return,
            1 => return self.toggle_cordon(),
            2 => {
                if state.absent_until.values().all(|until| *until < now) {
                    let id = state.random.between(1, nodes as u64) as i32;
                    state.absent_until.insert(id, now + state.random.between(3_000, 7_000));
                    self.stop(id, "a long outage", |member, _| member.kill(false));
                }
                return;
            }
            3 => Command::Start { bytes_per_second: None },
            _ => Command::Cancel,
        };
        let proposal = controller.propose(|image| carry_out(image, &command));
        if proposal.is_ok_and(|it| it.end.is_some()) {
            self.trace(|| format!("an operator sends {command:?} to the controller"));
            self.report.fault("a rebalance started or cancelled");
        }
    }

    fn rebalance_on(&mut self, id: i32, node: &Node) -> Result<(), Broken> {
        node.sessions().set_timeout(SESSION_MS);
        let (now, committed) = (self.now, Arc::clone(&node.image()));
        let state = self.rebalancing_state();
        for broker in committed.brokers().filter(|it| it.fenced) {
            state.fenced_since.entry((broker.id, broker.epoch)).or_insert(now);
        }
        let settings = state.settings.clone();
        let usage_of = |other: &i32| {
            let is_open = |pair| self.links.get(&pair).is_some_and(|link| link.is_open());
            let member = self.member(*other);
            let is_reached = *other == id || (is_open((id, *other)) && member.paused_until <= now);
            Some((*other, member.node.as_ref().filter(|_| is_reached)?.disk_usage()))
        };
        let before = uncommitted_image(node);
        node.rebalance(&settings, &|ids| ids.iter().filter_map(usage_of).collect());
        let Some((before, after)) = before.zip(uncommitted_image(node)) else {
            return Ok(());
        };
        self.observe_job(&after);
        for topic in after.topics().filter(|_| before.offset() != after.offset()) {
            for (new, index) in topic.partitions.iter().zip(0..) {
                let group = GroupId::new(topic.id, index);
                let Some(old) = before.partition(group).filter(|old| *old != new) else {
                    continue;
                };
                let what = format!("{}-{index} from {old:?} to {new:?}", topic.name);
                self.trace(|| format!("node {id} moves {what}"));
                self.report.outcome("partitions that a rebalance changed");
                if old.is_changing() && !old.is_only_rebuilding() && !is_moving(&before, group) {
                    return Err(Broken::new(OPERATOR_WINS, what));
                }
                self.check_move(&committed, old, new)
                    .map_err(|it| Broken::new(it, what))?;
            }
        }
        Ok(())
    }

    /// The invariant that a move breaks, if any.
    fn check_move(&mut self, image: &Image, old: &Assignment, new: &Assignment) -> Result<(), &'static str> {
        let is_revert = old.is_changing() && new.target().all(|id| old.replicas.contains(&id));
        let (old, new): (Vec<i32>, Vec<i32>) = (old.target().collect(), new.target().collect());
        let is_active = |id: &&i32| image.broker(**id).is_some_and(|it| !it.fenced) && !image.is_cordoned(**id);
        let racks = |ids: &[i32]| {
            let racks = ids
                .iter()
                .filter(is_active)
                .map(|id| image.broker(*id).map(|it| &it.rack));
            racks.collect::<BTreeSet<_>>().len()
        };
        let mut added = new.iter().filter(|id| !old.contains(id));
        let is_valid = is_revert || (racks(&new) >= racks(&old) && added.all(|id| is_active(&id)));
        if old.len() != new.len() || !is_valid {
            return Err(VALID_TARGET);
        }
        let removed = old.iter().filter(|id| !new.contains(id) && !image.is_cordoned(**id));
        for broker in removed.filter_map(|id| image.broker(*id)).filter(|it| it.fenced) {
            let since = self.rebalancing_state().fenced_since[&(broker.id, broker.epoch)];
            // A node's clock may be fast.
            if self.now - since < GRACE_MS * 9 / 10 {
                return Err(RESPECTS_GRACE);
            }
            self.report.outcome("replicas moved off a dead broker");
        }
        Ok(())
    }

    fn observe_job(&mut self, image: &Image) {
        let (now, job) = (self.now, Job::of(image));
        let state = self.rebalancing_state();
        if job.as_ref().is_some_and(Job::is_running) {
            state.busy_ms = now;
        }
        if state.last_job != job {
            (state.last_job, state.busy_ms) = (job.clone(), now);
            self.trace(|| format!("the rebalance is {job:?}"));
        }
    }

    /// Waits until the cluster is balanced and the controller starts no new job.
    pub(super) fn await_balance(&mut self) -> Result<(), Broken> {
        let begun = self.now;
        let is_balanced = |world: &World| world.controller().is_some_and(|it| world.is_balanced(&it.image()));
        let is_resting = |world: &World| {
            let state = world.rebalancing.as_ref();
            state.is_some_and(|it| world.now >= it.busy_ms.max(begun) + QUIET_PERIOD_MS)
        };
        // Moves may run one at a time, so each has the whole time limit.
        let progress = |world: &World| Some(world.rebalancing.as_ref()?.last_job.as_ref()?.moved);
        for _ in 0..MAX_MOVES {
            let before = progress(self);
            self.wait_until("not balanced", |it| is_balanced(it) || progress(it) != before)?;
        }
        self.wait_until("rebalancing does not finish", |it| is_resting(it) && is_balanced(it))
    }

    fn is_balanced(&self, image: &Image) -> bool {
        let is_active = |id: &i32| self.dead_node != Some(*id) && !image.is_cordoned(*id);
        let active: Vec<i32> = image.replica_hosts().map(|it| it.id).filter(is_active).collect();
        let partitions = || image.topics().flat_map(|topic| &topic.partitions);
        let is_placed = |it: &Assignment| {
            !it.is_changing() && (it.replicas.iter().all(is_active) || active.iter().all(|id| it.replicas.contains(id)))
        };
        let counts = || {
            active
                .iter()
                .map(|id| partitions().filter(|it| it.replicas.contains(id)).count())
        };
        // No plan starts for a small difference.
        let spread = counts().max().unwrap_or(0) - counts().min().unwrap_or(0);
        let has_racks = self.rebalancing.as_ref().is_some_and(|it| it.has_racks);
        partitions().all(is_placed) && (has_racks || spread <= 4)
    }
}

/// The image including uncommitted records, if the node is the controller.
fn uncommitted_image(node: &Node) -> Option<Image> {
    let proposal = node
        .is_controller()
        .then(|| node.propose(|image| Decision::without_records(image.clone())));
    Some(proposal?.ok()?.response)
}

fn new_topic((name, id, partitions): (&str, u128, i32)) -> Vec<Record> {
    let (name, topic_id) = (name.to_owned(), Uuid::from_u128(id));
    let enabled = "true".to_owned();
    let as_table = (name == TABLE.0).then(|| Record::config(ResourceType::Topic, &name, "kv.enable", Some(&enabled)));
    let partition = Assignment::created(&[1, 2, 3], &[1, 2, 3]);
    let partitions = (0..partitions).map(|index| Record::Partition(partition.record(topic_id, index)));
    let topic = Record::Topic(TopicRecord { name, topic_id });
    [topic].into_iter().chain(as_table).chain(partitions).collect()
}
