//! A member of a streams group, which is one stream thread: its profile, target assignment and current assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::streams_group_describe_response::{Endpoint, KeyValue, TaskOffset};

use super::group::StreamsData;
use crate::group::assigned::exclusive::Ownership;
use crate::group::assigned::group::GroupMember;

/// Approximate memory per member, excluding names and tasks: the struct, its timer and its record entries.
const MEMBER_BYTES: usize = size_of::<Member>() + 1_000;
/// Approximate memory overhead per client tag.
const TAG_BYTES: usize = size_of::<KeyValue>() + 48;
/// Approximate memory per task: in the target and current assignments, their records, and the group's owner map.
pub(super) const TASK_BYTES: usize = 200;

/// Approximate memory per reported task offset, excluding the subtopology id.
const OFFSET_BYTES: usize = size_of::<TaskOffset>() + 24;

/// The work of one subtopology on one partition of each of its inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Task {
    /// Index into the topology's subtopologies.
    pub(crate) subtopology: usize,
    pub(crate) partition: i32,
}

/// What a member does with a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// Processes the records.
    Active,
    /// Keeps a replica of the state.
    Standby,
}

/// Tasks with their roles.
pub(super) type Tasks = BTreeSet<(Role, Task)>;
/// Tasks, each with the member epoch in which it was assigned (0 for standbys).
pub(super) type OwnedTasks = BTreeMap<(Role, Task), i32>;

pub(crate) type Member = GroupMember<StreamsData>;

/// Member state that is not persisted.
#[derive(Debug, Default)]
pub(crate) struct TransientMemberState {
    /// Monotonic time until which the member counts as new. A new member gets a shorter heartbeat interval, because
    /// more members are likely to join and change its assignment.
    pub(super) new_until_ms: u64,
    /// The member has reported owning its assignment. Until then every response repeats the assignment, in case one was
    /// lost.
    pub(super) has_confirmed: bool,
    /// The last reported changelog offsets of the member's local state, sorted by task.
    pub(super) task_offsets: Vec<TaskOffset>,
    /// The last reported changelog end offsets, sorted by task.
    pub(super) task_end_offsets: Vec<TaskOffset>,
}

/// The metadata that a member reports.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Profile {
    /// Set for static members.
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) topology_epoch: i32,
    /// The same for all threads of an instance.
    pub(super) process_id: Arc<str>,
    pub(super) endpoint: Option<Endpoint>,
    /// Sorted by key.
    pub(super) tags: Vec<KeyValue>,
}

pub(super) type CurrentAssignment = Ownership<OwnedTasks>;

impl Member {
    pub(super) fn offsets_bytes(&self) -> usize {
        offsets_bytes(&self.transient.task_offsets) + offsets_bytes(&self.transient.task_end_offsets)
    }
}

/// Approximate memory of reported task offsets.
pub(super) fn offsets_bytes(offsets: &[TaskOffset]) -> usize {
    offsets.iter().map(|it| OFFSET_BYTES + it.subtopology_id.len()).sum()
}

impl Profile {
    /// Approximate memory of a member with this profile, excluding tasks. Names count twice, because the records
    /// contain them too.
    pub(super) fn memory_bytes(&self, member_id: &str) -> usize {
        let tags = self.tags.iter().flat_map(|tag| [&tag.key, &tag.value]);
        let names = [&self.client_id, &self.client_host, &self.process_id].into_iter();
        let names = names
            .chain(&self.instance_id)
            .chain(&self.rack_id)
            .map(|name| name.len());
        let texts = tags.chain(self.endpoint.iter().map(|it| &it.host));
        let own: usize = names.chain(texts.map(|text| text.len())).sum();
        MEMBER_BYTES + 2 * (member_id.len() + own) + self.tags.len() * TAG_BYTES
    }
}

impl Default for CurrentAssignment {
    fn default() -> Self {
        Self::joining(0)
    }
}

impl CurrentAssignment {
    /// Whether the task is assigned or pending revocation in this role.
    pub(super) fn owns(&self, task: &(Role, Task)) -> bool {
        self.assigned.contains_key(task) || self.revoking.contains_key(task)
    }

    /// Returns the tasks that are assigned or pending revocation.
    pub(super) fn owned(&self) -> impl Iterator<Item = (Role, Task)> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }
}
