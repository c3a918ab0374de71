//! Starts and stops each link's threads to match the metadata. Without links, no threads run.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use client::{ClientError, Cluster};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use node::Node;
use node::metadata::image::ResourceType;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, LocalSet};
use weir_settings::Settings;

use crate::report::{Comparison, Report};
use crate::{Definition, copy, reconciler};

/// How often exited link threads are detected and restarted.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long a stopping thread waits for blocking tasks, such as DNS lookups.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The broker that links run in.
pub trait Home: Send + Sync {
    /// A client for the local cluster, with inter-broker permissions.
    fn client(&self) -> LocalBoxFuture<'_, Result<Arc<Cluster>, ClientError>>;

    /// The broker's effective settings.
    fn settings(&self) -> Settings;
}

/// The state that one link's threads share on this node.
pub(crate) struct Link {
    pub(crate) definition: Definition,
    pub(crate) node: Arc<Node>,
    pub(crate) home: Arc<dyn Home>,
    /// The copier's latest report.
    pub(crate) report: Mutex<Report>,
    /// The result and start time of the reconciler's latest round.
    pub(crate) comparison: Mutex<Option<(Comparison, Instant)>>,
    /// The latest comparison fetched from a controller-only node. Only set on the broker that reports stalls on that
    /// controller's behalf.
    pub(crate) relayed: Mutex<Option<Comparison>>,
    /// Notified by a status request, to start the next reconciler round early.
    pub(crate) status_requested: Notify,
    pub(crate) copied_bytes: AtomicU64,
}

impl Link {
    pub(crate) async fn connect_source(&self) -> Result<Arc<Cluster>, String> {
        let options = self.definition.source_client_options(&self.home.settings())?;
        let connected = Cluster::connect(options).await;
        connected.map_err(|problem| problem.to_string())
    }

    pub(crate) fn report(&self) -> Report {
        let survey = self.comparison.lock().clone().map(|(survey, began)| Comparison {
            age_ms: began.elapsed().as_millis() as u64,
            ..survey
        });
        Report {
            survey,
            ..self.report.lock().clone()
        }
    }
}

/// The threads of a link. They end when this is dropped.
struct Threads {
    link: Arc<Link>,
    alive: watch::Sender<()>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    fn start(link: Link) -> io::Result<Self> {
        let mut threads = Threads {
            link: Arc::new(link),
            alive: watch::Sender::new(()),
            handles: Vec::new(),
        };
        threads.spawn("weir-link", copy::run)?;
        threads.spawn("weir-steward", reconciler::run)?;
        Ok(threads)
    }

    fn spawn<F: Future<Output = ()> + 'static>(&mut self, name: &str, work: fn(Arc<Link>) -> F) -> io::Result<()> {
        let (link, mut alive) = (self.link.clone(), self.alive.subscribe());
        let (started, has_started) = std::sync::mpsc::channel();
        let run = move || {
            let runtime = match tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
                .build()
            {
                Ok(runtime) => runtime,
                Err(error) => return drop(started.send(error)),
            };
            drop(started);
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = work(link) => {}
                    _ = alive.changed() => {}
                }
            });
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        };
        (self.handles).push(std::thread::Builder::new().name(name.to_owned()).spawn(run)?);
        has_started.recv().map_or(Ok(()), Err)
    }

    /// Stops and joins the threads. Afterwards the link appends nothing.
    async fn stop(self) {
        let Threads { alive, handles, .. } = self;
        drop(alive);
        let join = move || handles.into_iter().for_each(|handle| drop(handle.join()));
        let _ = tokio::task::spawn_blocking(join).await;
    }
}

/// Links whose threads are shutting down. A link that is blocked on disk I/O delays only its own restart.
#[derive(Default)]
struct StoppingLinks {
    names: BTreeSet<String>,
    joins: JoinSet<String>,
}

/// The links of a node.
pub struct Links {
    node: Arc<Node>,
    home: Arc<dyn Home>,
    running: Mutex<BTreeMap<String, Threads>>,
}

impl Links {
    pub fn new(node: Arc<Node>, home: Arc<dyn Home>) -> Self {
        Links {
            node,
            home,
            running: Mutex::default(),
        }
    }

    /// Keeps the links in the metadata running until `shutdown` completes, then waits for their threads.
    pub async fn run(&self, shutdown: impl Future<Output = ()>) {
        let mut shutdown = std::pin::pin!(shutdown);
        let (mut applied, mut stopping) = (self.node.applied(), StoppingLinks::default());
        loop {
            let wanted = self.definitions();
            let has_any = !wanted.is_empty();
            self.reconcile(wanted, &mut stopping);
            tokio::select! {
                () = &mut shutdown => break,
                Some(Ok(name)) = stopping.joins.join_next() => drop(stopping.names.remove(&name)),
                _ = applied.changed() => {}
                () = tokio::time::sleep(LIVENESS_INTERVAL), if has_any => {}
            }
        }
        self.reconcile(Vec::new(), &mut stopping);
        while stopping.joins.join_next().await.is_some() {}
    }

    /// Returns this node's report for a link, and triggers a reconciler round.
    pub fn refresh_report(&self, name: &str) -> Option<Report> {
        let link = self.running.lock().get(name)?.link.clone();
        link.status_requested.notify_one();
        Some(link.report())
    }

    /// Returns each link's name, report, and bytes copied by this node.
    pub fn all(&self) -> Vec<(String, Report, u64)> {
        let one = |(name, Threads { link, .. }): (&String, &Threads)| {
            (name.clone(), link.report(), link.copied_bytes.load(Ordering::Relaxed))
        };
        self.running.lock().iter().map(one).collect()
    }

    /// The work that the links have pending on this node.
    pub fn pending_work(&self) -> Vec<node::watchdog::Pending> {
        self.running
            .lock()
            .values()
            .flat_map(|it| it.link.pending_work())
            .collect()
    }

    fn definitions(&self) -> Vec<Definition> {
        let image = self.node.image();
        let links = image.resources(ResourceType::Link);
        links
            .flat_map(|(name, settings)| Definition::new(name, settings))
            .collect()
    }

    /// Starts and stops threads to match `wanted`. A changed link is fully stopped before it restarts.
    fn reconcile(&self, wanted: Vec<Definition>, stopping: &mut StoppingLinks) {
        let is_stale = |_: &String, threads: &mut Threads| {
            !wanted.contains(&threads.link.definition) || threads.handles.iter().any(JoinHandle::is_finished)
        };
        let stale: Vec<_> = self.running.lock().extract_if(.., is_stale).collect();
        for (name, threads) in stale {
            stopping.names.insert(name.clone());
            stopping.joins.spawn(threads.stop().map(|()| name));
        }
        for definition in wanted {
            let name = definition.name.clone();
            if stopping.names.contains(&name) || self.running.lock().contains_key(&name) {
                continue;
            }
            let link = Link {
                definition,
                node: self.node.clone(),
                home: self.home.clone(),
                report: Mutex::default(),
                comparison: Mutex::default(),
                relayed: Mutex::default(),
                status_requested: Notify::new(),
                copied_bytes: AtomicU64::new(0),
            };
            match Threads::start(link) {
                Ok(threads) => drop(self.running.lock().insert(name, threads)),
                Err(error) => {
                    tracing::error!(link = name, %error, "cannot start the link's threads; retrying")
                }
            }
        }
    }
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.running.lock().keys()).finish()
    }
}
