//! Transactions under all faults of the cluster.
//!
//! Coordinators, partitions and the cleaner are the broker's own. What joins them there needs sockets, so [`brokers`] does the same over
//! a simulated [`wire`]. [`producer`]s and [`consumer`]s tell the [`ledger`] what they do and see, and that knows what cannot be.
//! When the faults are over nothing may hang: no transaction is open in any replica, and no offset is pending.

mod brokers;
mod consumer;
mod ledger;
mod producer;
mod stage;
mod wire;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Context, Waker};

use broker::coordinator::Orders;
use broker::transaction::{Shard, TransactionConfig};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use node::{Isolation, Visible};

use super::world::{Event, World};
use crate::simulation::Broken;
use brokers::Broker;
use ledger::Pass;
use producer::Client;
use stage::{Host, Place, Stage, Task};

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
/// Between two turns of the tasks.
const TURN_MS: u64 = 2;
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
    tasks: Vec<Task>,
    /// Of each node, in its present life.
    orders: BTreeMap<i32, Orders<Shard>>,
}

impl Transactions {
    pub(super) fn new(seed: u64) -> Self {
        let stage = Stage::new(seed);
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
        let tasks = stage.spawned.take();
        Transactions {
            stage,
            tasks,
            orders: BTreeMap::new(),
        }
    }

    /// How many commits were acknowledged to each id that is always in use.
    pub(super) fn commits(&self) -> Vec<u64> {
        let ledger = self.stage.ledger.borrow();
        FRESH.iter().chain(&AGED).map(|(id, _)| ledger.commits(id)).collect()
    }

    /// Lets every task go on as far as it can.
    fn turn(&mut self, hosts: Vec<Host>) {
        let stage = &self.stage;
        for host in hosts.iter().filter(|host| !host.is_paused) {
            if let Some(orders) = host.coordinators.transactions.take_orders() {
                self.orders.insert(host.id, orders);
            }
            if stage.now.get().is_multiple_of(5 * TURN_MS) {
                host.coordinators.tick();
            }
            let orders = self.orders.get_mut(&host.id).expect("they are taken in each life");
            while let Ok((orderer, order)) = orders.try_recv() {
                let (own, id) = (stage.clone(), host.id);
                stage.spawn(Some((id, host.life)), async move {
                    Broker { stage: &own, id }.carry_out(orderer, order).await;
                });
            }
        }
        stage.hosts.replace(hosts.clone());
        let mut context = Context::from_waker(Waker::noop());
        self.tasks.append(&mut stage.spawned.borrow_mut());
        self.tasks.retain_mut(|task| {
            let home = task.home.map(|home| hosts.iter().find(|it| (it.id, it.life) == home));
            match home {
                Some(None) => false,
                Some(Some(host)) if host.is_paused => true,
                _ => task.future.as_mut().poll(&mut context).is_pending(),
            }
        });
        self.tasks.append(&mut stage.spawned.borrow_mut());
        stage.hosts.take();
    }
}

impl World {
    /// See [`Event::Transact`].
    pub(super) fn transact(&mut self) -> Result<(), Broken> {
        let Some(transactions) = &mut self.transactions else {
            return Ok(());
        };
        let stage = transactions.stage.clone();
        stage.now.set(self.now);
        stage.is_faulty.set(self.is_faulty);
        let closed = self.links.iter().filter(|(_, link)| !link.is_open());
        stage.closed_ways.replace(closed.map(|(way, _)| *way).collect());
        let hosts = self.members.iter().filter_map(|member| {
            Some(Host {
                id: member.id,
                life: member.life,
                is_paused: member.paused_until > self.now,
                is_damaged: member.is_damaged,
                node: member.node.clone()?,
                coordinators: member.coordinators.clone()?,
            })
        });
        transactions.turn(hosts.collect());
        for line in stage.lines.take() {
            self.say(|| line);
        }
        for outcome in stage.outcomes.take() {
            self.report.outcome(outcome);
        }
        if let Some(id) = stage.to_restart.take() {
            self.stop(id, "killed", |member, _| member.kill(false));
            self.at(self.now + 1, Event::Start(id));
        }
        if stage.wants_strike.take() {
            self.strike_coordinators();
        }
        self.at(self.now + TURN_MS, Event::Transact);
        stage.broken.take().map_or(Ok(()), Err)
    }

    /// A fault that is aimed at coordinators. They are back soon, with a checkpoint where they were stopped in order.
    pub(super) fn strike_coordinators(&mut self) {
        let topic = match self.random.percent(50) {
            true => TRANSACTION_STATE_TOPIC,
            false => CONSUMER_OFFSETS_TOPIC,
        };
        let is_orderly = self.random.percent(50);
        let struck: Vec<i32> = match is_orderly {
            true => (1..=self.options.nodes).collect(),
            false => self.leaders_of(topic, 0).iter().map(|(id, _)| *id).collect(),
        };
        for id in struck {
            match is_orderly {
                true => self.stop(id, "stopped in order", |member, _| member.stop()),
                false => self.lose_power(id),
            }
            let after = self.random.between(1, 100);
            self.at(self.now + after, Event::Start(id));
        }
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
