//! Partition placement for a cluster that is seeded broker by broker. Each node computes it independently, and the
//! controller compares their fingerprints.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;

use super::{awaited_broker_record, target_replicas_record};
use crate::record::Record;

/// The nodes of a seeded cluster.
#[derive(Debug, Clone)]
pub struct SeedNodes {
    /// The nodes that get replicas; at least one.
    pub brokers: BTreeSet<i32>,
    /// The node that gets the metadata: one of the brokers, or a controller.
    pub founder: i32,
}

impl SeedNodes {
    /// Whether this node gets a seeded directory.
    pub fn contains(&self, node_id: i32) -> bool {
        node_id == self.founder || self.brokers.contains(&node_id)
    }
}

/// The placement of all partitions.
#[derive(Debug, Clone)]
pub struct SeedLayout {
    nodes: SeedNodes,
    /// For each partition, the broker that is seeded with its log, and its target replicas.
    partitions: BTreeMap<GroupId, (i32, Vec<i32>)>,
    /// A checksum of the input.
    input: u32,
}

impl SeedLayout {
    pub fn new(nodes: SeedNodes) -> Self {
        SeedLayout {
            nodes,
            partitions: BTreeMap::new(),
            input: 0,
        }
    }

    /// Adds an input that must be identical on all nodes to the fingerprint.
    pub fn require(&mut self, fact: &str) {
        self.input = crc32c::crc32c_append(self.input, fact.as_bytes());
    }

    /// Seeds a partition on the broker `source`. It is reassigned to `replicas` after the cluster has formed.
    pub fn place(&mut self, group: GroupId, source: i32, replicas: Vec<i32>) {
        let are_brokers = replicas
            .iter()
            .chain([&source])
            .all(|it| self.nodes.brokers.contains(it));
        assert!(
            are_brokers && !replicas.is_empty(),
            "{group:?} is placed outside the cluster"
        );
        self.partitions.insert(group, (source, replicas));
    }

    /// The node that gets the metadata.
    pub fn founder(&self) -> i32 {
        self.nodes.founder
    }

    /// The broker that is seeded with a partition, which must have been placed.
    pub fn source(&self, group: GroupId) -> i32 {
        self.partitions[&group].0
    }

    /// Equal on all nodes that had the same input.
    pub fn fingerprint(&self) -> u32 {
        let add = |crc, bytes: &[u8]| crc32c::crc32c_append(crc, bytes);
        let add_all = |crc, numbers: &[i32]| numbers.iter().fold(crc, |crc, it| add(crc, &it.to_be_bytes()));
        let brokers = Vec::from_iter(self.nodes.brokers.iter().copied());
        let mut crc = add_all(add_all(self.input, &[self.nodes.founder]), &brokers);
        for (group, (source, replicas)) in &self.partitions {
            crc = add_all(add(crc, group.topic_id.as_bytes()), &[group.partition, *source]);
            crc = add_all(crc, replicas);
        }
        crc
    }

    /// The controller state records for the bootstrap node.
    pub fn records(&self) -> Vec<Record> {
        let fingerprint = self.fingerprint();
        let others = self.nodes.brokers.iter().filter(|node| **node != self.nodes.founder);
        let moved = (self.partitions.iter()).filter(|(_, (source, replicas))| replicas[..] != [*source]);
        others
            .map(|node| awaited_broker_record(*node, fingerprint))
            .chain(moved.map(|(group, (_, replicas))| target_replicas_record(*group, replicas)))
            .collect()
    }
}
