//! The sizes of partitions and the room on brokers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storage::journal::GroupId;
use uuid::Uuid;

use super::{Settings, UsageSource};
use crate::image::Image;

/// What a broker reports of its disks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiskUsage {
    /// The size of the filesystems that can take new replicas; 0 if there is none.
    pub total: u64,
    /// Their free bytes.
    pub free: u64,
    /// Topic id, partition and size of each replica.
    pub replicas: Vec<(Uuid, i32, u64)>,
}

/// The reports of all brokers.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// Of each partition's largest replica.
    sizes: BTreeMap<GroupId, u64>,
    /// The bytes that each broker may still be given, after all reassignments in progress. Only brokers with a usable directory
    /// are listed.
    pub(super) room: BTreeMap<i32, i64>,
    /// The running brokers that did not report.
    pub(super) silent: Vec<i32>,
}

impl Disks {
    pub(super) fn collect(image: &Image, settings: &Settings, source: UsageSource<'_>) -> Self {
        let running = image.replica_hosts().filter(|broker| !broker.fenced);
        let running: Vec<i32> = running.map(|broker| broker.id).collect();
        let reports = source(&running);
        let mut disks = Disks {
            silent: running.into_iter().filter(|id| !reports.contains_key(id)).collect(),
            ..Disks::default()
        };
        for (id, usage) in reports {
            for (topic_id, partition, bytes) in usage.replicas {
                let size = disks.sizes.entry(GroupId::new(topic_id, partition)).or_default();
                *size = bytes.max(*size);
            }
            if usage.total > 0 {
                let reserve = (usage.total / 100).saturating_mul(settings.reserve_percent);
                disks.room.insert(id, signed(usage.free) - signed(reserve));
            }
        }
        for topic in image.topics() {
            for (partition, index) in topic.partitions.iter().zip(0..) {
                for id in &partition.adding_replicas {
                    disks.take(*id, disks.size(GroupId::new(topic.id, index)));
                }
            }
        }
        disks
    }

    pub(super) fn size(&self, group: GroupId) -> u64 {
        self.sizes.get(&group).copied().unwrap_or(0)
    }

    pub(super) fn has_room(&self, broker: i32, bytes: u64) -> bool {
        self.room
            .get(&broker)
            .is_some_and(|room| signed(bytes) <= (*room).max(0))
    }

    pub(super) fn take(&mut self, broker: i32, bytes: u64) {
        if let Some(room) = self.room.get_mut(&broker) {
            *room = room.saturating_sub(signed(bytes));
        }
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
