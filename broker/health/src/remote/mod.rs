//! The status of tiered storage: the response of `GET /cluster/remote`, and the health findings that follow from it.

mod fault;
mod findings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use fault::{FaultKind, RemoteFault};
pub use findings::remote_findings;

/// The tiered storage status of one node, or merged from all nodes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RemoteReport {
    /// The tiered topics, by name.
    pub topics: BTreeMap<String, TieredTopic>,
    /// Current failures, by node and topic.
    pub faults: Vec<RemoteFault>,
    /// Directories in the store whose topic id the metadata does not know.
    pub unknown_topic_ids: Vec<String>,
    /// Why a running node did not report, by node id.
    pub silent: BTreeMap<i32, String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TieredTopic {
    /// The number of partitions.
    pub partitions: usize,
    /// The partitions whose leader has reported.
    pub reported: BTreeMap<i32, Tiers>,
}

/// The two tiers of a partition, according to its leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tiers {
    /// The leader's node id.
    pub leader: i32,
    pub leader_epoch: i32,
    /// The first offset in either tier.
    pub log_start_offset: i64,
    /// The first offset on the leader's disk.
    pub local_start_offset: i64,
    /// The offset after the last uploaded record; `None` before the first upload.
    pub remote_end_offset: Option<i64>,
    /// Bytes on the leader's disk.
    pub local_bytes: u64,
    /// Bytes of batches in the store.
    pub remote_bytes: u64,
    /// The approximate size that `retention.bytes` limits, in which a record that is in both tiers counts once.
    pub total_bytes: u64,
    /// About how many bytes are due for upload.
    pub upload_lag_bytes: u64,
    /// How long the oldest of those bytes have waited for upload.
    pub upload_lag_seconds: u64,
}

impl RemoteReport {
    /// Adds another node's report.
    pub fn merge(&mut self, other: RemoteReport) {
        for (name, topic) in other.topics {
            let merged = self.topics.entry(name).or_default();
            merged.partitions = merged.partitions.max(topic.partitions);
            for (index, tiers) in topic.reported {
                // A deposed leader may still report, so the highest epoch wins.
                let known = merged.reported.entry(index).or_insert(tiers);
                if tiers.leader_epoch > known.leader_epoch {
                    *known = tiers;
                }
            }
        }
        self.faults.extend(other.faults);
        self.unknown_topic_ids.extend(other.unknown_topic_ids);
        self.unknown_topic_ids.sort();
        self.unknown_topic_ids.dedup();
        self.silent.extend(other.silent);
    }

    /// The tiers of a partition, if its leader has reported them.
    pub fn tiers(&self, topic: &str, partition: i32) -> Option<&Tiers> {
        self.topics.get(topic)?.reported.get(&partition)
    }

    /// A topic's bytes in the store; `None` if it is not tiered, or a partition is not reported.
    pub fn remote_bytes(&self, topic: &str) -> Option<u64> {
        self.topics.get(topic)?.sum(|it| it.remote_bytes)
    }

    /// The faults of a topic.
    pub fn faults_of(&self, topic: &str) -> impl Iterator<Item = &RemoteFault> {
        self.faults.iter().filter(move |it| it.topic.as_deref() == Some(topic))
    }

    /// The first fault of a partition.
    pub fn fault_of(&self, topic: &str, partition: i32) -> Option<&RemoteFault> {
        self.faults_of(topic).find(|it| it.partitions.contains(&partition))
    }
}

impl TieredTopic {
    /// Whether every partition is reported.
    pub fn is_complete(&self) -> bool {
        self.reported.len() >= self.partitions
    }

    /// A sum over the partitions; `None` unless all are reported.
    pub fn sum(&self, of: impl Fn(&Tiers) -> u64) -> Option<u64> {
        self.is_complete().then(|| self.reported.values().map(of).sum())
    }
}
