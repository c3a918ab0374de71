//! Transactions under all faults of the cluster.
//!
//! Coordinators, partitions, the cleaner, partition verification and marker delivery are the broker's own. Clients reach a [`handler`]
//! over a simulated [`wire`]. [`producer`]s and [`consumer`]s tell the [`ledger`] what they do and see, and that knows what cannot be.
//! When the faults are over nothing may hang: no transaction is open in any replica, and no offset is pending.

mod consumer;
mod handler;
mod ledger;
mod producer;
mod wire;

use std::rc::Rc;

use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use node::{Isolation, Visible};
use weir_coordinator::transaction::{Shard, TransactionConfig};

use super::stage::{Host, Place, TURN_MS, Tasks};
use super::world::{Event, World};
use crate::simulation::Broken;
use ledger::{Ledger, Pass};
use producer::Client;

type Stage = super::stage::Stage<Ledger>;

const COMPACTED: &str = "compacted";
/// The topics of such a run, and how many partitions each has.
pub(super) const TOPICS: [(&str, i32); 4] = [
    ("a", 2),
    (COMPACTED, 1),
    (CONSUMER_OFFSETS_TOPIC, 1),
    (TRANSACTION_STATE_TOPIC, 1),
];
/// The transactional ids that are always in use, and whether each speaks version 2. The aged ones begin near their last epoch.
const FRESH: [(&str, bool); 2] = [("old", false), ("new", true)];
const AGED: [(&str, bool); 2] = [("aged-old", false), ("aged-new", true)];
const ID_EXPIRATION_MS: u64 = 1_500;
const ISOLATIONS: [Isolation; 2] = [Isolation::Committed, Isolation::Uncommitted];
const NOTHING_HANGS: &str = "without faults every transaction ends, in all its partitions";

/// What the coordinators obey.
pub(super) fn config() -> TransactionConfig {
    TransactionConfig {
        id_expiration_ms: ID_EXPIRATION_MS,
        grace_ms: 500,
        ..TransactionConfig::default()
    }
}

fn data_places() -> [Place; 3] {
    [("a".into(), 0), ("a".into(), 1), (COMPACTED.into(), 0)]
}

/// All that a run has for them.
pub(super) struct Transactions {
    stage: Rc<Stage>,
    tasks: Tasks,
}

impl Transactions {
    pub(super) fn new(seed: u64) -> Self {
        let stage = Stage::new(seed, Ledger::default());
        for (id, bumps_epoch) in FRESH {
            Client::start(&stage, id.into(), bumps_epoch, None, 0);
        }
        let aged = AGED.map(|(id, bumps_epoch)| (id.into(), bumps_epoch));
        stage.spawn(None, producer::start_aged(stage.clone(), aged));
        stage.spawn(None, producer::start_passers_by(stage.clone()));
        stage.spawn(None, consumer::watch_offsets(stage.clone()));
        for place in data_places() {
            for isolation in ISOLATIONS {
                stage.spawn(None, consumer::consume(stage.clone(), place.clone(), isolation));
            }
        }
        Transactions {
            stage,
            tasks: Tasks::default(),
        }
    }

    /// How many commits were acknowledged to each id that is always in use.
    pub(super) fn commits(&self) -> Vec<u64> {
        let ledger = self.stage.ledger.borrow();
        FRESH.iter().chain(&AGED).map(|(id, _)| ledger.commits(id)).collect()
    }

    pub(super) fn end_process(&mut self, id: i32) {
        self.tasks.end_process(&self.stage, id);
    }

    /// Lets every task go on as far as it can.
    fn turn(&mut self, hosts: &[Host]) {
        let stage = &self.stage;
        for host in hosts.iter().filter(|host| !host.is_paused) {
            if stage.now.get().is_multiple_of(5 * TURN_MS) {
                host.coordinators.tick();
            }
        }
        self.tasks.turn(stage, hosts);
    }
}

impl World {
    /// See [`Event::Transact`].
    pub(super) fn transact(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.transactions.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        let hosts = self.set_stage(&stage);
        self.transactions.as_mut().expect("just seen").turn(&hosts);
        drop(hosts);
        self.clear_stage(&stage, Event::Transact)
    }

    /// The producers go, in the middle of whatever they do. All that they leave has to end by itself.
    pub(super) fn close_transactions(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.transactions.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        let is_idle = |world: &World| world.transactions.as_ref().is_some_and(|it| it.tasks.is_empty());
        stage.is_closing.set(true);
        self.wait_until("a transaction does not end", |world| {
            is_idle(world) && world.are_transactions_complete()
        })?;
        for id in stage.ledger.borrow().ids() {
            stage.spawn(None, consumer::await_stable_offset(stage.clone(), id));
        }
        self.run_until(self.now + 2 * TURN_MS)?;
        self.wait_until("an offset stays pending", is_idle)
    }

    /// Whether the coordinator has nothing open, and owes no marker.
    fn are_transactions_complete(&self) -> bool {
        let nodes = self.members.iter().filter_map(|member| member.coordinators.as_ref());
        let coordinators = nodes.filter_map(|it| it.transactions.of_partition(0));
        let is_complete = |shard: &Shard| shard.all().all(|(_, stored)| stored.partitions.is_empty());
        let serving: Vec<bool> = coordinators.filter_map(|it| it.read(is_complete).ok()).collect();
        serving == [true]
    }

    /// In the end, when all replicas are equal: each is read as a whole.
    pub(super) fn audit_transactions(&self) -> Result<(), Broken> {
        let Some(transactions) = &self.transactions else {
            return Ok(());
        };
        let mut ledger = transactions.stage.ledger.borrow_mut();
        for (id, partition) in self.sound_replicas() {
            let Visible { committed, stable } = Visible::of(partition.reader());
            if stable.offset != committed.offset {
                let what = format!("{partition} of node {id} is stable up to {stable:?}, of {committed:?}");
                return Err(Broken::new(NOTHING_HANGS, what));
            }
            let place = (partition.topic.clone(), partition.id.partition);
            for isolation in ISOLATIONS.into_iter().filter(|_| data_places().contains(&place)) {
                let mut pass = Pass::new(&place, isolation, partition.start_offset());
                while consumer::fetch(&partition, &mut pass, 1 << 20, &mut ledger)? {}
                // What it has not got by now it never gets.
                pass.until = i64::MAX;
                ledger.passes.push(pass);
            }
        }
        ledger.audit()
    }
}
