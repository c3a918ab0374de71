//! The links of a node: their threads begin, and end, as the metadata says. Without a link there is none.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use client::{ClientError, Cluster};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use node::Node;
use node::config::Settings;
use node::metadata::image::ResourceType;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, LocalSet};

use crate::report::{Report, Survey};
use crate::{Definition, copy, reconciler};

/// Between two looks whether a link's threads still run.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// So long the end of a thread waits for what it has given to others, such as the look-up of a name.
const END_WITHIN: Duration = Duration::from_secs(1);

/// The broker that links run in.
pub trait Home: Send + Sync {
    /// A client of its own cluster, with a node's rights.
    fn client(&self) -> LocalBoxFuture<'_, Result<Arc<Cluster>, ClientError>>;

    /// Its settings in force.
    fn settings(&self) -> Settings;
}

/// One link on this node, as its threads share it.
pub(crate) struct Link {
    pub(crate) definition: Definition,
    pub(crate) node: Arc<Node>,
    pub(crate) home: Arc<dyn Home>,
    /// The copier's part.
    pub(crate) report: Mutex<Report>,
    /// The reconciler's, and when that round began.
    pub(crate) survey: Mutex<Option<(Survey, Instant)>>,
    /// The survey of a dedicated controller, on the broker that reports its stalls.
    pub(crate) relayed: Mutex<Option<Survey>>,
    /// Somebody wants to know how it stands now.
    pub(crate) asked: Notify,
    pub(crate) copied_bytes: AtomicU64,
}

impl Link {
    /// A client of the source.
    pub(crate) async fn source(&self) -> Result<Arc<Cluster>, String> {
        let connected = Cluster::connect(self.definition.options()?).await;
        connected.map_err(|problem| problem.to_string())
    }

    pub(crate) fn report(&self) -> Report {
        let survey = self.survey.lock().clone().map(|(survey, began)| Survey {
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
        threads.spawn("weir-link", |link| copy::run(Rc::new(copy::Copier::new(link))))?;
        threads.spawn("weir-steward", reconciler::run)?;
        Ok(threads)
    }

    fn spawn<F: Future<Output = ()> + 'static>(&mut self, name: &str, work: fn(Arc<Link>) -> F) -> io::Result<()> {
        let (link, mut alive) = (self.link.clone(), self.alive.subscribe());
        let (started, has_started) = std::sync::mpsc::channel();
        let run = move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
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
            runtime.shutdown_timeout(END_WITHIN);
        };
        (self.handles).push(std::thread::Builder::new().name(name.to_owned()).spawn(run)?);
        has_started.recv().map_or(Ok(()), Err)
    }

    /// After this the link appends nothing more.
    async fn end(self) {
        let Threads { alive, handles, .. } = self;
        drop(alive);
        let join = move || handles.into_iter().for_each(|handle| drop(handle.join()));
        let _ = tokio::task::spawn_blocking(join).await;
    }
}

/// Links whose threads were told to end. One that waits for a disk holds up only its own successor.
#[derive(Default)]
struct Leaving {
    names: BTreeSet<String>,
    ends: JoinSet<String>,
}

/// The links of a node.
pub struct Links {
    node: Arc<Node>,
    home: Arc<dyn Home>,
    running: Mutex<BTreeMap<String, Threads>>,
}

impl Links {
    /// None runs yet.
    pub fn new(node: Arc<Node>, home: Arc<dyn Home>) -> Self {
        Links {
            node,
            home,
            running: Mutex::default(),
        }
    }

    /// Keeps those running that the metadata has, until `ending`. Then all have ended.
    pub async fn run(&self, ending: impl Future<Output = ()>) {
        let mut ending = std::pin::pin!(ending);
        let (mut applied, mut leaving) = (self.node.applied(), Leaving::default());
        loop {
            let wanted = self.defined();
            let has_any = !wanted.is_empty();
            self.keep(wanted, &mut leaving);
            tokio::select! {
                () = &mut ending => break,
                Some(Ok(name)) = leaving.ends.join_next() => drop(leaving.names.remove(&name)),
                _ = applied.changed() => {}
                () = tokio::time::sleep(LOOK_INTERVAL), if has_any => {}
            }
        }
        self.keep(Vec::new(), &mut leaving);
        while leaving.ends.join_next().await.is_some() {}
    }

    /// What this node knows of a link. Its reconciler looks again soon.
    pub fn ask(&self, name: &str) -> Option<Report> {
        let link = self.running.lock().get(name)?.link.clone();
        link.asked.notify_one();
        Some(link.report())
    }

    /// Of each: its name, what is known, and the bytes that this node has copied.
    pub fn all(&self) -> Vec<(String, Report, u64)> {
        let one = |(name, Threads { link, .. }): (&String, &Threads)| {
            (name.clone(), link.report(), link.copied_bytes.load(Ordering::Relaxed))
        };
        self.running.lock().iter().map(one).collect()
    }

    /// The work that the links have pending on this node.
    #[doc(hidden)]
    pub fn pending_work(&self) -> Vec<node::watchdog::Pending> {
        self.running
            .lock()
            .values()
            .flat_map(|it| it.link.pending_work())
            .collect()
    }

    fn defined(&self) -> Vec<Definition> {
        let image = self.node.image();
        let links = image.resources(ResourceType::Link);
        links
            .flat_map(|(name, settings)| Definition::new(name, settings))
            .collect()
    }

    /// One that has changed ends before it begins anew.
    fn keep(&self, wanted: Vec<Definition>, leaving: &mut Leaving) {
        let is_over = |_: &String, threads: &mut Threads| {
            !wanted.contains(&threads.link.definition) || threads.handles.iter().any(JoinHandle::is_finished)
        };
        let over: Vec<_> = self.running.lock().extract_if(.., is_over).collect();
        for (name, threads) in over {
            leaving.names.insert(name.clone());
            leaving.ends.spawn(threads.end().map(|()| name));
        }
        for definition in wanted {
            let name = definition.name.clone();
            if leaving.names.contains(&name) || self.running.lock().contains_key(&name) {
                continue;
            }
            let link = Link {
                definition,
                node: self.node.clone(),
                home: self.home.clone(),
                report: Mutex::default(),
                survey: Mutex::default(),
                relayed: Mutex::default(),
                asked: Notify::new(),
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
