//! A single-threaded executor for clients and the brokers' background tasks, driven by the simulated clock.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use node::{Node, Partition};
use storage::journal::GroupId;
use weir_coordinator::coordinator::Coordinators;
use weir_coordinator::service::{share, transaction};
use weir_coordinator::share::Rules;

use super::broker::SimulatedBroker;
use super::world::{Event, World};
use crate::simulation::{Broken, Random};

/// The interval at which tasks are polled.
pub(super) const POLL_INTERVAL_MS: u64 = 2;

pub(super) type TopicPartition = (Arc<str>, i32);

/// A running or paused node.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) id: i32,
    pub(super) incarnation: u64,
    pub(super) is_paused: bool,
    /// Whether synced data on the node's disk was corrupted.
    pub(super) is_corrupt: bool,
    pub(super) node: Arc<Node>,
    pub(super) coordinators: Arc<Coordinators>,
}

impl Host {
    pub(super) fn partition(&self, (topic, index): &TopicPartition) -> Option<Arc<Partition>> {
        self.node.topics().partition(topic, *index)
    }
}

struct Task {
    /// The owning node and incarnation; `None` for a client. The task pauses and ends with that process.
    owner: Option<(i32, u64)>,
    future: Pin<Box<dyn Future<Output = ()>>>,
    /// Broker tasks are polled only when woken, to expose lost wake-ups. Other tasks are polled on every tick.
    woken: Option<Arc<Woken>>,
    /// The task runs until its process ends.
    is_permanent: bool,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Task {
    fn of_broker(host: &Host, future: Pin<Box<dyn Future<Output = ()>>>, is_permanent: bool) -> Self {
        Task {
            owner: Some((host.id, host.incarnation)),
            future,
            woken: Some(Arc::new(Woken(AtomicBool::new(true)))),
            is_permanent,
        }
    }

    /// Returns whether the task is still pending.
    fn poll(&mut self) -> bool {
        let waker = match &self.woken {
            Some(woken) if !woken.0.swap(false, Relaxed) => return true,
            Some(woken) => Waker::from(woken.clone()),
            None => Waker::noop().clone(),
        };
        self.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
    }
}

/// All running tasks. They hold an `Rc` to their `Stage`, so storing them there would create a cycle.
#[derive(Default)]
pub(super) struct Tasks(Vec<Task>);

impl Tasks {
    /// Whether all tasks that can end have ended.
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|task| task.is_permanent)
    }

    /// Polls every runnable task once.
    pub(super) fn poll_all<L: 'static>(&mut self, stage: &Rc<Stage<L>>, hosts: &[Host]) {
        stage.hosts.replace(hosts.to_vec());
        for host in hosts {
            let mut brokers = stage.brokers.borrow_mut();
            let broker = brokers.entry(host.id).or_insert_with(|| {
                let broker = SimulatedBroker::new(host, stage.share_rules.borrow().clone());
                self.0
                    .push(Task::of_broker(host, Box::pin(transaction::run_orders(&broker)), true));
                self.0
                    .push(Task::of_broker(host, Box::pin(share::run_orders(&broker)), true));
                broker
            });
            broker.fire_timers();
        }
        self.0.append(&mut stage.spawned.borrow_mut());
        self.0.retain_mut(|task| {
            let owner = task
                .owner
                .map(|owner| hosts.iter().find(|it| (it.id, it.incarnation) == owner));
            match owner {
                Some(None) => false,
                Some(Some(host)) if host.is_paused => true,
                _ => task.poll(),
            }
        });
        for host in hosts {
            let brokers = stage.brokers.borrow();
            let mut mailbox = brokers[&host.id].mailbox();
            self.0
                .extend(mailbox.tasks.drain(..).map(|task| Task::of_broker(host, task, false)));
            for call in mailbox.calls.drain(..) {
                stage.spawn(Some((host.id, host.incarnation)), stage.clone().complete(host.id, call));
            }
        }
        self.0.append(&mut stage.spawned.borrow_mut());
        stage.hosts.take();
    }

    /// Drops a node's broker and tasks, which would otherwise keep its process alive.
    pub(super) fn end_process<L>(&mut self, stage: &Stage<L>, id: i32) {
        self.0.retain(|task| task.owner.is_none_or(|(owner, _)| owner != id));
        stage.brokers.borrow_mut().remove(&id);
    }
}

/// The context shared by tasks: their view of the simulation and their queued effects. They record their history in the
/// ledger `L`.
pub(super) struct Stage<L> {
    pub(super) now: Cell<u64>,
    pub(super) is_faulty: Cell<bool>,
    /// Tells the clients to exit, even in the middle of their work.
    pub(super) is_closing: Cell<bool>,
    /// Set only while tasks are polled, so that it does not keep a stopped node alive.
    pub(super) hosts: RefCell<Vec<Host>>,
    /// The brokers of the running nodes, by node id.
    pub(super) brokers: RefCell<BTreeMap<i32, Arc<SimulatedBroker>>>,
    /// The settings of all share groups.
    pub(super) share_rules: RefCell<Rules>,
    /// Committed batches of dead letters that the ledger has not seen yet.
    pub(super) dead_letters: RefCell<Vec<Bytes>>,
    /// The (from, to) node pairs whose link is down.
    blocked_links: RefCell<BTreeSet<(i32, i32)>>,
    pub(super) ledger: RefCell<L>,
    last_producer_id: Cell<i64>,
    spawned: RefCell<Vec<Task>>,
    trace_lines: RefCell<Vec<String>>,
    outcomes: RefCell<Vec<&'static str>>,
    /// A node to kill and restart immediately.
    pub(super) to_restart: Cell<Option<i32>>,
    /// A partition leader to pause until a successor is elected. It learns of the election only after a delay.
    pub(super) to_depose: Cell<Option<(i32, GroupId)>>,
    /// Set by a task at a critical moment, to make the coordinators fail right then.
    pub(super) wants_coordinator_restart: Cell<bool>,
    pub(super) violation: Cell<Option<Broken>>,
    random: RefCell<Random>,
}

impl<L> Stage<L> {
    pub(super) fn new(seed: u64, ledger: L) -> Rc<Self> {
        Rc::new(Stage {
            now: Cell::new(0),
            is_faulty: Cell::new(true),
            is_closing: Cell::new(false),
            hosts: RefCell::default(),
            brokers: RefCell::default(),
            share_rules: RefCell::default(),
            dead_letters: RefCell::default(),
            blocked_links: RefCell::default(),
            ledger: RefCell::new(ledger),
            last_producer_id: Cell::new(10_000),
            spawned: RefCell::default(),
            trace_lines: RefCell::default(),
            outcomes: RefCell::default(),
            to_restart: Cell::new(None),
            to_depose: Cell::new(None),
            wants_coordinator_restart: Cell::new(false),
            violation: Cell::new(None),
            random: RefCell::new(Random::new(seed)),
        })
    }

    pub(super) fn spawn(&self, owner: Option<(i32, u64)>, future: impl Future<Output = ()> + 'static) {
        let future = Box::pin(future);
        self.spawned.borrow_mut().push(Task {
            owner,
            future,
            woken: None,
            is_permanent: false,
        });
    }

    pub(super) fn host(&self, id: i32) -> Option<Host> {
        self.hosts.borrow().iter().find(|host| host.id == id).cloned()
    }

    /// A random node that matches the predicate.
    pub(super) fn random_host(&self, predicate: impl Fn(&Host) -> bool) -> Option<Host> {
        let hosts = self.hosts.borrow();
        let fitting: Vec<&Host> = hosts.iter().filter(|host| predicate(host)).collect();
        self.pick(&fitting).cloned()
    }

    pub(super) fn new_producer_id(&self) -> i64 {
        self.last_producer_id.set(self.last_producer_id.get() + 1);
        self.last_producer_id.get()
    }

    pub(super) fn between(&self, low: u64, high: u64) -> u64 {
        self.random.borrow_mut().between(low, high)
    }

    pub(super) fn percent(&self, chance: u64) -> bool {
        self.random.borrow_mut().percent(chance)
    }

    /// Like `percent`, but always false after the fault phase.
    pub(super) fn fault_chance(&self, chance: u64) -> bool {
        self.is_faulty.get() && self.percent(chance)
    }

    pub(super) fn pick<T: Clone>(&self, choices: &[T]) -> Option<T> {
        self.random.borrow_mut().pick(choices).cloned()
    }

    pub(super) fn trace(&self, line: String) {
        self.trace_lines.borrow_mut().push(line);
    }

    pub(super) fn count(&self, outcome: &'static str) {
        self.outcomes.borrow_mut().push(outcome);
    }

    /// Runs a check on the ledger. A violation ends the run.
    pub(super) fn check(&self, check: impl FnOnce(&mut L) -> Result<(), Broken>) {
        if let Err(broken) = check(&mut self.ledger.borrow_mut()) {
            self.violation.set(self.violation.take().or(Some(broken)));
        }
    }

    pub(super) async fn sleep(&self, ms: u64) {
        self.within(ms, || None::<()>).await;
    }

    /// Polls until `poll` returns `Some`, for at most `ms`.
    pub(super) async fn within<T>(&self, ms: u64, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
        let until = self.now.get() + ms;
        poll_fn(|_| match poll() {
            None if self.now.get() < until => Poll::Pending,
            found => Poll::Ready(found),
        })
        .await
    }

    /// Simulates a message's network delay, and returns whether it arrives. `link` is `None` for client traffic.
    pub(super) async fn transmit(&self, link: Option<(i32, i32)>) -> bool {
        if link.is_some_and(|link| self.blocked_links.borrow().contains(&link)) || self.fault_chance(1) {
            return false;
        }
        let longest_ms = match () {
            () if self.fault_chance(1) => 1_500,
            () if self.fault_chance(8) => 100,
            () => 2,
        };
        self.sleep(self.between(0, longest_ms)).await;
        true
    }
}

impl World {
    /// Copies the simulation's state to the `Stage` before tasks are polled. Returns the running nodes.
    pub(super) fn prepare_poll<L>(&self, stage: &Stage<L>) -> Vec<Host> {
        stage.now.set(self.now);
        stage.is_faulty.set(self.is_faulty);
        let closed = self.links.iter().filter(|(_, link)| !link.is_open());
        stage.blocked_links.replace(closed.map(|(link, _)| *link).collect());
        let hosts = self.members.iter().filter_map(|member| {
            Some(Host {
                id: member.id,
                incarnation: member.incarnation,
                is_paused: member.paused_until > self.now,
                is_corrupt: member.is_corrupt,
                node: member.node.clone()?,
                coordinators: member.coordinators.clone()?,
            })
        });
        hosts.collect()
    }

    /// Applies the effects that the tasks queued, and schedules the next poll.
    pub(super) fn finish_poll<L>(&mut self, stage: &Stage<L>, next: Event) -> Result<(), Broken> {
        for line in stage.trace_lines.take() {
            self.trace(|| line);
        }
        for outcome in stage.outcomes.take() {
            self.report.outcome(outcome);
        }
        if let Some(id) = stage.to_restart.take() {
            self.stop(id, "killed", |member, _| member.kill(false));
            self.at(self.now + 1, Event::Start(id));
        }
        if let Some((id, group)) = stage.to_depose.take() {
            let ms = self.random.between(1_800, 3_000);
            self.pause(id, ms);
            self.blocked_groups.insert((id, group));
            self.at(self.now + ms + 300, Event::Unblock(id, group));
        }
        if stage.wants_coordinator_restart.take() {
            self.restart_coordinators();
        }
        self.at(self.now + POLL_INTERVAL_MS, next);
        stage.violation.take().map_or(Ok(()), Err)
    }
}
