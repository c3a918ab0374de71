//! Where producers, consumers and the brokers' errands run: futures that are polled in turn, on the simulation's clock.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use broker::coordinator::Coordinators;
use node::{Node, Partition};

use super::ledger::Ledger;
use crate::simulation::{Broken, Random};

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
pub(super) struct Task {
    /// The node and its life, with which it pauses and ends; a client has none.
    pub(super) home: Option<(i32, u64)>,
    pub(super) future: Pin<Box<dyn Future<Output = ()>>>,
}

/// What tasks see of the world, and what they leave for it.
pub(super) struct Stage {
    pub(super) now: Cell<u64>,
    pub(super) is_faulty: Cell<bool>,
    /// Clients go home, whatever they are at.
    pub(super) is_closing: Cell<bool>,
    /// Only while tasks are polled: none may keep a process alive.
    pub(super) hosts: RefCell<Vec<Host>>,
    /// The ways between nodes on which nothing gets through.
    pub(super) closed_ways: RefCell<BTreeSet<(i32, i32)>>,
    pub(super) ledger: RefCell<Ledger>,
    pub(super) last_producer_id: Cell<i64>,
    pub(super) spawned: RefCell<Vec<Task>>,
    pub(super) lines: RefCell<Vec<String>>,
    pub(super) outcomes: RefCell<Vec<&'static str>>,
    /// A node that is to be killed, and started again at once.
    pub(super) to_restart: Cell<Option<i32>>,
    /// It is a bad moment for coordinators to fail.
    pub(super) wants_strike: Cell<bool>,
    pub(super) broken: Cell<Option<Broken>>,
    random: RefCell<Random>,
}

impl Stage {
    pub(super) fn new(seed: u64) -> Rc<Self> {
        Rc::new(Stage {
            now: Cell::new(0),
            is_faulty: Cell::new(true),
            is_closing: Cell::new(false),
            hosts: RefCell::default(),
            closed_ways: RefCell::default(),
            ledger: RefCell::default(),
            last_producer_id: Cell::new(10_000),
            spawned: RefCell::default(),
            lines: RefCell::default(),
            outcomes: RefCell::default(),
            to_restart: Cell::new(None),
            wants_strike: Cell::new(false),
            broken: Cell::new(None),
            random: RefCell::new(Random::new(seed)),
        })
    }

    pub(super) fn spawn(&self, home: Option<(i32, u64)>, future: impl Future<Output = ()> + 'static) {
        let future = Box::pin(future);
        self.spawned.borrow_mut().push(Task { home, future });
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
    pub(super) fn check(&self, tell: impl FnOnce(&mut Ledger) -> Result<(), Broken>) {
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
}
