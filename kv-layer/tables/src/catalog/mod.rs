//! The catalog of a node's tables. Each table is opened on first use.

mod checked_alter;
mod cluster;
mod controller;
mod cover;
pub(crate) mod definition;
mod expiry_scan;
mod leaderless;
mod load_failures;
mod maintenance;
mod new_unique;
mod open_table;
mod partition_caches;
mod partitions;
mod routing;
mod transactions;
mod unique;
mod unloaded;
mod views;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Builder;
use std::time::Instant;

use model::{Error, Index, Result, SkipReason};
use node::metadata::decide::is_table;
use node::metadata::image::{Image, Overrides, ResourceType, Topic};
use node::metadata::topic_name::{TABLE_COMMITS_TOPIC, is_internal_topic};
use node::{Node, Partition, TopicObserver};
use parking_lot::{Mutex, RwLock};
use storage::journal::GroupId;
use tokio::sync::{Notify, watch};
use uuid::Uuid;
use weir_settings::NodeConfig;

use crate::runtime::{Worker, block_on, spawn_error, spawn_thread};
use crate::store::{
    IndexKind, Layout, Memory, SECRET_LEN, SchemaCodec, ValueCheck, indexes_of, indexes_with_typed_constraints,
    load_secret, main_form, uses_schema, validates_produced_batches,
};
use crate::table::{Cluster, DECISION_LOG_PARTITION, OpeningTable, Participant, Table, TableHandle, await_metadata};
use crate::transaction::{InFlight, LocalCoordinator};
use crate::write::LoadingGate;
use definition::{TableAdmin, internal_topic_error, not_a_table};
use expiry_scan::ExpiryScan;
use load_failures::LoadFailures;
use partition_caches::PartitionCaches;

pub use controller::Controller;
pub use cover::{Cover, PartitionSet, Preference};
pub use definition::{Definition, TableSpec, register_standalone};
pub use load_failures::ClosedTable;
pub use new_unique::IndexCheck;
pub use open_table::Setup;
pub(crate) use partitions::{LocalPartitions, NeededPartitions, has_leader, partitions_of};
pub use routing::Route;
pub use views::{Freshness, ViewMemory, ViewProblem, ViewService};

/// All tables of a node.
pub struct Tables {
    pub(crate) node: Arc<Node>,
    admin: TableAdmin,
    memory: Arc<Memory>,
    pub(crate) opened: Arc<RwLock<HashMap<GroupId, TableHandle>>>,
    /// The image whose settings `opened` reflects. The node publishes it only afterwards.
    configured: Mutex<Option<Arc<Image>>>,
    pub(crate) caches: PartitionCaches,
    failures: Arc<LoadFailures>,
    /// The total number of offsets in the tables that are not loaded, which is an upper bound on their number of keys.
    unloaded_offsets: AtomicUsize,
    expiry_scans: Mutex<HashMap<GroupId, ExpiryScan>>,
    /// The unique indexes that requests to this node have added, and whose rows are not known to be unique yet.
    unconfirmed: Mutex<Vec<Arc<IndexCheck>>>,
    has_rows_in_errors: AtomicBool,
    pub(crate) secret: Arc<OnceLock<[u8; SECRET_LEN]>>,
    /// Coordinates multi-partition transactions on a single node. Created on first use.
    coordinator: tokio::sync::Mutex<Option<Arc<LocalCoordinator>>>,
    in_flight: Arc<Mutex<InFlight>>,
    /// Set only in a cluster.
    pub(crate) cluster: OnceLock<Arc<Cluster>>,
    /// Forwards metadata changes to the controller, in a cluster.
    controller: OnceLock<Arc<dyn Controller>>,
    value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
    views: OnceLock<std::sync::Weak<dyn ViewService>>,
    /// The decisions of transactions from before the restart have not been read yet.
    is_recovering: AtomicBool,
    /// Partitions that reject appends while `is_recovering` is set.
    blocked: Mutex<Vec<Arc<Partition>>>,
    /// Runs commits to completion, even if their callers are cancelled.
    pub(crate) worker: Arc<Worker>,
    max_decompressed: usize,
}

impl std::fmt::Debug for Tables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tables")
    }
}

impl Tables {
    /// Creates the catalog of a node.
    pub fn new(node: Arc<Node>, config: &NodeConfig) -> Self {
        let bound = config.settings().optional_int("weir.tables.memory.bytes");
        // A node that ran as a single broker may still have decisions from that time.
        let own = [node.meta().node_id];
        let log = node.image().topic(TABLE_COMMITS_TOPIC).cloned();
        let log = log.filter(|log| log.id != DECISION_LOG_PARTITION.topic_id);
        let is_recovering = log.is_some_and(|log| log.partitions.iter().all(|it| *it.replicas == own));
        Tables {
            admin: TableAdmin::new(node.meta().node_id, config.settings().clone()),
            node,
            memory: Arc::new(Memory::new(bound.and_then(|bytes| usize::try_from(bytes).ok()))),
            opened: Arc::default(),
            configured: Mutex::default(),
            caches: PartitionCaches::default(),
            failures: Arc::default(),
            unloaded_offsets: AtomicUsize::new(0),
            expiry_scans: Mutex::default(),
            unconfirmed: Mutex::default(),
            has_rows_in_errors: AtomicBool::new(false),
            secret: Arc::default(),
            coordinator: tokio::sync::Mutex::default(),
            in_flight: Arc::default(),
            cluster: OnceLock::new(),
            controller: OnceLock::new(),
            value_check: Arc::default(),
            views: OnceLock::new(),
            is_recovering: AtomicBool::new(is_recovering),
            blocked: Mutex::default(),
            worker: Arc::default(),
            max_decompressed: config.log.max_decompressed_batch_bytes,
        }
    }

    /// Sets the schema validator, without which tables reject values that need a schema.
    pub fn set_value_check(&self, check: Arc<dyn ValueCheck>) {
        let _ = self.value_check.set(check);
    }

    /// The columns of the registered schemas of a plain topic, or of a table with `kv.value=schema`. May block.
    pub fn registry_columns(&self, topic: &str) -> Option<Arc<model::columns::Columns>> {
        let may_have_schemas = !is_table(&self.node.image(), topic) || self.schema_codec(topic).is_some();
        let registry = self.value_check.get().filter(|_| may_have_schemas)?;
        registry.clone().await_all_schemas();
        registry.clone().columns(topic)
    }

    /// The codec of a topic with `kv.value=schema`.
    pub(crate) fn schema_codec(&self, topic: &str) -> Option<SchemaCodec> {
        uses_schema(self.node.image().overrides(ResourceType::Topic, topic)).then(|| SchemaCodec {
            topic: topic.into(),
            registry: self.value_check.clone(),
        })
    }

    /// The memory budget that all tables share.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Waits until this node has the latest metadata. After an error, a topic that is unknown here may still exist.
    pub async fn await_latest_metadata(&self) -> Result<()> {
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
        await_metadata(&self.node, &metadata).await;
        Ok(())
    }

    /// Returns the table of each partition, or `None` if the topic does not exist.
    pub async fn find(&self, topic: &str) -> Result<Option<Vec<Arc<Table>>>> {
        let local = self.open_local_partitions(topic, NeededPartitions::All).await?;
        local.map(|local| Ok(local.all_tables()?.to_vec())).transpose()
    }

    /// Creates the topic and indexes if missing, and returns its id. Waits for the builds of unique indexes, and fails if the
    /// rows violate a new one.
    pub async fn define(&self, topic: &str, spec: &TableSpec) -> Result<Option<Uuid>> {
        if is_internal_topic(topic) {
            return Err(Error::invalid(internal_topic_error(topic).message));
        }
        let has_unique = !spec.is_given && spec.indexes.iter().any(Index::is_unique);
        if !self.is_defined(topic, spec) || has_unique && self.has_unconfirmed(topic, &spec.indexes) {
            self.change_definition(topic, &Definition::Define(spec.clone())).await?;
        }
        // Read the id first: the topic may be recreated during the wait.
        let id = self.topic_id_of(topic);
        self.await_unique_indexes(topic, &spec.indexes).await;
        if has_unique && id.is_some() && id == self.topic_id_of(topic) {
            // A concurrent request may have added an index, and dropped it again.
            let listed = self.indexes(topic);
            if let Some(index) = spec.indexes.iter().find(|it| it.is_unique() && !listed.contains(it)) {
                return Err(new_unique::duplicates_error(topic, index, None));
            }
        }
        Ok(id)
    }

    /// Whether a user topic is already a table that satisfies `spec`.
    pub fn is_defined(&self, topic: &str, spec: &TableSpec) -> bool {
        let image = self.node.image();
        let known = indexes_of(&image, topic);
        let has_all = spec.is_given || spec.indexes.iter().all(|index| known.contains(index));
        !is_internal_topic(topic) && is_table(&image, topic) && has_all
    }

    fn serving_tables(&self) -> Vec<Arc<Table>> {
        let opened = self.opened.read();
        let tables = opened.values().filter_map(TableHandle::loaded);
        tables.filter(|table| table.serves()).collect()
    }

    /// The number of skipped keys by topic and reason, over the partitions that are open as tables on this node.
    pub fn skipped(&self) -> BTreeMap<(Arc<str>, SkipReason), u64> {
        let mut counts = BTreeMap::new();
        for table in self.serving_tables() {
            for (reason, keys) in table.keydir.skipped_counts_by_reason() {
                *counts.entry((table.partition.topic.clone(), reason)).or_default() += keys;
            }
        }
        counts
    }

    /// Signals when to retry a batch after [`consensus::AppendError::Held`]. `None` if the table is not open.
    pub fn releases(&self, partition: &Partition) -> Option<Arc<Notify>> {
        let table = self.opened.read().get(&partition.id)?.loaded()?;
        Some(table.locks.released.clone())
    }

    pub fn indexes(&self, topic: &str) -> Vec<Index> {
        indexes_of(&self.node.image(), topic)
    }

    pub(crate) fn topic_id_of(&self, topic: &str) -> Option<Uuid> {
        self.node.image().topic(topic).map(|topic| topic.id)
    }

    /// The maximum size of a row in this topic, in bytes.
    pub fn most_bytes(&self, topic: &str) -> usize {
        match self.node.topics().partition(topic, 0) {
            Some(partition) => partition.settings().rules.max_message_bytes,
            // The slow path, which resolves all settings of the topic.
            None => self.admin.max_record_bytes(&self.node.image(), topic),
        }
    }

    /// The topic id and layout of a table, or `None` if the topic does not exist.
    pub(crate) fn layout_of(&self, topic: &str) -> Result<Option<(Uuid, Layout)>> {
        let image = self.node.image();
        Ok(find_table_topic(&image, topic)?.map(|known| (known.id, Layout::of(&image, topic))))
    }

    /// The partitions of a table that have a replica here; `None` if there is no such topic.
    fn partitions(&self, topic: &str) -> Result<Option<Vec<Arc<Partition>>>> {
        let image = self.node.image();
        let Some(known) = find_table_topic(&image, topic)? else {
            return Ok(None);
        };
        let here = |index| self.node.topics().partition_by_id(known.id, index);
        Ok(Some((0..known.partitions.len() as i32).filter_map(here).collect()))
    }

    /// The local partitions of the topics whose settings match.
    fn partitions_with_settings(&self, image: &Image, is_match: fn(&Overrides) -> bool) -> Vec<Arc<Partition>> {
        let topics = image.resources(ResourceType::Topic).filter(|(_, it)| is_match(it));
        let here = self.node.topics().load_full();
        let topics = topics.filter_map(|(topic, _)| here.by_id(image.topic(topic)?.id));
        topics.flat_map(|topic| topic.partitions.values().cloned()).collect()
    }

    /// The image whose settings the tables already have, if it is newer than `image`.
    fn newer_image(&self, image: &Image) -> Option<Arc<Image>> {
        self.configured.lock().clone().filter(|it| it.offset() > image.offset())
    }

    pub(crate) fn open(&self, partition: &Arc<Partition>, image: &Image) -> Result<OpeningTable> {
        let mut opened = self.opened.write();
        if let Some(handle) = opened.get(&partition.id)
            && Arc::ptr_eq(&handle.partition, partition)
            && handle.is_usable()
        {
            return Ok(handle.table.clone());
        }
        // A table that opened with outdated settings would keep them until the next change.
        let newer = self.newer_image(image);
        let was_table = is_table(image, &partition.topic);
        let image = newer.as_deref().unwrap_or(image);
        if image.partition(partition.id).is_none() || (was_table && !is_table(image, &partition.topic)) {
            return Err(Error::Elsewhere(format!("{partition} is being created or deleted")));
        }
        if let Some(handle) = opened.remove(&partition.id) {
            handle.keep_or_retire(false);
        }
        // Drop stale handles only before the map grows. Doing it on every open would cost more with each table.
        if opened.len() == opened.capacity() {
            opened.retain(|_, handle| handle.keep_or_retire(handle.is_usable()));
        }
        let participant = self.participant_of(partition);
        let (sender, table) = watch::channel(None);
        let (node, secret, failures) = (self.node.clone(), self.secret.clone(), self.failures.clone());
        let mut setup = Setup {
            // The real secret is read on the loading thread, which may block.
            secret: [0; SECRET_LEN],
            max_decompressed: self.max_decompressed,
            layout: Layout::of(image, &partition.topic),
            // A transaction that only deletes must be able to log its decision while memory is full.
            memory: match &*partition.topic == TABLE_COMMITS_TOPIC {
                true => Arc::new(Memory::new(Some(usize::MAX))),
                false => self.memory.clone(),
            },
            is_open: self.check_recovered().is_ok() && !self.in_flight.lock().has_unwritten_rows(partition.id),
            indexes: indexes_with_typed_constraints(image, &partition.topic),
            value_check: self.value_check.clone(),
        };
        let partition = partition.clone();
        let handle = TableHandle {
            partition: partition.clone(),
            settings: image.overrides(ResourceType::Topic, &partition.topic).clone(),
            layout: setup.layout.clone(),
            indexes: Arc::new(Mutex::new(setup.indexes.clone())),
            table: table.clone(),
            started: Instant::now(),
            start_offset: partition.reader().start_offset(),
            needs_no_leader: Arc::default(),
            is_retired: Arc::default(),
        };
        let is_retired = handle.is_retired.clone();
        let (needs_no_leader, indexes) = (handle.needs_no_leader.clone(), handle.indexes.clone());
        let (others, worker) = (Arc::downgrade(&self.opened), self.worker.clone());
        let is_checked = validates_produced_batches(image, &partition.topic);
        // Block producers until the table can validate their batches, and also if it fails to load.
        let block_producers = {
            let (node, partition, participant) = (node.clone(), partition.clone(), participant.clone());
            move || {
                if is_checked {
                    partition.set_gate(Some(Arc::new(LoadingGate::new(&node, participant.as_ref()))));
                }
            }
        };
        block_producers();
        let open = async move {
            setup.secret = *secret.get_or_init(|| load_secret(&node));
            let opened =
                open_partition_table(&node, &partition, setup, participant, &needs_no_leader, &is_retired).await;
            {
                let indexes = indexes.lock();
                if is_retired.load(Ordering::Acquire) {
                    // The partition's gate and participant may already serve a successor.
                    if let Ok(table) = &opened {
                        table.is_retired.store(true, Ordering::Release);
                    }
                    sender.send_replace(Some(opened));
                    return;
                }
                failures.record_result(&partition, &opened);
                match &opened {
                    // Another gate may have been installed meanwhile. Replace it: the table makes the same checks.
                    Ok(table) => {
                        table.set_siblings(others, worker);
                        table.install_gate();
                        table.reload_ttl();
                        table.set_unique_constraints(&indexes);
                        table.declare_indexes(&indexes);
                        // The name of a file depends on the types.
                        if indexes.is_empty() || !table.has_outdated_columns() {
                            table.remove_undeclared_files();
                        }
                    }
                    Err(_) => block_producers(),
                }
                sender.send_replace(Some(opened.clone()));
            }
            if let Ok(table) = opened {
                table.maintain_unique_indexes().await;
            }
        };
        let thread = match self.cluster.get() {
            Some(cluster) => cluster.network.spawn_long(Box::pin(open)),
            None => spawn_thread("weir-open", Box::pin(open)),
        };
        thread.map_err(spawn_error)?;
        opened.insert(handle.partition.id, handle);
        Ok(table)
    }
}

/// Opens and closes tables as topics change. A topic that stops being a table releases its memory.
impl TopicObserver for Tables {
    fn opened(&self, partition: &Arc<Partition>) {
        let image = self.node.image().clone();
        // A new partition is not published yet, so the image may still have a former table's layout. `configured` follows.
        if image.partition(partition.id).is_none() {
            return;
        }
        if self.is_clustered() && is_table(&image, &partition.topic) {
            self.participant_of(partition);
        }
        self.hold_tombstones_if_view(partition);
        self.block_if_recovering(partition);
        self.close_if_incomplete(partition);
        if validates_produced_batches(&image, &partition.topic) {
            // Maintenance retries after a failure.
            let _ = self.open(partition, &image);
        }
    }

    fn reassigned(&self, partition: &Partition) {
        let handle = self.opened.write().remove(&partition.id);
        if let Some(handle) = handle {
            handle.keep_or_retire(false);
        }
        self.caches.release_retired_tables();
    }

    fn removed(&self, topic: &str, _: Uuid) {
        let stays = |handle: &TableHandle| handle.keep_or_retire(*handle.partition.topic != *topic);
        self.opened.write().retain(|_, handle| stays(handle));
        self.caches.release_retired_tables();
    }

    fn configured(&self, image: &Image) {
        if self.is_clustered() {
            let topics = self.node.topics().load_full();
            let partitions = topics.partitions().filter(|it| is_table(image, &it.topic));
            partitions.for_each(|partition| _ = self.participant_of(partition));
        }
        self.failures.retain(|topic| is_table(image, topic));
        let mut opened = self.opened.write();
        *self.configured.lock() = Some(Arc::new(image.clone()));
        let mut to_build = Vec::new();
        opened.retain(|_, handle| {
            let topic = &handle.partition.topic;
            let settings = image.overrides(ResourceType::Topic, topic);
            // Usually the change is to another topic.
            let partitions = image.topic(topic).map(|it| it.partitions.len() as i32);
            if handle.settings == *settings && partitions == Some(handle.layout.partitions) {
                return true;
            }
            if handle.settings.get(model::columns::SETTING) != settings.get(model::columns::SETTING)
                && let Some(table) = handle.loaded()
            {
                table.retyped_at.store(table.reader.end_offset(), Ordering::Release);
            }
            handle.settings.clone_from(settings);
            let is_table = is_table(image, topic);
            if !is_table && let Some(Ok(table)) = &*handle.table.borrow() {
                table.remove_lists();
                table.remove_index_files(&[]);
            }
            let stays = handle.keep_or_retire(is_table && Layout::of(image, topic) == handle.layout);
            if stays {
                let indexes = indexes_with_typed_constraints(image, topic);
                let mut listed = handle.indexes.lock();
                let has_unlisted = listed.iter().any(|index| !indexes.contains(index));
                listed.clone_from(&indexes);
                if let Some(table) = handle.loaded() {
                    table.reload_ttl();
                    table.set_unique_constraints(&indexes);
                    let has_dropped = table.declare_indexes(&indexes) || has_unlisted;
                    table.sync_text_indexes(&indexes);
                    if has_dropped || !indexes.is_empty() {
                        to_build.push((table, indexes, has_unlisted));
                    }
                }
            }
            stays
        });
        drop(opened);
        self.open_validating_tables(image);
        if to_build.is_empty() {
            return;
        }
        // Build new indexes in the background, before a query needs them.
        let (mut applied, offset) = (self.node.applied(), image.offset());
        let build = move || {
            // Tables read their columns and indexes from the published image.
            drop(block_on(applied.wait_for(|end| *end > offset)));
            for (table, indexes, has_unlisted) in to_build {
                // An index that is not in memory may have a file too.
                if table.drop_undeclared_indexes() || has_unlisted {
                    table.remove_undeclared_files();
                }
                block_on(table.maintain_unique_indexes());
                for index in indexes.into_iter().filter(|index| !index.is_text()) {
                    let index = main_form(&index, table.columns().as_deref());
                    // A query that needs the index reports the error.
                    let _ = block_on(table.build_index(&IndexKind::for_index_fields(&index)));
                }
            }
        };
        // If the thread cannot start, the first query builds the indexes.
        let _ = Builder::new().name("weir-indexes".to_owned()).spawn(build);
    }
}

/// Looks up a topic. Fails if it exists but is not a table.
fn find_table_topic<'i>(image: &'i Image, topic: &str) -> Result<Option<&'i Topic>> {
    match image.topic(topic) {
        _ if is_internal_topic(topic) => Err(Error::invalid(internal_topic_error(topic).message)),
        None => Ok(None),
        Some(known) if is_table(image, topic) => Ok(Some(known)),
        Some(_) => Err(Error::invalid(not_a_table(topic).message)),
    }
}

async fn open_partition_table(
    node: &Arc<Node>,
    partition: &Arc<Partition>,
    setup: Setup,
    participant: Option<Arc<Participant>>,
    needs_no_leader: &Notify,
    is_retired: &AtomicBool,
) -> Result<Arc<Table>> {
    if !leaderless::wait_until_openable(partition, needs_no_leader).await {
        return Err(match partition.out_of_service() {
            Some(reason) => Error::Unavailable(format!("{partition}: {reason}")),
            None if partition.may_be_replicated() => crate::table::replica_removed_error(partition),
            None => Error::Unavailable(format!("{partition}: the partition was removed")),
        });
    }
    if is_retired.load(Ordering::Acquire) {
        return Err(Error::Elsewhere(format!("{partition} was closed while loading: retry")));
    }
    Table::open_with_participant(node, partition, setup, participant).await
}
