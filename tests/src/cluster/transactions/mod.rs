//! Transactions under all faults of the cluster.
//!
//! The coordinators, partitions, log cleaner, partition verification and marker delivery are the real code. Clients
//! reach a [`handler`] over a simulated [`wire`]. [`producer`]s and [`consumer`]s record their history in the
//! [`ledger`], which checks the invariants. After the faults end, no replica may have an open transaction and no offset
//! may be pending.

mod consumer;
mod handler;
mod ledger;
mod producer;
mod wire;

use std::rc::Rc;

use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use node::{Isolation, Visible};
use weir_coordinator::transaction::{Shard, TransactionConfig};

use super::executor::{Host, POLL_INTERVAL_MS, Tasks, TopicPartition};
use super::world::{Event, World};
use crate::simulation::Broken;
use ledger::{Ledger, Scan};
use producer::Client;

type Stage = super::executor::Stage<Ledger>;

const COMPACTED: &str = "compacted";
/// The topics of a run with transactions, and their partition counts.
pub(super) const TOPICS: [(&str, i32); 4] = [
    ("a", 2),
    (COMPACTED, 1),
    (CONSUMER_OFFSETS_TOPIC, 1),
    (TRANSACTION_STATE_TOPIC, 1),
];
/// The permanent transactional ids, and whether each uses version 2. `AGED` ids start near the last epoch.
const FRESH: [(&str, bool); 2] = [("old", false), ("new", true)];
const AGED: [(&str, bool); 2] = [("aged-old", false), ("aged-new", true)];
const ID_EXPIRATION_MS: u64 = 1_500;
const ISOLATIONS: [Isolation; 2] = [Isolation::Committed, Isolation::Uncommitted];
const NOTHING_HANGS: &str = "without faults every transaction ends, in all its partitions";

pub(super) fn config() -> TransactionConfig {
    TransactionConfig {
        id_expiration_ms: ID_EXPIRATION_MS,
        grace_ms: 500,
        ..TransactionConfig::default()
    }
}

fn data_partitions() -> [TopicPartition; 3] {
    [("a".into(), 0), ("a".into(), 1), (COMPACTED.into(), 0)]
}

/// The state and tasks of the transactional clients.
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
        stage.spawn(None, producer::spawn_short_lived(stage.clone()));
        stage.spawn(None, consumer::watch_offsets(stage.clone()));
        for tp in data_partitions() {
            for isolation in ISOLATIONS {
                stage.spawn(None, consumer::consume(stage.clone(), tp.clone(), isolation));
            }
        }
        Transactions {
            stage,
            tasks: Tasks::default(),
        }
    }

    /// The number of acknowledged commits of each permanent transactional id.
    pub(super) fn commits(&self) -> Vec<u64> {
        let ledger = self.stage.ledger.borrow();
        FRESH.iter().chain(&AGED).map(|(id, _)| ledger.commits(id)).collect()
    }

    pub(super) fn end_process(&mut self, id: i32) {
        self.tasks.end_process(&self.stage, id);
    }

    /// Ticks the coordinators and polls all tasks.
    fn tick(&mut self, hosts: &[Host]) {
        let stage = &self.stage;
        for host in hosts.iter().filter(|host| !host.is_paused) {
            if stage.now.get().is_multiple_of(5 * POLL_INTERVAL_MS) {
                host.coordinators.tick();
            }
        }
        self.tasks.poll_all(stage, hosts);
    }
}

impl World {
    /// Handles [`Event::TickTransactions`].
    pub(super) fn tick_transactions(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.transactions.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        let hosts = self.prepare_poll(&stage);
        self.transactions.as_mut().expect("just seen").tick(&hosts);
        drop(hosts);
        self.finish_poll(&stage, Event::TickTransactions)
    }

    /// Stops the producers abruptly. Their open transactions must end without them.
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
        self.run_until(self.now + 2 * POLL_INTERVAL_MS)?;
        self.wait_until("an offset stays pending", is_idle)
    }

    /// Whether the coordinator has no open transactions and no markers left to write.
    fn are_transactions_complete(&self) -> bool {
        let nodes = self.members.iter().filter_map(|member| member.coordinators.as_ref());
        let coordinators = nodes.filter_map(|it| it.transactions.of_partition(0));
        let is_complete = |shard: &Shard| shard.all().all(|(_, stored)| stored.partitions.is_empty());
        let serving: Vec<bool> = coordinators.filter_map(|it| it.read(is_complete).ok()).collect();
        serving == [true]
    }

    /// Final check, after the replicas have converged: reads each replica in full.
    pub(super) fn audit_transactions(&self) -> Result<(), Broken> {
        let Some(transactions) = &self.transactions else {
            return Ok(());
        };
        let mut ledger = transactions.stage.ledger.borrow_mut();
        for (id, partition) in self.healthy_replicas() {
            let Visible { committed, stable } = Visible::of(partition.reader());
            if stable.offset != committed.offset {
                let what = format!("{partition} of node {id} is stable up to {stable:?}, of {committed:?}");
                return Err(Broken::new(NOTHING_HANGS, what));
            }
            let tp = (partition.topic.clone(), partition.id.partition);
            for isolation in ISOLATIONS.into_iter().filter(|_| data_partitions().contains(&tp)) {
                let mut scan = Scan::new(&tp, isolation, partition.start_offset());
                while consumer::fetch(&partition, &mut scan, 1 << 20, &mut ledger)? {}
                // The read is complete, so any record not yet delivered is missing.
                scan.until = i64::MAX;
                ledger.scans.push(scan);
            }
        }
        ledger.audit()
    }
}
