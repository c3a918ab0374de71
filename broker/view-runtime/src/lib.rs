//! The runtime of materialized views. The logic is in `weir-view`; this crate does the I/O.
//!
//! Each local replica of a view has a task ([`replica`]) that follows its log, and that [pulls](leader) from the source's leaders while
//! it leads. [`source`] answers those pulls, [`readers`] holds back reads until a view is fresh enough, and [`rpc`] connects the brokers.

mod cache;
mod columns;
mod leader;
mod metrics;
mod readers;
mod registered;
mod replica;
mod rpc;
mod source;
mod stall;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use node::metadata::image::{Image, ResourceType, Topic};
use node::{Node, topic_id};
use parking_lot::Mutex;
use storage::journal::GroupId;
use tables::{Layout, Tables, ViewService, is_view};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;
use uuid::Uuid;
use weir_kafka::api::Context;
use weir_metrics::Metrics;
use weir_view::{Definition, Mapper, RESUME_SETTING, SETTING};

use cache::BatchCache;
use replica::Replica;

/// How often to check for view replicas that need a task, while the cluster has a view.
const SUPERVISE_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum pause between two checks for new replicas.
const MIN_SUPERVISE_PAUSE: Duration = Duration::from_millis(20);

/// The views of one broker.
pub struct Views {
    context: Arc<Context>,
    node: Arc<Node>,
    tables: Arc<Tables>,
    /// Parsed view definitions by topic id.
    definitions: Mutex<HashMap<Uuid, Arc<View>>>,
    replicas: Mutex<HashMap<GroupId, Arc<Replica>>>,
    cache: BatchCache,
    /// Limits the threads that map source records, so that a backfill leaves cores for clients.
    mappers: Semaphore,
    /// Runs all requests to other brokers, because a pooled connection belongs to one runtime.
    runtime: Handle,
}

/// A view's identity and immutable definition.
struct View {
    name: Arc<str>,
    id: Uuid,
    source_id: Uuid,
    mapper: Mapper,
    /// Whether the source is a latest-value view, whose headers begin with the timestamps of its own source.
    has_stamped_source: bool,
    /// Per partition, the monotonic time until which reads may assume the view is running without asking its leader.
    readable_until_ms: Vec<AtomicU64>,
    /// The last known end offset of each source partition. Refreshed only while the view is paused or stopped.
    source_ends: Mutex<BTreeMap<i32, i64>>,
    /// Whether this broker has read the registry for the view, and so knows the schemas that existed at its creation.
    has_read_registry: AtomicBool,
    column_updates: columns::ColumnUpdates,
}

impl Views {
    /// Call this after the schema registry is set up. The task ends after `stop_rx` completes, and then no view appends.
    pub fn start(
        context: &Arc<Context>,
        tables: &Arc<Tables>,
        metrics: &Metrics,
        stop_rx: oneshot::Receiver<()>,
    ) -> JoinHandle<()> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let views = Arc::new(Views {
            context: context.clone(),
            node: context.node.clone(),
            tables: tables.clone(),
            definitions: Mutex::default(),
            replicas: Mutex::default(),
            cache: BatchCache::new(tables.memory().bound()),
            mappers: Semaphore::new((cores / 2).max(2)),
            runtime: Handle::current(),
        });
        tables.set_views(&(views.clone() as Arc<dyn ViewService>));
        metrics.register(views.clone());
        if let Some(cluster) = &context.cluster {
            let views = views.clone();
            cluster.serve_views(move |request| Box::pin(views.clone().respond(request)));
        }
        tokio::spawn(views.supervise(stop_rx))
    }

    async fn supervise(self: Arc<Self>, mut stop_rx: oneshot::Receiver<()>) {
        let (mut tasks, mut applied) = (JoinSet::new(), self.node.applied());
        let mut names = Vec::new();
        applied.mark_changed();
        tasks.spawn(self.clone().track_sources_of_halted_views());
        loop {
            tokio::select! {
                _ = &mut stop_rx => {
                    tasks.shutdown().await;
                    return self.replicas.lock().clear();
                }
                Ok(()) = applied.changed() => {
                    let image = self.node.image();
                    names = image.topics().map(|it| it.name.clone()).filter(|it| is_view(&image, it)).collect();
                    self.definitions.lock().retain(|id, _| image.topic_by_id(*id).is_some());
                }
                Some(_) = tasks.join_next() => {}
                () = sleep(SUPERVISE_INTERVAL), if !names.is_empty() => {}
            }
            for view in names.iter().filter_map(|name| self.view(name).ok()) {
                self.start_replicas(&view, &mut tasks);
            }
            sleep(MIN_SUPERVISE_PAUSE).await;
        }
    }

    /// Starts a task for each local replica that has none. A task unregisters its replica when it ends.
    fn start_replicas(self: &Arc<Self>, view: &Arc<View>, tasks: &mut JoinSet<()>) {
        let topics = self.node.topics().load();
        for partition in topics.by_id(view.id).iter().flat_map(|it| it.partitions.values()) {
            self.replicas.lock().entry(partition.id).or_insert_with(|| {
                let replica = Arc::new(Replica::new(view.clone(), partition.clone()));
                tasks.spawn(replica::run(self.clone(), replica.clone()));
                replica
            });
        }
    }

    fn view(&self, name: &str) -> Result<Arc<View>, String> {
        let image = self.node.image();
        let topic = image
            .topic(name)
            .ok_or_else(|| format!("view '{name}' does not exist"))?;
        self.view_of(&image, topic)
    }

    fn view_of(&self, image: &Image, topic: &Topic) -> Result<Arc<View>, String> {
        if let Some(view) = self.definitions.lock().get(&topic.id) {
            return Ok(view.clone());
        }
        let view = Arc::new(View::new(image, topic).map_err(|problem| format!("view '{}': {problem}", topic.name))?);
        Ok(self.definitions.lock().entry(topic.id).or_insert(view).clone())
    }

    fn replica(&self, view: &View, partition: i32) -> Option<Arc<Replica>> {
        let topic_id = view.id;
        self.replicas.lock().get(&GroupId { topic_id, partition }).cloned()
    }

    fn now_ms(&self) -> i64 {
        self.node.clock().wall_ms()
    }
}

impl View {
    fn new(image: &Image, topic: &Topic) -> Result<Self, String> {
        let text = image.overrides(ResourceType::Topic, &topic.name).get(SETTING);
        let definition = Definition::parse(text.ok_or("the topic is not a view")?).map_err(|it| it.to_string())?;
        let source_id = topic_id::decode(&definition.source_id).ok_or("the source's id is invalid")?;
        let (keys, partitions) = (Layout::of(image, &topic.name).keys, topic.partitions.len());
        let source = image.overrides(ResourceType::Topic, &definition.source).get(SETTING);
        let source = source.and_then(|text| Definition::parse(text).ok());
        Ok(View {
            has_stamped_source: source.is_some_and(|it| !it.is_aggregate()),
            name: topic.name.clone(),
            id: topic.id,
            source_id,
            mapper: Mapper::new(definition, keys, partitions as i32).map_err(|it| it.to_string())?,
            readable_until_ms: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            source_ends: Mutex::default(),
            has_read_registry: AtomicBool::new(false),
            column_updates: Arc::default(),
        })
    }

    fn partitions(&self) -> Vec<i32> {
        (0..self.readable_until_ms.len() as i32).collect()
    }

    /// Returns the source topic, or the reason why the view is permanently stopped.
    fn source(&self, image: &Image) -> Result<Arc<Topic>, String> {
        image.topic_by_id(self.source_id).cloned().ok_or_else(|| {
            let source = &self.mapper.definition().source;
            format!("the source topic '{source}' was deleted, so the view cannot be resumed")
        })
    }

    /// The value of `weir.view.resume`.
    fn resume_setting(&self, image: &Image) -> i64 {
        let text = image.overrides(ResourceType::Topic, &self.name).get(RESUME_SETTING);
        text.and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }
}
