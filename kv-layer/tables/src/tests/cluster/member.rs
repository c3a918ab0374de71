//! A simulated node: its machine, and its process, whose tasks are polled in spawn order.

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use bytes::Bytes;
use node::peers::Outbox;
use node::{Clock, ClusterIdentity, Meta, Node, write_meta};
use parking_lot::Mutex;
use storage::disk::{Disk, SimulatedDisk};
use tokio::sync::oneshot;
use weir_settings::{NodeConfig, Settings};

use crate::tests::fixture::{CLEANER, TestClock, open_node};
use crate::{Network, RpcError, Tables, Task};

/// Delivers a response. Dropping it simulates a broken connection.
pub(super) type ReplySender = oneshot::Sender<Result<Bytes, RpcError>>;

/// A machine, whose disk and clock outlive its processes.
pub(super) struct Member {
    pub(super) id: i32,
    pub(super) disk: SimulatedDisk,
    pub(super) clock: Arc<TestClock>,
    pub(super) process: Option<Process>,
}

/// A running node.
pub(super) struct Process {
    pub(super) node: Arc<Node>,
    tables: Arc<Tables>,
    pub(super) network: Arc<SimNetwork>,
    pub(super) outboxes: BTreeMap<i32, Arc<Outbox>>,
    tasks: Vec<LocalTask>,
}

struct LocalTask(Pin<Box<dyn Future<Output = ()>>>, Arc<Woken>);

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Queues the tasks, timers and messages of a node's tables for the simulation.
pub(super) struct SimNetwork {
    clock: Arc<TestClock>,
    spawned: Mutex<Vec<Task>>,
    timers: Mutex<Vec<(u64, oneshot::Sender<()>)>>,
    pub(super) requests: Mutex<Vec<(i32, Bytes, ReplySender)>>,
    pub(super) responses: Mutex<Vec<(i32, Bytes, ReplySender)>>,
}

impl Network for SimNetwork {
    fn request(&self, node: i32, request: Bytes) -> Task<Result<Bytes, RpcError>> {
        let (sender, receiver) = oneshot::channel();
        self.requests.lock().push((node, request, sender));
        Box::pin(async move { receiver.await.unwrap_or(Err(RpcError::NotAnswered)) })
    }

    fn pause(&self, ms: u64) -> Task {
        let (sender, receiver) = oneshot::channel();
        self.timers.lock().push((self.clock.monotonic_ms() + ms, sender));
        Box::pin(async move { _ = receiver.await })
    }

    fn spawn(&self, work: Task) {
        self.spawned.lock().push(work);
    }

    fn spawn_long(&self, work: Task) -> std::io::Result<()> {
        self.spawn(work);
        Ok(())
    }
}

impl Member {
    pub(super) fn new(id: i32, place: ClusterIdentity, seed: u64, ahead_ms: i64) -> Self {
        let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
        clock.advance(ahead_ms);
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let meta = Meta {
            cluster_id: "test".to_owned(),
            node_id: id,
            place: Some(place),
        };
        write_meta(&disk, Path::new("/data"), &meta).unwrap();
        let mut member = Member {
            id,
            disk,
            clock,
            process: None,
        };
        member.start();
        member
    }

    pub(super) fn start(&mut self) {
        let config = NodeConfig::new(Settings::default()).unwrap();
        let node = open_node(&self.disk, &self.clock, self.id, &config);
        let tables = Arc::new(Tables::new(node.clone(), &config));
        let network = Arc::new(SimNetwork {
            clock: self.clock.clone(),
            spawned: Mutex::default(),
            timers: Mutex::default(),
            requests: Mutex::default(),
            responses: Mutex::default(),
        });
        let process = self.process.insert(Process {
            node: node.clone(),
            tables: tables.clone(),
            network: network.clone(),
            outboxes: BTreeMap::new(),
            tasks: Vec::new(),
        });
        // Like a broker, catch up with the metadata before serving.
        process.spawn(async move {
            while tables.await_latest_metadata().await.is_err() {
                network.pause(20).await;
            }
            tables.join(network);
            node.set_observer(Arc::new(Observer(Arc::downgrade(&tables))));
        });
    }
}

/// Forwards topic events to the tables, without keeping them alive.
struct Observer(std::sync::Weak<Tables>);

impl node::TopicObserver for Observer {
    fn opened(&self, partition: &Arc<node::Partition>) {
        self.0.upgrade().inspect(|tables| tables.opened(partition));
    }

    fn reassigned(&self, partition: &node::Partition) {
        self.0.upgrade().inspect(|tables| tables.reassigned(partition));
    }

    fn removed(&self, topic: &str, id: uuid::Uuid) {
        self.0.upgrade().inspect(|tables| tables.removed(topic, id));
    }

    fn configured(&self, image: &node::metadata::image::Image) {
        self.0.upgrade().inspect(|tables| tables.configured(image));
    }
}

impl Process {
    /// Runs the cleaner as a task, because each round waits for the controller to confirm its settings.
    pub(super) fn begin_cleaning(&self) {
        let (node, network) = (self.node.clone(), self.network.clone());
        self.network.spawn(Box::pin(async move {
            while let Some(mut round) = node.cleaner().begin(&CLEANER) {
                while let Some(more) = node.cleaner().step(round, 500).0 {
                    if more.awaits_confirmation() {
                        network.pause(1).await;
                    }
                    round = more;
                }
            }
        }));
    }

    /// `None` until the node serves.
    pub(super) fn tables(&self) -> Option<Arc<Tables>> {
        self.node.has_observer().then(|| self.tables.clone())
    }

    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + 'static) {
        self.tasks
            .push(LocalTask(Box::pin(task), Arc::new(Woken(AtomicBool::new(true)))));
    }

    /// Polls each task until it blocks or finishes.
    pub(super) fn poll(&mut self) {
        let now_ms = self.network.clock.monotonic_ms();
        self.network.timers.lock().retain(|(at_ms, _)| *at_ms > now_ms);
        let spawned = std::mem::take(&mut *self.network.spawned.lock());
        spawned.into_iter().for_each(|task| self.spawn(task));
        self.tasks.retain_mut(|LocalTask(task, woken)| {
            while woken.0.swap(false, Ordering::Relaxed) {
                let waker = Waker::from(woken.clone());
                if task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                    return false;
                }
            }
            true
        });
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Queued tasks would keep the node alive.
        self.network.spawned.lock().clear();
    }
}
