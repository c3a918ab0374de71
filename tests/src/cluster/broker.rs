//! The simulation's implementation of [`Broker`], on which the real code for transactions and share groups runs.
//!
//! That code needs `Send` futures, but the `Stage` is single-threaded. So a broker queues its timers, tasks and calls
//! in a [`Mailbox`], which the `Stage` drains on every tick.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::AppendError;
use kafka_protocol::ResponseError;
use node::{Node, Partition};
use tokio::sync::oneshot;
use weir_coordinator::coordinator::Coordinators;
use weir_coordinator::service::share::SharePartitionManager;
use weir_coordinator::service::{Broker, PeerRequest};
use weir_coordinator::share::Rules;

use super::executor::Host;

/// One incarnation of a broker.
pub(super) struct SimulatedBroker {
    node: Arc<Node>,
    coordinators: Arc<Coordinators>,
    share_partitions: SharePartitionManager<Self>,
    share_rules: Rules,
    /// The instant at which the node's monotonic clock is zero. Only differences between instants are used.
    origin: Instant,
    mailbox: Arc<Mutex<Mailbox>>,
}

/// Work that a broker has queued for the simulation's executor.
#[derive(Default)]
pub(super) struct Mailbox {
    /// Keyed by deadline on the node's monotonic clock.
    timers: BTreeMap<u64, Vec<oneshot::Sender<()>>>,
    pub(super) tasks: Vec<Pin<Box<dyn Future<Output = ()> + Send>>>,
    pub(super) calls: Vec<Call>,
}

/// An outgoing request. Dropping the sender fails the request.
pub(super) enum Call {
    /// A request to the given node id, which may be the broker's own.
    Request(i32, PeerRequest, oneshot::Sender<Bytes>),
    ProducerId(oneshot::Sender<i64>),
}

fn lock(mailbox: &Mutex<Mailbox>) -> MutexGuard<'_, Mailbox> {
    mailbox.lock().expect("the lock is not poisoned")
}

impl SimulatedBroker {
    pub(super) fn new(host: &Host, share_rules: Rules) -> Arc<Self> {
        Arc::new(SimulatedBroker {
            node: host.node.clone(),
            coordinators: host.coordinators.clone(),
            share_partitions: SharePartitionManager::unsharded(1_000, 1_000),
            share_rules,
            origin: Instant::now(),
            mailbox: Arc::default(),
        })
    }

    pub(super) fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        lock(&self.mailbox)
    }

    /// Wakes the tasks whose timers have expired.
    pub(super) fn fire_timers(&self) {
        let (timers, now_ms) = (&mut self.mailbox().timers, self.node.clock().monotonic_ms());
        while let Some(due) = timers.first_entry().filter(|first| *first.key() <= now_ms) {
            due.remove().into_iter().for_each(|timer| _ = timer.send(()));
        }
    }
}

impl Broker for SimulatedBroker {
    type Connection = ();

    fn node(&self) -> &Node {
        &self.node
    }

    fn coordinators(&self) -> &Coordinators {
        &self.coordinators
    }

    fn share_partitions(&self) -> &SharePartitionManager<Self> {
        &self.share_partitions
    }

    fn share_rules(&self, _: &str) -> Rules {
        self.share_rules.clone()
    }

    fn verifies_partitions(&self) -> bool {
        true
    }

    fn max_decompressed_batch_bytes(&self) -> usize {
        1 << 20
    }

    /// Only tables need preparation, and these runs have no tables.
    fn prepare_for_marker(&self, _: &Arc<Partition>) -> Result<(), AppendError> {
        Ok(())
    }

    async fn new_producer_id(&self) -> Result<i64, ResponseError> {
        let (sender, id) = oneshot::channel();
        self.mailbox().calls.push(Call::ProducerId(sender));
        id.await.map_err(|_| ResponseError::CoordinatorLoadInProgress)
    }

    async fn call(&self, node_id: i32, request: &PeerRequest) -> Option<Bytes> {
        let (sender, response) = oneshot::channel();
        self.mailbox()
            .calls
            .push(Call::Request(node_id, request.clone(), sender));
        response.await.ok()
    }

    async fn call_self(self: &Arc<Self>, request: &PeerRequest) -> Option<Bytes> {
        self.call(self.node.meta().node_id, request).await
    }

    fn now(&self) -> Instant {
        self.origin + Duration::from_millis(self.node.clock().monotonic_ms())
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static + use<> {
        let (mailbox, clock) = (self.mailbox.clone(), self.node.clock().clone());
        async move {
            let (timer, fired) = oneshot::channel();
            let deadline_ms = clock.monotonic_ms() + duration.as_millis() as u64;
            lock(&mailbox).timers.entry(deadline_ms).or_default().push(timer);
            _ = fired.await;
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.mailbox().tasks.push(Box::pin(task));
    }

    /// Yields first, because other tasks could run concurrently with a real blocking thread.
    async fn run_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
        self.sleep(Duration::from_millis(1)).await;
        Ok(work())
    }
}
