//! Forms a cluster from data directories that `weir adopt` or `weir restore` has written separately for each broker.
//!
//! Each partition is seeded on one broker. The bootstrap node (`founder`) has the metadata. Its controller state lists
//! the brokers that have yet to join, and the replicas to which each partition is reassigned afterwards.
//!
//! Invariant: a listed broker is admitted only with a directory that was seeded from the same plan, and only once. An empty directory in
//! its place would start its partitions again without their records.

mod layout;
#[cfg(test)]
mod tests;

use storage::journal::GroupId;
use uuid::Uuid;

use super::TieBreakerPlacer;
use crate::Decision;
use crate::image::{Broker, Image, parse_partition_key, partition_key};
use crate::record::Record;
pub use layout::{SeedLayout, SeedNodes};

/// Controller state section for the brokers that have yet to join: node id to plan fingerprint.
const AWAITED_BROKERS_SECTION: &str = "seeding/brokers";
/// Controller state section for the target replicas: `TOPIC_ID/PARTITION` to comma-separated node ids.
const TARGET_REPLICAS_SECTION: &str = "seeding/replicas";
/// The first four bytes of a seeded directory's id. The next four are the plan's fingerprint.
const MAGIC: [u8; 4] = *b"seed";
/// The maximum partitions changed per call of [`add_replicas`].
const MAX_MOVES: usize = 1_000;

/// The id of a directory that was seeded from the plan with this fingerprint.
pub fn directory_id(fingerprint: u32, random: u64) -> Uuid {
    Uuid::from_u64_pair(
        u64::from(u32::from_be_bytes(MAGIC)) << 32 | u64::from(fingerprint),
        random,
    )
}

/// The fingerprint in a directory's id, if it is a seeded one.
pub fn fingerprint_of(directory: Uuid) -> Option<u32> {
    let rest = directory.as_bytes().strip_prefix(&MAGIC)?;
    rest.first_chunk().copied().map(u32::from_be_bytes)
}

/// The record that makes the cluster wait for a broker's seeded directory.
fn awaited_broker_record(node_id: i32, fingerprint: u32) -> Record {
    Record::state(
        AWAITED_BROKERS_SECTION,
        &node_id.to_string(),
        Some(&fingerprint.to_string()),
    )
}

/// The record that gives a partition these replicas once all brokers have joined.
fn target_replicas_record(group: GroupId, replicas: &[i32]) -> Record {
    let nodes: Vec<String> = replicas.iter().map(i32::to_string).collect();
    Record::state(TARGET_REPLICAS_SECTION, &partition_key(group), Some(&nodes.join(",")))
}

/// The brokers whose seeded directories have not joined yet. No client is served while there are any.
pub fn awaited_brokers(image: &Image) -> Vec<i32> {
    let entries = image.state_entries(AWAITED_BROKERS_SECTION);
    entries.filter_map(|(node, _)| node.parse().ok()).collect()
}

/// Whether some seeded partition has yet to be given its replicas.
pub fn has_wanted_replicas(image: &Image) -> bool {
    image.state_entries(TARGET_REPLICAS_SECTION).next().is_some()
}

/// Checks a joining directory against the plan. Returns the record that marks a seeded broker as joined.
pub(super) fn check_directory(image: &Image, node_id: i32, directory: Uuid) -> Result<Option<Record>, String> {
    let key = node_id.to_string();
    match (image.state(AWAITED_BROKERS_SECTION, &key), fingerprint_of(directory)) {
        (None, None) => Ok(None),
        (Some(wanted), Some(found)) if wanted == found.to_string() => {
            Ok(Some(Record::state(AWAITED_BROKERS_SECTION, &key, None)))
        }
        (Some(_), Some(_)) => Err(format!(
            "the data directory of node {node_id} was adopted or restored from other input than the cluster's metadata: use the same \
             --brokers on all nodes, and the same copy of Kafka's metadata or the same backup"
        )),
        (Some(_), None) => Err(format!(
            "node {node_id} holds partitions of this cluster, but its data directory is empty: empty it again, and fill it with \
             `weir adopt --brokers` or `weir restore --brokers`"
        )),
        (None, Some(_)) => Err(format!(
            "this cluster does not expect adopted or restored data from node {node_id}: to add the node, start it with an empty \
             --data-dir"
        )),
    }
}

/// Reassigns seeded partitions to their target replicas after all brokers have joined. Skips partitions that have
/// gained replicas meanwhile.
pub fn add_replicas(image: &Image, has_tie_breakers: bool) -> Decision<()> {
    let mut records = Vec::new();
    if !awaited_brokers(image).is_empty() {
        return Decision::new(records, ());
    }
    // The bootstrap node skips admission, so it is unknown until it registers.
    let is_founder = |it: &Broker| it.directory.is_none_or(|it| it.epoch == consensus::FOUNDER);
    let has_founder = image.brokers().any(is_founder);
    let mut placer = TieBreakerPlacer::new(image, has_tie_breakers);
    let mut done = 0;
    for (key, nodes) in image.state_entries(TARGET_REPLICAS_SECTION) {
        if let Some((group, partition)) =
            parse_partition_key(key).and_then(|group| Some((group, image.partition(group)?)))
        {
            let mut wanted: Vec<i32> = nodes.split(',').filter_map(|node| node.parse().ok()).collect();
            let is_starting = |node: &i32| image.broker(*node).map_or(!has_founder, |it| !it.has_registered());
            if partition.is_changing() || wanted.iter().any(is_starting) {
                continue;
            }
            // A broker may have left the cluster meanwhile.
            wanted.retain(|node| image.broker(*node).is_some() && image.hosts_replicas(*node));
            if partition.replicas.len() == 1 && !wanted.is_empty() {
                records.extend(placer.place(group, &wanted));
            }
        }
        records.push(Record::state(TARGET_REPLICAS_SECTION, key, None));
        done += 1;
        if done == MAX_MOVES {
            break;
        }
    }
    Decision::new(records, ())
}
