//! The catalog of a node's tables. Each table is opened on first use.

mod cluster;
mod controller;
mod cover;
pub(crate) mod definition;
mod leaderless;
mod load_failures;
mod maintenance;
mod open_table;
mod partitions;
mod routing;
mod transactions;
mod unique;
mod unloaded;
mod views;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::thread::Builder;
use std::time::Instant;

use model::{Error, Index, Result, SkipReason};
use node::config::NodeConfig;
use node::metadata::decide::is_table;
use node::metadata::image::{Image, ResourceType, Topic};
use node::metadata::topic_name::{TABLE_COMMITS_TOPIC, is_internal_topic};
use node::{Node, Partition, TopicObserver};
use parking_lot::{Mutex, RwLock};
use storage::journal::GroupId;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use crate::runtime::{Worker, block_on, on_own_thread};
use crate::store::{
    IndexKind, Layout, Memory, SECRET_LEN, SchemaCodec, ValueCheck, checks_producers, indexes_of, load_secret,
    says_schema,
};
use crate::table::{Cluster, DECISIONS, Opening, Participant, Table, TableHandle, know_committed};
use crate::transaction::{InFlight, LocalCoordinator};
use crate::write::LoadingGate;
use definition::{TableAdmin, no_table, own_topic};
use load_failures::LoadFailures;

pub use controller::Controller;
pub use cover::{Cover, PartitionSet, Preference};
pub use definition::{Definition, TableSpec, register_alone};
pub use load_failures::ClosedTable;
pub use open_table::Setup;
pub(crate) use partitions::{LocalPartitions, Needed, has_leader, partitions_of};
pub use routing::Route;
pub use views::{Freshness, ViewMemory, ViewProblem, ViewService};

/// All tables of a node.
pub struct Tables {
    pub(crate) node: Arc<Node>,
    definer: TableAdmin,
    memory: Arc<Memory>,
    pub(crate) opened: Arc<RwLock<HashMap<GroupId, TableHandle>>>,
    failures: Arc<LoadFailures>,
    /// An upper bound on the keys of the tables that are not loaded.
    unloaded_offsets: AtomicUsize,
    secret: Arc<OnceLock<[u8; SECRET_LEN]>>,
    /// Those over several partitions, from the first one on.
    commits: tokio::sync::Mutex<Option<Arc<LocalCoordinator>>>,
    open_commits: Arc<Mutex<InFlight>>,
    /// Those of a cluster.
    pub(crate) cluster: OnceLock<Arc<Cluster>>,
    /// Who changes the metadata where another node decides on it.
    controller: OnceLock<Arc<dyn Controller>>,
    value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
    views: OnceLock<std::sync::Weak<dyn ViewService>>,
    /// Nobody knows yet what was decided before the start.
    is_unsure: AtomicBool,
    /// Partitions that take nothing because of that.
    kept: Mutex<Vec<Arc<Partition>>>,
    /// Carries commits to their end.
    pub(crate) worker: Arc<Worker>,
    max_decompressed: usize,
}

impl std::fmt::Debug for Tables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tables")
    }
}

impl Tables {
    /// Those of a node with this configuration.
    pub fn new(node: Arc<Node>, config: &NodeConfig) -> Self {
        let bound = config.settings().optional_int("weir.tables.memory.bytes");
        // Who was alone before has what he had decided then.
        let own = [node.meta().node_id];
        let log = node.image().topic(TABLE_COMMITS_TOPIC).cloned();
        let log = log.filter(|log| log.id != DECISIONS.topic_id);
        let is_unsure = log.is_some_and(|log| log.partitions.iter().all(|it| *it.replicas == own));
        Tables {
            definer: TableAdmin::new(node.meta().node_id, config.settings().clone()),
            node,
            memory: Arc::new(Memory::new(bound.and_then(|bytes| usize::try_from(bytes).ok()))),
            opened: Arc::default(),
            failures: Arc::default(),
            unloaded_offsets: AtomicUsize::new(0),
            secret: Arc::default(),
            commits: tokio::sync::Mutex::default(),
            open_commits: Arc::default(),
            cluster: OnceLock::new(),
            controller: OnceLock::new(),
            value_check: Arc::default(),
            views: OnceLock::new(),
            is_unsure: AtomicBool::new(is_unsure),
            kept: Mutex::default(),
            worker: Arc::default(),
            max_decompressed: config.log.max_decompressed_batch_bytes,
        }
    }

    /// From now on tables take values that have to fit a schema.
    pub fn set_value_check(&self, check: Arc<dyn ValueCheck>) {
        let _ = self.value_check.set(check);
    }

    /// The schemas of a topic, if its values have any.
    pub(crate) fn by_schema(&self, topic: &str) -> Option<SchemaCodec> {
        says_schema(self.node.image().overrides(ResourceType::Topic, topic)).then(|| SchemaCodec {
            topic: topic.into(),
            known: self.value_check.clone(),
        })
    }

    /// The memory that they take.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Waits until this node has the metadata as it is now. After an error, a topic that is unknown here may still exist.
    pub async fn know_newest(&self) -> Result<()> {
        let unconfirmed = || {
            let reason =
                "this node cannot reach the controller to check whether the table exists: retry, or use another node";
            Error::Unavailable(reason.to_owned())
        };
        if self.node.is_metadata_stale() {
            return Err(unconfirmed());
        }
        let metadata = self.node.metadata_partition();
        if let Some(readable) = metadata.readable() {
            readable.await.map_err(|_| unconfirmed())?;
        }
        know_committed(&self.node, &metadata).await;
        Ok(())
    }

    /// The table of a topic, one for each partition; `None` where there is no such topic.
    pub async fn find(&self, topic: &str) -> Result<Option<Vec<Arc<Table>>>> {
        let local = self.find_local(topic, Needed::All).await?;
        local.map(|local| Ok(local.all()?.to_vec())).transpose()
    }

    /// Has the topic, and its indexes in it; answers its id. Of unique ones it is known then whether they are in force.
    pub async fn define(&self, topic: &str, made: &TableSpec) -> Result<Option<Uuid>> {
        if is_internal_topic(topic) {
            return Err(Error::invalid(own_topic(topic).message));
        }
        if !self.is_defined(topic, made) {
            self.change(topic, &Definition::Define(made.clone())).await?;
        }
        // While that is waited for it may become another one.
        let id = self.id_of(topic);
        self.unique_settled(topic, &made.indexes).await;
        Ok(id)
    }

    /// Whether a topic of users is such a table already.
    pub fn is_defined(&self, topic: &str, made: &TableSpec) -> bool {
        let image = self.node.image();
        let known = indexes_of(&image, topic);
        let has_all = made.is_given || made.indexes.iter().all(|index| known.contains(index));
        !is_internal_topic(topic) && is_table(&image, topic) && has_all
    }

    fn open_tables(&self) -> Vec<Arc<Table>> {
        let opened = self.opened.read();
        let tables = opened.values().filter_map(|known| known.table.borrow().clone()?.ok());
        tables.filter(|table| table.serves()).collect()
    }

    /// Notifies its waiters if a batch that the partition's table has refused with [`consensus::AppendError::Held`] may pass now.
    /// `None` if the table is not open.
    pub fn releases(&self, partition: &Partition) -> Option<Arc<Notify>> {
        let table = self.opened.read().get(&partition.id)?.table.borrow().clone()?.ok()?;
        Some(table.holds.released.clone())
    }

    /// The indexes of a topic.
    pub fn indexes(&self, topic: &str) -> Vec<Index> {
        indexes_of(&self.node.image(), topic)
    }

    /// The id of a topic that exists.
    pub(crate) fn id_of(&self, topic: &str) -> Option<Uuid> {
        self.node.image().topic(topic).map(|topic| topic.id)
    }

    /// The most bytes that a row of a topic may have.
    pub fn most_bytes(&self, topic: &str) -> usize {
        match self.node.topics().partition(topic, 0) {
            Some(partition) => partition.settings().rules.max_message_bytes,
            // Working out all settings takes a while.
            None => self.definer.most_bytes(&self.node.image(), topic),
        }
    }

    /// The id of a table's topic, and how its rows lie in it; `None` where there is no such topic.
    pub(crate) fn layout_of(&self, topic: &str) -> Result<Option<(Uuid, Layout)>> {
        let image = self.node.image();
        Ok(table_in(&image, topic)?.map(|known| (known.id, Layout::of(&image, topic))))
    }

    /// The partitions of a table that have a replica here; `None` if there is no such topic.
    fn partitions(&self, topic: &str) -> Result<Option<Vec<Arc<Partition>>>> {
        let image = self.node.image();
        let Some(known) = table_in(&image, topic)? else {
            return Ok(None);
        };
        let here = |index| self.node.topics().partition_by_id(known.id, index);
        Ok(Some((0..known.partitions.len() as i32).filter_map(here).collect()))
    }

    pub(crate) fn open(&self, partition: &Arc<Partition>, image: &Image) -> Result<Opening> {
        let mut opened = self.opened.write();
        if let Some(known) = opened.get(&partition.id)
            && Arc::ptr_eq(&known.partition, partition)
            && known.serves()
        {
            return Ok(known.table.clone());
        }
        if let Some(known) = opened.remove(&partition.id) {
            known.stays(false);
        }
        // Others that are of no use go before there is more room made: looking for them each time would take longer with each table.
        if opened.len() == opened.capacity() {
            opened.retain(|_, known| known.stays(known.serves()));
        }
        let participant = self.participant_of(partition);
        let (tell, table) = watch::channel(None);
        let node = self.node.clone();
        let (secret, failures) = (self.secret.clone(), self.failures.clone());
        let mut setup = Setup {
            // Its own is read on the thread that may wait for the disk.
            secret: [0; SECRET_LEN],
            max_decompressed: self.max_decompressed,
            layout: Layout::of(image, &partition.topic),
            // A transaction that only deletes needs room for its decision.
            memory: match &*partition.topic == TABLE_COMMITS_TOPIC {
                true => Arc::new(Memory::new(Some(usize::MAX))),
                false => self.memory.clone(),
            },
            is_open: self.check_sure().is_ok() && !self.open_commits.lock().owes(partition.id),
            indexes: indexes_of(image, &partition.topic),
            value_check: self.value_check.clone(),
        };
        let partition = partition.clone();
        let known = TableHandle {
            partition: partition.clone(),
            settings: image.overrides(ResourceType::Topic, &partition.topic).clone(),
            layout: setup.layout.clone(),
            indexes: Arc::new(Mutex::new(setup.indexes.clone())),
            table: table.clone(),
            begun: Instant::now(),
            needs_no_leader: Arc::default(),
        };
        let needs_no_leader = known.needs_no_leader.clone();
        let indexes = known.indexes.clone();
        let (others, worker) = (Arc::downgrade(&self.opened), self.worker.clone());
        let is_checked = checks_producers(image, &partition.topic);
        // Nobody gets past before the table is there to check him, nor where it cannot be opened.
        let shut = {
            let (node, partition, participant) = (node.clone(), partition.clone(), participant.clone());
            move || {
                if is_checked {
                    partition.set_gate(Some(Arc::new(LoadingGate::new(&node, participant.as_ref()))));
                }
            }
        };
        shut();
        let open = async move {
            setup.secret = *secret.get_or_init(|| load_secret(&node));
            let opened = open(&node, &partition, setup, participant, &needs_no_leader).await;
            failures.note(&partition, &opened);
            {
                let indexes = indexes.lock();
                match &opened {
                    // Somebody may have shut the partition meanwhile: the table does that itself.
                    Ok(table) => {
                        table.meet(others, worker);
                        table.guard();
                        table.follow_ttl();
                        table.set_unique(&indexes);
                        table.list_indexes(&indexes);
                        table.remove_unlisted();
                    }
                    Err(_) => shut(),
                }
                tell.send_replace(Some(opened.clone()));
            }
            if let Ok(table) = opened {
                table.maintain_unique().await;
            }
        };
        let thread = match self.cluster.get() {
            Some(cluster) => cluster.network.spawn_long(Box::pin(open)),
            None => on_own_thread("weir-open", Box::pin(open)),
        };
        thread.map_err(|error| Error::Unavailable(format!("cannot start a thread: {error}")))?;
        opened.insert(known.partition.id, known);
        Ok(table)
    }
}

/// A topic that is no table any more lets go of the memory that it took as one.
impl TopicObserver for Tables {
    fn opened(&self, partition: &Arc<Partition>) {
        if self.is_clustered() && is_table(&self.node.image(), &partition.topic) {
            self.participant_of(partition);
        }
        self.hold_tombstones_if_view(partition);
        self.keep_if_unsure(partition);
        self.close_if_owed(partition);
        let image = self.node.image().clone();
        if checks_producers(&image, &partition.topic) {
            // What keeps it from that is tried again.
            let _ = self.open(partition, &image);
        }
    }

    fn removed(&self, topic: &str, _: Uuid) {
        let mut opened = self.opened.write();
        opened.retain(|_, known| known.stays(*known.partition.topic != *topic));
    }

    fn configured(&self, image: &Image) {
        if self.is_clustered() {
            let topics = self.node.topics().load_full();
            let of_tables = topics
                .partitions()
                .filter(|partition| is_table(image, &partition.topic));
            of_tables.for_each(|partition| _ = self.participant_of(partition));
        }
        self.failures.retain(|topic| is_table(image, topic));
        let mut opened = self.opened.write();
        let mut to_build = Vec::new();
        opened.retain(|_, known| {
            let topic = &known.partition.topic;
            let settings = image.overrides(ResourceType::Topic, topic);
            // Most often it is another topic that has changed.
            if known.settings == *settings {
                return true;
            }
            known.settings.clone_from(settings);
            let is_table = is_table(image, topic);
            if !is_table && let Some(Ok(table)) = &*known.table.borrow() {
                table.remove_lists();
                table.remove_saved(&[]);
            }
            let stays = known.stays(is_table && Layout::of(image, topic) == known.layout);
            if stays {
                let indexes = indexes_of(image, topic);
                let mut listed = known.indexes.lock();
                listed.clone_from(&indexes);
                let table = known.table.borrow().clone().and_then(Result::ok);
                if let Some(table) = table {
                    table.follow_ttl();
                    table.set_unique(&indexes);
                    let has_others = table.list_indexes(&indexes);
                    table.list_texts(&indexes);
                    if has_others || !indexes.is_empty() {
                        to_build.push((table, indexes));
                    }
                }
            }
            stays
        });
        drop(opened);
        self.open_unique(image);
        if to_build.is_empty() {
            return;
        }
        // New indexes are built beside the traffic, before anybody asks for them.
        let build = move || {
            for (table, indexes) in to_build {
                table.drop_unlisted();
                block_on(table.maintain_unique());
                for index in indexes.into_iter().filter(|index| !index.is_text()) {
                    // Who needs it is told why it cannot be built.
                    let _ = block_on(table.build_index(&IndexKind::fields(&index)));
                }
            }
        };
        // Else the first search does it.
        let _ = Builder::new().name("weir-indexes".to_owned()).spawn(build);
    }
}

/// A topic, if it exists. One that is no table is refused.
fn table_in<'i>(image: &'i Image, topic: &str) -> Result<Option<&'i Topic>> {
    match image.topic(topic) {
        _ if is_internal_topic(topic) => Err(Error::invalid(own_topic(topic).message)),
        None => Ok(None),
        Some(known) if is_table(image, topic) => Ok(Some(known)),
        Some(_) => Err(Error::invalid(no_table(topic).message)),
    }
}

async fn open(
    node: &Arc<Node>,
    partition: &Arc<Partition>,
    setup: Setup,
    participant: Option<Arc<Participant>>,
    needs_no_leader: &Notify,
) -> Result<Arc<Table>> {
    if !leaderless::is_due(partition, needs_no_leader).await {
        return Err(match partition.out_of_service() {
            Some(reason) => Error::Unavailable(format!("{partition}: {reason}")),
            None if partition.has_company() => crate::table::removed(partition),
            None => Error::Unavailable(format!("{partition}: the partition was removed")),
        });
    }
    Table::open_at(node, partition, setup, participant).await
}

impl Tables {
    /// The number of skipped keys by topic and reason, over the partitions that are open as tables on this node.
    pub fn skipped(&self) -> BTreeMap<(Arc<str>, SkipReason), u64> {
        let mut counts = BTreeMap::new();
        for table in self.open_tables() {
            for (reason, keys) in table.keydir.skipped() {
                *counts.entry((table.partition.topic.clone(), reason)).or_default() += keys;
            }
        }
        counts
    }
}
