//! A member of a share group: who it is, what it is to read, and what it was told to.

use std::sync::Arc;

use crate::group::assigned::deadlines::Deadlines;
use crate::group::assigned::epochs::JOINING_EPOCH;
use crate::group::member_memory::Charge;
use crate::group::topics::TopicPartition;

/// What a member takes beside names and partitions: itself, its timer, and the entries of its records, about.
const MEMBER_BYTES: usize = size_of::<Member>() + 500;
/// What a topic's name takes beside its bytes, with its place in the lists, about.
pub(super) const NAME_BYTES: usize = 48;
/// What a partition takes, about: in a target, in an assignment, and in the records of both.
pub(super) const PARTITION_BYTES: usize = 60;

/// See the module.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: Arc<str>,
    pub(super) profile: Profile,
    /// In order.
    pub(super) target: Vec<TopicPartition>,
    pub(super) current: Current,
    pub(super) deadlines: Deadlines,
    pub(super) charge: Charge,
}

/// What a member says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Profile {
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// In order, each once.
    pub(crate) topics: Vec<Arc<str>>,
}

/// What a member was told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    /// Still accepted of a member that has missed an answer.
    pub(crate) previous_epoch: i32,
    /// In order.
    pub(crate) assigned: Vec<TopicPartition>,
}

impl Member {
    /// Counts anew what the member holds, after it has changed.
    pub(super) fn recharge(&mut self, group_id: &str) {
        let partitions = self.target.len().max(self.current.assigned.len()) * PARTITION_BYTES;
        // Each of its three records has the group's id in its key, in appends and checkpoints.
        let keys = 3 * group_id.len();
        self.charge.set(self.profile.bytes(&self.id) + partitions + keys);
    }
}

impl Profile {
    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.binary_search_by(|own| (**own).cmp(topic)).is_ok()
    }

    /// What a member of this id takes with it, without partitions. Its names stand in its records, too.
    pub(super) fn bytes(&self, member_id: &str) -> usize {
        let names = self.topics.iter().chain(&self.rack_id);
        let names = names.chain([&self.client_id, &self.client_host]);
        let own: usize = names.map(|name| name.len()).sum();
        MEMBER_BYTES + 2 * (member_id.len() + own) + self.topics.len() * NAME_BYTES
    }
}

impl Default for Current {
    /// Of a member that joins.
    fn default() -> Self {
        Self {
            epoch: JOINING_EPOCH,
            previous_epoch: -1,
            assigned: Vec::new(),
        }
    }
}
