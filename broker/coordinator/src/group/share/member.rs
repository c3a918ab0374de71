//! A member of a share group: its profile, target assignment and current assignment.

use std::sync::Arc;

use super::group::ShareData;
use crate::group::assigned::epochs::JOINING_EPOCH;
use crate::group::assigned::group::GroupMember;
use crate::group::topics::TopicPartition;

/// Approximate memory per member, excluding names and partitions: the struct, its timer and its record entries.
const MEMBER_BYTES: usize = size_of::<Member>() + 500;
/// Approximate memory overhead per topic name, including its list entries.
pub(super) const NAME_OVERHEAD_BYTES: usize = 48;
/// Approximate memory per partition: in the target and current assignments, and their records.
pub(super) const PARTITION_BYTES: usize = 60;

pub(crate) type Member = GroupMember<ShareData>;

/// The metadata and subscription that a member reports.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Profile {
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// Sorted and deduplicated.
    pub(crate) topics: Vec<Arc<str>>,
}

/// The epoch and partitions last sent to a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    /// The member's previous epoch, which is still accepted in case the member missed a response.
    pub(crate) previous_epoch: i32,
    /// Sorted by topic id and partition.
    pub(crate) assigned: Vec<TopicPartition>,
}

impl Profile {
    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.binary_search_by(|own| (**own).cmp(topic)).is_ok()
    }

    /// Approximate memory of a member with this profile, excluding partitions. Names count twice, because the records
    /// contain them too.
    pub(super) fn memory_bytes(&self, member_id: &str) -> usize {
        let names = self.topics.iter().chain(&self.rack_id);
        let names = names.chain([&self.client_id, &self.client_host]);
        let own: usize = names.map(|name| name.len()).sum();
        MEMBER_BYTES + 2 * (member_id.len() + own) + self.topics.len() * NAME_OVERHEAD_BYTES
    }
}

impl Default for CurrentAssignment {
    /// The state of a joining member.
    fn default() -> Self {
        Self {
            epoch: JOINING_EPOCH,
            previous_epoch: -1,
            assigned: Vec::new(),
        }
    }
}
