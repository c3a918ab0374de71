//! One node: its machine, and the process on it, whose tasks are polled in the order of their coming.

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use bytes::Bytes;
use node::config::{NodeConfig, Settings};
use node::peers::Outbox;
use node::{Clock, Meta, Node, Place, write_meta};
use parking_lot::Mutex;
use storage::disk::{Disk, SimulatedDisk};
use tokio::sync::oneshot;

use crate::tests::life::{CLEANER, TestClock, open_node};
use crate::{Network, RpcError, Tables, Task};

/// Who waits for an answer. Dropped, he learns that the connection has broken.
pub(super) type Tell = oneshot::Sender<Result<Bytes, RpcError>>;

/// A machine.
pub(super) struct Member {
    pub(super) id: i32,
    pub(super) disk: SimulatedDisk,
    pub(super) clock: Arc<TestClock>,
    pub(super) process: Option<Process>,
}

/// A node that runs.
pub(super) struct Process {
    pub(super) node: Arc<Node>,
    tables: Arc<Tables>,
    pub(super) wires: Arc<Wires>,
    pub(super) outboxes: BTreeMap<i32, Arc<Outbox>>,
    tasks: Vec<Polled>,
}

struct Polled(Pin<Box<dyn Future<Output = ()>>>, Arc<Woken>);

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// What a node's tables have left for the world to do.
pub(super) struct Wires {
    clock: Arc<TestClock>,
    spawned: Mutex<Vec<Task>>,
    timers: Mutex<Vec<(u64, oneshot::Sender<()>)>>,
    pub(super) questions: Mutex<Vec<(i32, Bytes, Tell)>>,
    pub(super) answers: Mutex<Vec<(i32, Bytes, Tell)>>,
}

impl Network for Wires {
    fn ask(&self, node: i32, question: Bytes) -> Task<Result<Bytes, RpcError>> {
        let (tell, told) = oneshot::channel();
        self.questions.lock().push((node, question, tell));
        Box::pin(async move { told.await.unwrap_or(Err(RpcError::NotAnswered)) })
    }

    fn pause(&self, ms: u64) -> Task {
        let (tell, told) = oneshot::channel();
        self.timers.lock().push((self.clock.monotonic_ms() + ms, tell));
        Box::pin(async move { _ = told.await })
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
    pub(super) fn new(id: i32, place: Place, seed: u64, ahead_ms: i64) -> Self {
        let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
        clock.pass(ahead_ms);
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
        let wires = Arc::new(Wires {
            clock: self.clock.clone(),
            spawned: Mutex::default(),
            timers: Mutex::default(),
            questions: Mutex::default(),
            answers: Mutex::default(),
        });
        let process = self.process.insert(Process {
            node: node.clone(),
            tables: tables.clone(),
            wires: wires.clone(),
            outboxes: BTreeMap::new(),
            tasks: Vec::new(),
        });
        // As a broker, which registers before it serves.
        process.begin(async move {
            while tables.know_newest().await.is_err() {
                wires.pause(20).await;
            }
            tables.join(wires);
            node.set_observer(Arc::new(Observer(Arc::downgrade(&tables))));
        });
    }
}

/// Tells tables of topics, and lets them end with their process.
struct Observer(std::sync::Weak<Tables>);

impl node::TopicObserver for Observer {
    fn opened(&self, partition: &Arc<node::Partition>) {
        self.0.upgrade().inspect(|tables| tables.opened(partition));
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
        let (node, wires) = (self.node.clone(), self.wires.clone());
        self.wires.spawn(Box::pin(async move {
            while let Some(mut round) = node.cleaner().begin(&CLEANER) {
                while let Some(more) = node.cleaner().step(round, 500).0 {
                    if more.awaits_confirmation() {
                        wires.pause(1).await;
                    }
                    round = more;
                }
            }
        }));
    }

    /// Once it serves.
    pub(super) fn tables(&self) -> Option<Arc<Tables>> {
        self.node.has_observer().then(|| self.tables.clone())
    }

    pub(super) fn begin(&mut self, task: impl Future<Output = ()> + 'static) {
        self.tasks
            .push(Polled(Box::pin(task), Arc::new(Woken(AtomicBool::new(true)))));
    }

    /// Has each task go on as far as it can.
    pub(super) fn poll(&mut self) {
        let now_ms = self.wires.clock.monotonic_ms();
        self.wires.timers.lock().retain(|(at_ms, _)| *at_ms > now_ms);
        let spawned = std::mem::take(&mut *self.wires.spawned.lock());
        spawned.into_iter().for_each(|task| self.begin(task));
        self.tasks.retain_mut(|Polled(task, woken)| {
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
        // They would keep the node alive.
        self.wires.spawned.lock().clear();
    }
}
