//! Partition sizes and free disk space on brokers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storage::journal::GroupId;
use uuid::Uuid;

use super::{Settings, UsageSource};
use crate::image::Image;

/// A broker's disk usage report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    /// The size of the filesystems that can take new replicas; 0 if there is none.
    pub total: u64,
    /// The free bytes on those filesystems.
    pub free: u64,
    /// Topic id, partition and size of each replica.
    pub replicas: Vec<(Uuid, i32, u64)>,
}

/// The reports of all brokers.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// The size of each partition's largest replica.
    sizes: BTreeMap<GroupId, u64>,
    /// The bytes available on each broker after all reassignments in progress. Lists only brokers with a usable
    /// directory.
    pub(super) available: BTreeMap<i32, i64>,
    /// The running brokers that did not report.
    pub(super) unreported: Vec<i32>,
}

impl Disks {
    pub(super) fn collect(image: &Image, settings: &Settings, source: UsageSource<'_>) -> Self {
        let running = image.replica_hosts().filter(|broker| !broker.fenced);
        let running: Vec<i32> = running.map(|broker| broker.id).collect();
        let reports = source(&running);
        let mut disks = Disks {
            unreported: running.into_iter().filter(|id| !reports.contains_key(id)).collect(),
            ..Disks::default()
        };
        for (id, usage) in reports {
            for (topic_id, partition, bytes) in usage.replicas {
                let size = disks.sizes.entry(GroupId::new(topic_id, partition)).or_default();
                *size = bytes.max(*size);
            }
            if usage.total > 0 {
                let reserve = (usage.total / 100).saturating_mul(settings.reserve_percent);
                disks.available.insert(id, signed(usage.free) - signed(reserve));
            }
        }
        for topic in image.topics() {
            for (partition, index) in topic.partitions.iter().zip(0..) {
                for id in &partition.adding_replicas {
                    disks.reserve(*id, disks.size(GroupId::new(topic.id, index)));
                }
            }
        }
        disks
    }

    pub(super) fn size(&self, group: GroupId) -> u64 {
        self.sizes.get(&group).copied().unwrap_or(0)
    }

    pub(super) fn has_space(&self, broker: i32, bytes: u64) -> bool {
        self.available
            .get(&broker)
            .is_some_and(|room| signed(bytes) <= (*room).max(0))
    }

    pub(super) fn reserve(&mut self, broker: i32, bytes: u64) {
        if let Some(room) = self.available.get_mut(&broker) {
            *room = room.saturating_sub(signed(bytes));
        }
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
