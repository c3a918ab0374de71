//! Simulates a topic that may be tiered, compacted or a [`table`], and whose [`settings`] change. The nodes share a
//! simulated object store, which has its own faults.
//!
//! A run has one partition, and sometimes a transient topic. The [`model`] holds every committed record. It is compared
//! with what replicas serve ([`readers`]), the store's contents ([`objects`]), and the remote pointers and log start
//! offsets ([`replicas`]). The [`faults`] sometimes begin with a scripted scenario ([`scenarios`]). Afterwards everything
//! must catch up ([`recovery`]).

mod faults;
mod model;
mod objects;
mod plan;
mod process;
mod producer;
mod readers;
mod recovery;
mod replicas;
mod scenarios;
mod settings;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use node::metadata::features::WEIR;
use node::metadata::image::Image;
use storage::journal::GroupId;
use tiered_storage::simulated::{SimulatedRuntime, SimulatedStore};
use tiered_storage::{Bucket, Keys};

use super::admin::has_stored_level;
use super::world::{Event, World};
use crate::simulation::{Broken, Random};
use faults::Deletion;
use model::{Model, Policy};
use objects::Objects;
use plan::Plan;
pub use plan::Workload;
pub(super) use plan::scripted_workload;
pub(super) use process::Process;

/// The interval at which the object store, the nodes' tasks and the clients run.
const TICK_MS: u64 = 8;

/// The object store and the expected state of each partition.
pub(super) struct Tiering {
    plan: Plan,
    /// Runs the store's requests, which outlive the nodes.
    runtime: Arc<SimulatedRuntime>,
    store: SimulatedStore,
    /// The store that a node with a misconfigured bucket reaches. It is empty or belongs to another cluster.
    wrong_store: SimulatedStore,
    keys: Option<Arc<dyn Keys>>,
    /// Fault-free access to the store, for checks.
    bucket: Bucket,
    logs: BTreeMap<GroupId, Log>,
    deletion: Option<Deletion>,
    is_producing: bool,
    /// Minimum size of new values.
    value_bytes: usize,
    /// Whether a leader has a reason to report that the store does not match its log.
    may_diverge: bool,
    /// Whether tiering was ever disabled, which permits deleting the remote log.
    may_disable: bool,
    /// The offset of the newest metadata that the model has seen.
    settings_offset: i64,
}

/// The expected state of one partition.
#[derive(Default)]
struct Log {
    model: Model,
    objects: Objects,
    /// The lowest log start offset that the current leader may report. `min_start` is the bound for its successor.
    leader_start: i64,
    min_start: i64,
    /// The highest log start offset that any replica may report.
    max_start: i64,
    /// The highest epoch in which a leader was established.
    established: i32,
    /// Whether the topic's deletion was proposed.
    is_deleting: bool,
}

impl Tiering {
    pub(super) fn new(seed: u64, workload: Workload, nodes: i32) -> Self {
        let mut random = Random::new(!seed);
        let (plan, runtime) = (
            Plan::new(seed, workload, nodes, &mut random),
            SimulatedRuntime::new(seed),
        );
        let store = SimulatedStore::new(runtime.clone());
        let (keys, cipher) = plan.is_encrypted.then(process::keys).unzip();
        let tiering = Tiering {
            bucket: Bucket::new(Arc::new(store.direct())).with_cipher(cipher),
            wrong_store: SimulatedStore::new(runtime.clone()),
            plan,
            runtime,
            store,
            keys,
            logs: BTreeMap::new(),
            deletion: None,
            is_producing: true,
            value_bytes: 0,
            may_diverge: false,
            may_disable: false,
            settings_offset: -1,
        };
        tiering.add_foreign_objects(random.percent(50));
        tiering.store.set_faults(faults::HEALTHY);
        tiering
    }

    fn log_of(&mut self, group: GroupId, topic: &str) -> &mut Log {
        self.logs.entry(group).or_insert_with(|| Log {
            model: Model::new(match topic == self.plan.topic {
                true => self.plan.policy,
                false => Policy::default(),
            }),
            ..Log::default()
        })
    }
}

impl World {
    fn tiering(&mut self) -> &mut Tiering {
        self.tiering.as_mut().expect("the run has tiered topics")
    }

    fn plan(&self) -> &Plan {
        &self.tiering.as_ref().expect("the run has tiered topics").plan
    }

    /// Runs the fault phase and the recovery phase.
    pub(super) fn run_tiered(&mut self) -> Result<(), Broken> {
        let plan = format!("{:?}", self.plan());
        self.trace(|| plan);
        self.at(1, Event::Tiering);
        self.step_until("the topic has a leader", |world| world.main_leader().is_some())?;
        let has_scenario = self.run_tiered_scenario()?;
        let until = self.now + self.options.faulty_ms / if has_scenario { 4 } else { 1 };
        while self.now < until {
            let pause = self.random.between(20, 500);
            self.run_until(self.now + pause)?;
            self.check_rows()?;
            self.tiering_fault();
        }
        self.run_tiered_recovery()
    }

    /// Advances the object store, the nodes' tasks and the clients by one tick.
    pub(super) fn tick_tiering(&mut self) -> Result<(), Broken> {
        self.at(self.now + TICK_MS, Event::Tiering);
        let now = self.now;
        self.tiering().runtime.advance_to(now);
        self.check_store_changes()?;
        for id in 1..=self.options.nodes {
            self.with_member(id, |member, _| member.tiering.as_ref().is_some_and(Process::run))?;
            self.read_tiers(id)?;
        }
        self.poll_deletion();
        self.produce_tiered()
    }

    /// Stores a level of `weir.version`, and returns whether topics may be tiered.
    pub(super) fn allow_tiering(&self, controller: &node::Node) -> bool {
        let is_due = |image: &Image| self.tiering.is_some() && !has_stored_level(image);
        if !is_due(&controller.image()) {
            return true;
        }
        _ = controller.propose(|image| is_due(image).then(|| WEIR.at_max()).into_iter().collect());
        false
    }

    /// The newest leader of the permanent topic.
    fn main_leader(&self) -> Option<(i32, Arc<node::Partition>)> {
        let leaders = self.leaders_of(self.plan().topic, 0).into_iter();
        leaders.max_by_key(|(_, it)| it.leader_epoch())
    }
}
