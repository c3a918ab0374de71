//! Plans an adoption, and collects the warnings and data losses to show beforehand.

mod notes;
mod per_broker;

use std::collections::{BTreeSet, HashSet};
use std::path::PathBuf;

use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use node::metadata::image::{ConfigResource, Image, ResourceType};
use node::metadata::record::Record;
use node::metadata::topic_name::{SHARE_GROUP_STATE_TOPIC, is_internal_topic};
use node::{SeedTopic, topic_id};
use serde::Serialize;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::error::{read_error, unusable};
use crate::kafka::log_dir::{LogDir, USES_ZOOKEEPER_MESSAGE};
use crate::kafka::metadata::{Cluster, MetadataLog};
use crate::kafka::replica::{Replica, read_topic_id};
use crate::leader_replica::{PartitionState, ReplicaEnd};
use crate::settings::{SettingsValidator, filter_settings};
use crate::{Result, workers};
use notes::Notes;

/// The limit imposed by the handshake between nodes.
const MAX_CLUSTER_ID_LEN: usize = 255;
const NO_METADATA: &str = "has no __cluster_metadata-0: also pass the node's other log.dirs and its metadata.log.dir";

/// A validated plan for the new data directory.
pub struct Plan {
    /// The summary for the operator.
    pub found: Found,
    pub(crate) dirs: Vec<LogDir>,
    pub(crate) topics: Vec<SeedTopic>,
    pub(crate) partitions: Vec<Partition>,
    /// Metadata records other than topics.
    pub(crate) records: Vec<Record>,
    /// Set if the cluster is adopted broker by broker. `partitions` then has only this broker's partitions.
    pub(crate) layout: Option<SeedLayout>,
}

/// A summary of the contents of Kafka's directories.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Found {
    /// Kafka's cluster id, or a new one if Weir cannot use it.
    pub cluster_id: String,
    /// The id of the node that will start on the new directory.
    pub node_id: i32,
    /// Number of non-internal topics.
    pub topics: usize,
    /// Number of partitions in non-internal topics.
    pub partitions: usize,
    /// Segments of all topics.
    pub segments: usize,
    /// Total size of the segments.
    pub bytes: u64,
    /// Users with a password.
    pub users: usize,
    /// Number of ACLs.
    pub rules: usize,
    /// The leader epoch at the end of the metadata log that was read. The newest copy has the highest epoch, then the highest offset.
    pub metadata_epoch: i32,
    /// The end offset of the metadata log.
    pub metadata_offset: i64,
    /// If the cluster is adopted broker by broker: a checksum of the plan, which must be the same on all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// Warnings about state that is not adopted, and about differences between replicas.
    pub notes: Vec<String>,
    /// Possible losses of records that Kafka has acknowledged.
    pub losses: Vec<String>,
}

/// A partition to create.
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) group: GroupId,
    pub(crate) leader_epoch: i32,
    /// `None` creates an empty partition.
    pub(crate) replica: Option<Replica>,
}

impl Plan {
    /// Plans to merge one cluster's directories into a single node. `paths` must not be empty. `node_id` defaults to
    /// the lowest id of a node with partitions.
    pub fn of(paths: &[PathBuf], node_id: Option<i32>, validate: SettingsValidator<'_>) -> Result<Self> {
        Plan::build(open_dirs(paths)?, node_id, None, validate)
    }

    /// With `nodes`, plans only this node's partitions. The other nodes' entries in `dirs` must then list no
    /// partitions.
    fn build(
        dirs: Vec<LogDir>,
        node_id: Option<i32>,
        nodes: Option<SeedNodes>,
        validate: SettingsValidator<'_>,
    ) -> Result<Self> {
        let mut notes = Notes::default();
        let cluster = newest_metadata(&dirs, &mut notes)?;
        let Cluster {
            image,
            partitions,
            log_end,
        } = &cluster;
        let lowest = dirs.iter().min_by_key(|dir| (dir.partitions.is_empty(), dir.node));
        let node_id = node_id.or(lowest.map(|dir| dir.node)).unwrap_or_default();
        let mut kept = |kind, name: &str| {
            let resource = ConfigResource {
                kind,
                name: name.to_owned(),
            };
            let (kept, dropped) = filter_settings(
                &resource,
                image.overrides(kind, name),
                (node_id, nodes.as_ref()),
                validate,
            );
            for (setting, reason) in dropped {
                match setting.as_str() {
                    "remote.storage.enable" => notes.add_loss("records in tiered storage are not adopted (`weir link` copies them from the running Kafka cluster)", name),
                    _ => notes.warn(format!("{setting} is not adopted ({reason})"), &resource),
                }
            }
            kept
        };
        let (mut topics, mut wanted) = (Vec::new(), Vec::new());
        for topic in image.topics() {
            let states = (0..).map_while(|index| Some((index, partitions.get(&(topic.id, index))?)));
            let before = wanted.len();
            wanted.extend(states.map(|(partition, state)| (&*topic.name, GroupId::new(topic.id, partition), state)));
            topics.push(SeedTopic {
                name: topic.name.to_string(),
                id: topic.id,
                settings: kept(ResourceType::Topic, &topic.name),
                partitions: (wanted.len() - before) as i32,
            });
        }
        let mut records = unchanged_records(image);
        for kind in [ResourceType::Broker, ResourceType::ClientMetrics, ResourceType::Group] {
            for (resource, _) in image.resources(kind) {
                records.extend(
                    kept(kind, resource)
                        .into_iter()
                        .map(|(name, value)| Record::config(kind, resource, &name, Some(&value))),
                );
            }
        }
        let layout = nodes.map(|nodes| per_broker::assign_partitions(nodes, &cluster, &mut notes));
        match &layout {
            Some(layout) => wanted.retain(|(_, group, _)| layout.source(*group) == node_id),
            None => warn_missing_nodes(|node| dirs.iter().any(|dir| dir.node == node), &cluster, &mut notes),
        }
        let replicas = workers::parallel_map(&wanted, |(topic, group, state)| {
            open_replicas(&dirs, topic, *group, state)
        })?;
        warn_share_state_growth(image, &mut notes);
        warn_unclean_shutdown(&dirs, &mut notes);
        match layout {
            Some(_) => per_broker::warn_crashed_replicas(wanted.iter().zip(&replicas), &mut notes),
            None => warn_stray_replicas(&dirs, replicas.iter().flatten().map(|(_, replica)| replica), &mut notes),
        }
        let partitions = wanted
            .iter()
            .zip(replicas)
            .map(|((topic, group, state), replicas)| Partition {
                replica: choose_replica(&format!("{topic}-{}", group.partition), state, replicas, &mut notes),
                topic: (*topic).to_owned(),
                group: *group,
                leader_epoch: state.leader_epoch,
            });
        let partitions: Vec<_> = partitions.collect();
        let adopted = || partitions.iter().filter_map(|it| it.replica.as_ref());
        workers::parallel_map(&adopted().collect::<Vec<_>>(), |replica| check_message_formats(replica))?;
        let cluster_id = usable_cluster_id(&dirs[0].cluster_id, &mut notes);
        let users = image.credentials().iter().map(|credential| &credential.name);
        let (notes, losses) = notes.into_lines();
        let found = Found {
            cluster_id,
            node_id,
            topics: topics.iter().filter(|it| !is_internal_topic(&it.name)).count(),
            partitions: partitions.iter().filter(|it| !is_internal_topic(&it.topic)).count(),
            segments: adopted().map(|replica| replica.segments.len()).sum(),
            bytes: adopted().map(Replica::bytes).sum(),
            users: users.collect::<HashSet<_>>().len(),
            rules: image.acls().iter().count(),
            metadata_epoch: log_end.0,
            metadata_offset: log_end.1,
            fingerprint: layout.as_ref().map(|it| format!("{:08x}", it.fingerprint())),
            notes,
            losses,
        };
        Ok(Plan {
            found,
            dirs,
            topics,
            partitions,
            records,
            layout,
        })
    }
}

/// Opens each distinct directory, and checks that all belong to one cluster.
fn open_dirs(paths: &[PathBuf]) -> Result<Vec<LogDir>> {
    let (mut dirs, mut seen) = (Vec::<LogDir>::new(), HashSet::new());
    for path in paths {
        if !seen.insert(path.canonicalize().map_err(read_error(path))?) {
            continue;
        }
        let dir = LogDir::open(path)?;
        if let Some(first) = dirs.first().filter(|first| first.cluster_id != dir.cluster_id) {
            return Err(unusable(
                path,
                format!(
                    "belongs to a different cluster than {}: pass the directories of one cluster only",
                    first.path.display()
                ),
            ));
        }
        dirs.push(dir);
    }
    // A broker gets a metadata log as soon as its migration to KRaft starts.
    let has_metadata = |node| dirs.iter().any(|dir| dir.node == node && dir.metadata.is_some());
    match dirs
        .iter()
        .find(|dir| dir.has_used_zookeeper && !has_metadata(dir.node))
    {
        Some(dir) => Err(unusable(&dir.path, USES_ZOOKEEPER_MESSAGE)),
        None => Ok(dirs),
    }
}

fn newest_metadata_log(dirs: &[LogDir]) -> Result<Option<MetadataLog>> {
    let copies = dirs.iter().filter_map(|dir| dir.metadata.as_deref());
    let copies = copies.map(MetadataLog::open).collect::<Result<Vec<_>>>()?.into_iter();
    Ok(copies.max_by_key(|it| (it.log_end(), it.torn_tail().is_none())))
}

fn newest_metadata(dirs: &[LogDir], notes: &mut Notes) -> Result<Cluster> {
    let Some(copy) = newest_metadata_log(dirs)? else {
        return Err(unusable(&dirs[0].path, NO_METADATA));
    };
    // Kafka keeps no recovery point for the metadata log, so corruption looks like a torn write.
    if let Some((dir, offset)) = copy.torn_tail() {
        notes.add_loss(
            "the metadata log cannot be read to its end, so later topics, settings and ACLs are unknown",
            format!("{} from offset {offset}", dir.display()),
        );
    }
    copy.read()
}

/// Kafka accepts any string as a cluster id, so replace an unsupported one. A backslash is an escape character in
/// `meta.properties`.
fn usable_cluster_id(id: &str, notes: &mut Notes) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'\\';
    if (1..=MAX_CLUSTER_ID_LEN).contains(&id.len()) && id.bytes().all(is_plain) {
        return id.to_owned();
    }
    notes.warn(
        "the cluster gets a new id, because Kafka's id has an unsupported length or characters",
        id,
    );
    topic_id::encode(Uuid::new_v4())
}

/// The records that are adopted unchanged: producer ids, users, delegation tokens, ACLs and quotas.
fn unchanged_records(image: &Image) -> Vec<Record> {
    let is_kept = |record: &Record| record.is_of_security() || matches!(record, Record::ProducerIds(_));
    image.snapshot().filter(is_kept).collect()
}

/// Opens a partition's replicas in `dirs`, each with its node id.
fn open_replicas(dirs: &[LogDir], topic: &str, group: GroupId, state: &PartitionState) -> Result<Vec<(i32, Replica)>> {
    let (name, mut found) = (format!("{topic}-{}", group.partition), Vec::<(i32, Replica)>::new());
    for dir in dirs.iter().filter(|dir| state.replicas.contains(&dir.node)) {
        let Some(checkpoints) = dir.partitions.get(&name) else {
            continue;
        };
        let path = dir.path.join(&name);
        if read_topic_id(&path)?.is_some_and(|id| id != group.topic_id) {
            continue;
        }
        if let Some((_, twin)) = found.iter().find(|(node, _)| *node == dir.node) {
            return Err(unusable(
                &path,
                format!(
                    "belongs to the same node as {}: pass only one copy of each directory",
                    twin.dir.display()
                ),
            ));
        }
        found.push((dir.node, Replica::open(&path, *checkpoints, dir.is_clean)?));
    }
    Ok(found)
}

fn choose_replica(
    name: &str,
    state: &PartitionState,
    mut replicas: Vec<(i32, Replica)>,
    notes: &mut Notes,
) -> Option<Replica> {
    let log_end = |(node, replica): &(i32, Replica)| ReplicaEnd {
        node: *node,
        epoch: replica.epoch,
        end: replica.end,
    };
    let Some(choice) = state.choose_replica(&replicas.iter().map(log_end).collect::<Vec<_>>()) else {
        notes.add_loss("not found in any directory, so it would be empty", name);
        return None;
    };
    let (node, chosen) = replicas.swap_remove(choice.index);
    if !choice.is_clean {
        notes.add_loss("the directories contain no in-sync replica", name);
    }
    let committed = replicas
        .iter()
        .map(|(_, other)| other.checkpoints.committed)
        .fold(chosen.checkpoints.committed, i64::max);
    if chosen.end < committed {
        notes.add_loss(
            "committed records are missing",
            format!("{name} from offset {} to {committed}", chosen.end),
        );
    } else if chosen.torn_bytes > 0 {
        notes.warn(
            "Kafka did not shut down cleanly, and incompletely written batches are skipped",
            name,
        );
    }
    for (other, replica) in &replicas {
        let which = format!("{name} ends at {}, not {}", replica.end, chosen.end);
        if replica.end > chosen.end || (0..replica.epoch).contains(&chosen.epoch) {
            notes.warn(
                format!("node {other} has records that node {node} does not have, and Kafka would discard them"),
                which,
            );
        } else if replica.end < chosen.end {
            notes.warn(format!("node {other} is behind"), which);
        }
    }
    Some(chosen)
}

/// Kafka prunes `__share_group_state` itself, whereas Weir compacts it. Compaction would drop Kafka's incremental
/// updates, which are all needed until Weir has rewritten each state.
fn warn_share_state_growth(image: &Image, notes: &mut Notes) {
    if image.topic(SHARE_GROUP_STATE_TOPIC).is_some() {
        notes.warn(
            "this topic grows without bound; set cleanup.policy=compact on it after every share group has consumed from Weir",
            SHARE_GROUP_STATE_TOPIC,
        );
    }
}

/// Warns about directories without a clean shutdown. Kafka may have crashed, or the directory may be a copy from a
/// running Kafka: such a copy is not locked, and looks the same.
fn warn_unclean_shutdown(dirs: &[LogDir], notes: &mut Notes) {
    for dir in dirs.iter().filter(|dir| !dir.is_clean && !dir.partitions.is_empty()) {
        notes.warn(
            "Kafka crashed, or was still running when this was copied and then has newer records",
            dir.path.display(),
        );
    }
}

/// Reports a possible loss for each node that has replicas but is not part of the adoption. It may have kept running
/// and have newer records, whatever the available metadata says.
fn warn_missing_nodes(is_present: impl Fn(i32) -> bool, cluster: &Cluster, notes: &mut Notes) {
    let nodes: BTreeSet<_> = cluster.partitions.values().flat_map(|it| &it.replicas).collect();
    for node in nodes.into_iter().filter(|node| !is_present(**node)) {
        notes.add_loss(
            "the directories of a node with replicas were not passed, and may contain newer records",
            format!("node {node}"),
        );
    }
}

fn warn_stray_replicas<'a>(dirs: &[LogDir], replicas: impl Iterator<Item = &'a Replica>, notes: &mut Notes) {
    let known: HashSet<_> = replicas.map(|replica| &replica.dir).collect();
    let all = dirs
        .iter()
        .flat_map(|dir| dir.partitions.keys().map(|name| dir.path.join(name)));
    for path in all.filter(|path| !known.contains(path)) {
        notes.warn("skipped, because the metadata lists no such replica", path.display());
    }
}

/// Checking each segment's first header is enough, because legacy messages come first.
fn check_message_formats(replica: &Replica) -> Result<()> {
    for segment in &replica.segments {
        segment.batches()?.first_header()?;
    }
    Ok(())
}
