//! What is adopted, and what its owner has to know before.

mod notes;
mod share;

use std::collections::{BTreeSet, HashSet};
use std::path::PathBuf;

use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use node::metadata::image::{ConfigResource, Image, ResourceType};
use node::metadata::record::{ConfigRecord, Record};
use node::metadata::topic_name::{SHARE_GROUP_STATE_TOPIC, is_internal_topic};
use node::{SeedTopic, topic_id};
use serde::Serialize;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::error::{reading, unfit};
use crate::kafka::log_dir::{LogDir, USES_ZOOKEEPER};
use crate::kafka::metadata::{Cluster, MetadataLog};
use crate::kafka::replica::{Replica, topic_of};
use crate::leader_replica::{PartitionState, ReplicaEnd};
use crate::settings::{Judge, sift};
use crate::{Result, workers};
use notes::Notes;

/// What the nodes' greeting has room for.
const MAX_CLUSTER_ID_LEN: usize = 255;

/// A data directory that can be made.
pub struct Plan {
    /// What it will have.
    pub found: Found,
    pub(crate) dirs: Vec<LogDir>,
    pub(crate) topics: Vec<SeedTopic>,
    pub(crate) partitions: Vec<Partition>,
    /// What the metadata gets beside the topics.
    pub(crate) others: Vec<Record>,
    /// If the cluster is adopted broker by broker. Then `partitions` are only this broker's.
    pub(crate) layout: Option<SeedLayout>,
}

/// What Kafka's directories have.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Found {
    /// The cluster's id, which it keeps.
    pub cluster_id: String,
    /// The id of the node that will start on the new directory.
    pub node_id: i32,
    /// Topics, without the brokers' own.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Segments of all topics.
    pub segments: usize,
    /// Their bytes.
    pub bytes: u64,
    /// Users with a password.
    pub users: usize,
    /// Access rules.
    pub rules: usize,
    /// The leader epoch at the end of the metadata log that was read. The newest copy has the highest epoch, then the highest offset.
    pub metadata_epoch: i32,
    /// The end offset of that log.
    pub metadata_offset: i64,
    /// If the cluster is adopted broker by broker: a checksum of the plan, which must be the same on all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// What does not come along, and where the directories disagree.
    pub notes: Vec<String>,
    /// Where records may be missing that Kafka has acknowledged.
    pub losses: Vec<String>,
}

/// One that there will be.
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) group: GroupId,
    pub(crate) leader_epoch: i32,
    /// Without one it is empty.
    pub(crate) replica: Option<Replica>,
}

impl Plan {
    /// Looks at the directories of one cluster's nodes, of which there is one at least. The new node has this id, or the lowest of
    /// those that have partitions.
    pub fn of(paths: &[PathBuf], node_id: Option<i32>, judge: Judge<'_>) -> Result<Self> {
        Plan::with(open(paths)?, node_id, None, judge)
    }

    /// With `nodes`, the plan has only the share of one node, and no directory of another node lists partitions.
    fn with(dirs: Vec<LogDir>, node_id: Option<i32>, nodes: Option<SeedNodes>, judge: Judge<'_>) -> Result<Self> {
        let mut notes = Notes::default();
        let cluster = newest_metadata(&dirs, &mut notes)?;
        let Cluster {
            image,
            partitions,
            reach,
        } = &cluster;
        let lowest = dirs.iter().min_by_key(|dir| (dir.partitions.is_empty(), dir.node));
        let node_id = node_id.or(lowest.map(|dir| dir.node)).unwrap_or_default();
        let mut kept = |kind, name: &str| {
            let resource = ConfigResource {
                kind,
                name: name.to_owned(),
            };
            let (kept, left) = sift(&resource, image.overrides(kind, name), (node_id, nodes.as_ref()), judge);
            for (setting, reason) in left {
                match setting.as_str() {
                    "remote.storage.enable" => notes.lose("records in tiered storage are not adopted (`weir link` copies them from the running Kafka cluster)", name),
                    _ => notes.note(format!("{setting} is not adopted ({reason})"), &resource),
                }
            }
            kept
        };
        let (mut topics, mut wanted) = (Vec::new(), Vec::new());
        for topic in image.topics() {
            let standings = (0..).map_while(|index| Some((index, partitions.get(&(topic.id, index))?)));
            let before = wanted.len();
            wanted.extend(standings.map(|(partition, standing)| {
                (
                    &*topic.name,
                    GroupId {
                        topic_id: topic.id,
                        partition,
                    },
                    standing,
                )
            }));
            topics.push(SeedTopic {
                name: topic.name.to_string(),
                id: topic.id,
                settings: kept(ResourceType::Topic, &topic.name),
                partitions: (wanted.len() - before) as i32,
            });
        }
        let mut others = as_they_are(image);
        for kind in [ResourceType::Broker, ResourceType::ClientMetrics, ResourceType::Group] {
            for (resource, _) in image.resources(kind) {
                others.extend(kept(kind, resource).into_iter().map(|(name, value)| {
                    Record::Config(ConfigRecord {
                        resource_type: kind.code(),
                        resource_name: resource.to_owned(),
                        name,
                        value: Some(value),
                    })
                }));
            }
        }
        let layout = nodes.map(|nodes| share::layout(nodes, &cluster, &mut notes));
        match &layout {
            Some(layout) => wanted.retain(|(_, group, _)| layout.source(*group) == node_id),
            None => note_absent(|node| dirs.iter().any(|dir| dir.node == node), &cluster, &mut notes),
        }
        let replicas = workers::each(&wanted, |(topic, group, standing)| {
            replicas(&dirs, topic, *group, standing)
        })?;
        note_share_states(image, &mut notes);
        note_unclean(&dirs, &mut notes);
        match layout {
            Some(_) => share::note_crashed(wanted.iter().zip(&replicas), &mut notes),
            None => note_strays(&dirs, replicas.iter().flatten().map(|(_, replica)| replica), &mut notes),
        }
        let partitions = wanted
            .iter()
            .zip(replicas)
            .map(|((topic, group, standing), replicas)| Partition {
                replica: chosen(&format!("{topic}-{}", group.partition), standing, replicas, &mut notes),
                topic: (*topic).to_owned(),
                group: *group,
                leader_epoch: standing.leader_epoch,
            });
        let partitions: Vec<_> = partitions.collect();
        let taken = || partitions.iter().filter_map(|it| it.replica.as_ref());
        workers::each(&taken().collect::<Vec<_>>(), |replica| check_formats(replica))?;
        let cluster_id = cluster_id(&dirs[0].cluster_id, &mut notes);
        let users = image.credentials().iter().map(|credential| &credential.name);
        let (notes, losses) = notes.told();
        let found = Found {
            cluster_id,
            node_id,
            topics: topics.iter().filter(|it| !is_internal_topic(&it.name)).count(),
            partitions: partitions.iter().filter(|it| !is_internal_topic(&it.topic)).count(),
            segments: taken().map(|replica| replica.segments.len()).sum(),
            bytes: taken().map(Replica::bytes).sum(),
            users: users.collect::<HashSet<_>>().len(),
            rules: image.acls().iter().count(),
            metadata_epoch: reach.0,
            metadata_offset: reach.1,
            fingerprint: layout.as_ref().map(|it| format!("{:08x}", it.fingerprint())),
            notes,
            losses,
        };
        Ok(Plan {
            found,
            dirs,
            topics,
            partitions,
            others,
            layout,
        })
    }
}

/// Each once, and all of one cluster.
fn open(paths: &[PathBuf]) -> Result<Vec<LogDir>> {
    let (mut dirs, mut seen) = (Vec::<LogDir>::new(), HashSet::new());
    for path in paths {
        if !seen.insert(path.canonicalize().map_err(reading(path))?) {
            continue;
        }
        let dir = LogDir::open(path)?;
        if let Some(first) = dirs.first().filter(|first| first.cluster_id != dir.cluster_id) {
            return Err(unfit(
                path,
                format!(
                    "belongs to a different cluster than {}: pass the directories of one cluster only",
                    first.path.display()
                ),
            ));
        }
        dirs.push(dir);
    }
    // A broker has a metadata log from the start of its migration on.
    let has_metadata = |node| dirs.iter().any(|dir| dir.node == node && dir.metadata.is_some());
    match dirs
        .iter()
        .find(|dir| dir.has_used_zookeeper && !has_metadata(dir.node))
    {
        Some(dir) => Err(unfit(&dir.path, USES_ZOOKEEPER)),
        None => Ok(dirs),
    }
}

fn newest_metadata(dirs: &[LogDir], notes: &mut Notes) -> Result<Cluster> {
    let copies = dirs.iter().filter_map(|dir| dir.metadata.as_deref());
    let copies = copies.map(MetadataLog::open).collect::<Result<Vec<_>>>()?;
    let Some(copy) = copies.iter().max_by_key(|it| (it.reach(), it.broken_off().is_none())) else {
        return Err(unfit(
            &dirs[0].path,
            "has no __cluster_metadata-0: also pass the node's other log.dirs and its metadata.log.dir",
        ));
    };
    // Kafka does not note how much of it is synced, so damage looks like a crash.
    if let Some((dir, offset)) = copy.broken_off() {
        notes.lose(
            "the metadata log cannot be read to its end, so later topics, settings and ACLs are unknown",
            format!("{} from offset {offset}", dir.display()),
        );
    }
    copy.read()
}

/// Kafka takes any text for one. A backslash is an escape of its file.
fn cluster_id(said: &str, notes: &mut Notes) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'\\';
    if (1..=MAX_CLUSTER_ID_LEN).contains(&said.len()) && said.bytes().all(is_plain) {
        return said.to_owned();
    }
    notes.note(
        "the cluster gets a new id, because Kafka's id has an unsupported length or characters",
        said,
    );
    topic_id::encode(Uuid::new_v4())
}

/// Producer ids, users, tokens, access rules and quotas.
fn as_they_are(image: &Image) -> Vec<Record> {
    let is_kept = |record: &Record| record.is_of_security() || matches!(record, Record::ProducerIds(_));
    image.snapshot().filter(is_kept).collect()
}

/// Those of a partition that are at hand, each with its node.
fn replicas(dirs: &[LogDir], topic: &str, group: GroupId, standing: &PartitionState) -> Result<Vec<(i32, Replica)>> {
    let (name, mut found) = (format!("{topic}-{}", group.partition), Vec::<(i32, Replica)>::new());
    for dir in dirs.iter().filter(|dir| standing.replicas.contains(&dir.node)) {
        let Some(marks) = dir.partitions.get(&name) else {
            continue;
        };
        let path = dir.path.join(&name);
        if topic_of(&path)?.is_some_and(|id| id != group.topic_id) {
            continue;
        }
        if let Some((_, twin)) = found.iter().find(|(node, _)| *node == dir.node) {
            return Err(unfit(
                &path,
                format!(
                    "belongs to the same node as {}: pass only one copy of each directory",
                    twin.dir.display()
                ),
            ));
        }
        found.push((dir.node, Replica::open(&path, *marks, dir.is_clean)?));
    }
    Ok(found)
}

fn chosen(
    name: &str,
    standing: &PartitionState,
    mut replicas: Vec<(i32, Replica)>,
    notes: &mut Notes,
) -> Option<Replica> {
    let reach = |(node, replica): &(i32, Replica)| ReplicaEnd {
        node: *node,
        epoch: replica.epoch,
        end: replica.end,
    };
    let Some(choice) = standing.choose(&replicas.iter().map(reach).collect::<Vec<_>>()) else {
        notes.lose("not found in any directory, so it would be empty", name);
        return None;
    };
    let (node, taken) = replicas.swap_remove(choice.place);
    if !choice.is_clean {
        notes.lose("the directories contain no in-sync replica", name);
    }
    let committed = replicas
        .iter()
        .map(|(_, other)| other.marks.committed)
        .fold(taken.marks.committed, i64::max);
    if taken.end < committed {
        notes.lose(
            "committed records are missing",
            format!("{name} from offset {} to {committed}", taken.end),
        );
    } else if taken.torn_bytes > 0 {
        notes.note(
            "Kafka did not shut down cleanly, and incompletely written batches are skipped",
            name,
        );
    }
    for (other, replica) in &replicas {
        let which = format!("{name} ends at {}, not {}", replica.end, taken.end);
        if replica.end > taken.end || (0..replica.epoch).contains(&taken.epoch) {
            notes.note(
                format!("node {other} has records that node {node} does not have, and Kafka would discard them"),
                which,
            );
        } else if replica.end < taken.end {
            notes.note(format!("node {other} is behind"), which);
        }
    }
    Some(taken)
}

/// Kafka prunes their topic by itself, and Weir compacts it. That would drop Kafka's updates, of which a state needs all, until Weir has
/// written that state anew.
fn note_share_states(image: &Image, notes: &mut Notes) {
    if image.topic(SHARE_GROUP_STATE_TOPIC).is_some() {
        notes.note(
            "this topic grows without bound; set cleanup.policy=compact on it after every share group has consumed from Weir",
            SHARE_GROUP_STATE_TOPIC,
        );
    }
}

/// A copy of a Kafka that runs looks like one that has crashed, and its lock does not show.
fn note_unclean(dirs: &[LogDir], notes: &mut Notes) {
    for dir in dirs.iter().filter(|dir| !dir.is_clean && !dir.partitions.is_empty()) {
        notes.note(
            "Kafka crashed, or was still running when this was copied and then has newer records",
            dir.path.display(),
        );
    }
}

/// The others may have gone on without the nodes that are at hand, whatever their metadata says.
fn note_absent(is_present: impl Fn(i32) -> bool, cluster: &Cluster, notes: &mut Notes) {
    let nodes: BTreeSet<_> = cluster.partitions.values().flat_map(|it| &it.replicas).collect();
    for node in nodes.into_iter().filter(|node| !is_present(**node)) {
        notes.lose(
            "the directories of a node with replicas were not passed, and may contain newer records",
            format!("node {node}"),
        );
    }
}

fn note_strays<'a>(dirs: &[LogDir], replicas: impl Iterator<Item = &'a Replica>, notes: &mut Notes) {
    let known: HashSet<_> = replicas.map(|replica| &replica.dir).collect();
    let all = dirs
        .iter()
        .flat_map(|dir| dir.partitions.keys().map(|name| dir.path.join(name)));
    for path in all.filter(|path| !known.contains(path)) {
        notes.note("skipped, because the metadata lists no such replica", path.display());
    }
}

/// Messages of old formats stand at the beginning of their segments.
fn check_formats(replica: &Replica) -> Result<()> {
    replica
        .segments
        .iter()
        .try_for_each(|segment| segment.check_beginning())
}
