//! Where producers, consumers and the brokers' errands run: futures that are polled in turn, on the simulation's clock.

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

/// Between two turns of the tasks.
pub(super) const TURN_MS: u64 = 2;

/// A topic and the index of a partition.
pub(super) type Place = (Arc<str>, i32);

/// A node that runs, or is paused.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) id: i32,
    pub(super) life: u64,
    pub(super) is_paused: bool,
    /// Its disk has changed what was synced.
    pub(super) is_damaged: bool,
    pub(super) node: Arc<Node>,
    pub(super) coordinators: Arc<Coordinators>,
}

impl Host {
    pub(super) fn partition(&self, (topic, index): &Place) -> Option<Arc<Partition>> {
        self.node.topics().partition(topic, *index)
    }
}

/// Something that goes on.
struct Task {
    /// The node and its life, with which it pauses and ends; a client has none.
    home: Option<(i32, u64)>,
    future: Pin<Box<dyn Future<Output = ()>>>,
    /// A broker's own tasks are polled only when woken, so that a lost wake-up shows. Others are polled in every turn.
    woken: Option<Arc<Woken>>,
    /// It runs for as long as its process does.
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
            home: Some((host.id, host.life)),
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

/// All that goes on. They hold their stage, so that does not hold them.
#[derive(Default)]
pub(super) struct Tasks(Vec<Task>);

impl Tasks {
    /// Whether all tasks that can end have ended.
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|task| task.is_permanent)
    }

    /// Lets every task go on as far as it can.
    pub(super) fn turn<L: 'static>(&mut self, stage: &Rc<Stage<L>>, hosts: &[Host]) {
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
            let home = task.home.map(|home| hosts.iter().find(|it| (it.id, it.life) == home));
            match home {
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
                stage.spawn(Some((host.id, host.life)), stage.clone().complete(host.id, call));
            }
        }
        self.0.append(&mut stage.spawned.borrow_mut());
        stage.hosts.take();
    }

    /// Drops a node's broker and tasks, which would otherwise keep its process alive.
    pub(super) fn end_process<L>(&mut self, stage: &Stage<L>, id: i32) {
        self.0.retain(|task| task.home.is_none_or(|(home, _)| home != id));
        stage.brokers.borrow_mut().remove(&id);
    }
}

/// What tasks see of the world, and what they leave for it. They tell the ledger `L` what they do and see.
pub(super) struct Stage<L> {
    pub(super) now: Cell<u64>,
    pub(super) is_faulty: Cell<bool>,
    /// Clients go home, whatever they are at.
    pub(super) is_closing: Cell<bool>,
    /// Only while tasks are polled: none may keep a process alive.
    pub(super) hosts: RefCell<Vec<Host>>,
    /// Of the nodes that are up.
    pub(super) brokers: RefCell<BTreeMap<i32, Arc<SimulatedBroker>>>,
    /// The settings of all share groups.
    pub(super) share_rules: RefCell<Rules>,
    /// Committed batches of dead letters that the ledger has not seen yet.
    pub(super) dead_letters: RefCell<Vec<Bytes>>,
    /// The ways between nodes on which nothing gets through.
    closed_ways: RefCell<BTreeSet<(i32, i32)>>,
    pub(super) ledger: RefCell<L>,
    last_producer_id: Cell<i64>,
    spawned: RefCell<Vec<Task>>,
    lines: RefCell<Vec<String>>,
    outcomes: RefCell<Vec<&'static str>>,
    /// A node that is to be killed, and started again at once.
    pub(super) to_restart: Cell<Option<i32>>,
    /// A partition's leader that is to be paused until another is elected, and is not to hear of that at once.
    pub(super) to_depose: Cell<Option<(i32, GroupId)>>,
    /// It is a bad moment for coordinators to fail.
    pub(super) wants_strike: Cell<bool>,
    pub(super) broken: Cell<Option<Broken>>,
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
            closed_ways: RefCell::default(),
            ledger: RefCell::new(ledger),
            last_producer_id: Cell::new(10_000),
            spawned: RefCell::default(),
            lines: RefCell::default(),
            outcomes: RefCell::default(),
            to_restart: Cell::new(None),
            to_depose: Cell::new(None),
            wants_strike: Cell::new(false),
            broken: Cell::new(None),
            random: RefCell::new(Random::new(seed)),
        })
    }

    pub(super) fn spawn(&self, home: Option<(i32, u64)>, future: impl Future<Output = ()> + 'static) {
        let future = Box::pin(future);
        self.spawned.borrow_mut().push(Task {
            home,
            future,
            woken: None,
            is_permanent: false,
        });
    }

    pub(super) fn host(&self, id: i32) -> Option<Host> {
        self.hosts.borrow().iter().find(|host| host.id == id).cloned()
    }

    /// One of the nodes of which this is so.
    pub(super) fn some_host(&self, is_so: impl Fn(&Host) -> bool) -> Option<Host> {
        let hosts = self.hosts.borrow();
        let fitting: Vec<&Host> = hosts.iter().filter(|host| is_so(host)).collect();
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

    /// The same for what happens only while things go wrong.
    pub(super) fn mishap(&self, chance: u64) -> bool {
        self.is_faulty.get() && self.percent(chance)
    }

    pub(super) fn pick<T: Clone>(&self, choices: &[T]) -> Option<T> {
        self.random.borrow_mut().pick(choices).cloned()
    }

    pub(super) fn say(&self, line: String) {
        self.lines.borrow_mut().push(line);
    }

    pub(super) fn count(&self, outcome: &'static str) {
        self.outcomes.borrow_mut().push(outcome);
    }

    /// Tells the ledger something; the run ends if that cannot be.
    pub(super) fn check(&self, tell: impl FnOnce(&mut L) -> Result<(), Broken>) {
        if let Err(broken) = tell(&mut self.ledger.borrow_mut()) {
            self.broken.set(self.broken.take().or(Some(broken)));
        }
    }

    pub(super) async fn sleep(&self, ms: u64) {
        self.within(ms, || None::<()>).await;
    }

    /// What `look` finds, unless that takes longer.
    pub(super) async fn within<T>(&self, ms: u64, mut look: impl FnMut() -> Option<T>) -> Option<T> {
        let until = self.now.get() + ms;
        poll_fn(|_| match look() {
            None if self.now.get() < until => Poll::Pending,
            found => Poll::Ready(found),
        })
        .await
    }

    /// Whether a message arrives, between these nodes or between one and a client.
    pub(super) async fn travel(&self, way: Option<(i32, i32)>) -> bool {
        if way.is_some_and(|way| self.closed_ways.borrow().contains(&way)) || self.mishap(1) {
            return false;
        }
        let longest_ms = match () {
            () if self.mishap(1) => 1_500,
            () if self.mishap(8) => 100,
            () => 2,
        };
        self.sleep(self.between(0, longest_ms)).await;
        true
    }
}

impl World {
    /// Before a turn: shows the stage how things stand, and answers the nodes that are up.
    pub(super) fn set_stage<L>(&self, stage: &Stage<L>) -> Vec<Host> {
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
        hosts.collect()
    }

    /// After a turn: does what the tasks have left, and sees to the next.
    pub(super) fn clear_stage<L>(&mut self, stage: &Stage<L>, next: Event) -> Result<(), Broken> {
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
        if let Some((id, group)) = stage.to_depose.take() {
            let ms = self.random.between(1_800, 3_000);
            self.pause(id, ms);
            self.unheard.insert((id, group));
            self.at(self.now + ms + 300, Event::Hear(id, group));
        }
        if stage.wants_strike.take() {
            self.strike_coordinators();
        }
        self.at(self.now + TURN_MS, next);
        stage.broken.take().map_or(Ok(()), Err)
    }
}
