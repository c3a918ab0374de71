//! A member of a streams group, which is one thread of an instance: who it is, what it is to hold, and what it holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::streams::{Endpoint, KeyValue, TaskOffset};

use crate::group::assigned::deadlines::Deadlines;
use crate::group::assigned::epochs::Progress;
use crate::group::member_memory::Charge;

/// What a member takes beside names and tasks: itself, its timer, and the entries of its records, about.
const MEMBER_BYTES: usize = size_of::<Member>() + 1_000;
/// What a tag takes beside its bytes, about.
const TAG_BYTES: usize = 80;
/// What a task takes, about: in a target, where it is held, in the records of both, and among the group's held tasks.
pub(super) const TASK_BYTES: usize = 200;

/// What a reported offset takes beside its subtopology's name, about.
const OFFSET_BYTES: usize = 64;

/// The work of one subtopology on one partition of each of its inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Task {
    /// Its place in the topology.
    pub(crate) subtopology: usize,
    pub(crate) partition: i32,
}

/// What a member does with a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// It processes the records.
    Active,
    /// It keeps a copy of the state.
    Standby,
}

/// Tasks with their roles.
pub(super) type Tasks = BTreeSet<(Role, Task)>;
/// The same, an active one with the member's epoch in which it got it; standbys have 0.
pub(super) type Held = BTreeMap<(Role, Task), i32>;

/// See the module.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: Arc<str>,
    pub(super) profile: Profile,
    pub(super) target: Tasks,
    pub(super) current: Current,
    pub(super) deadlines: Deadlines,
    /// Until then others are likely to join beside it, on the monotonic clock.
    pub(super) new_until_ms: u64,
    /// It has said that it owns what it is assigned. Until then each answer has its tasks: one may have been lost.
    pub(super) has_confirmed: bool,
    /// The changelog offsets that it last reported for its local state, in the order of their tasks. They are not stored.
    pub(super) task_offsets: Vec<TaskOffset>,
    /// The same for the ends of those changelogs.
    pub(super) task_end_offsets: Vec<TaskOffset>,
    pub(super) charge: Charge,
}

/// What a member says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Profile {
    /// Of a static member.
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) topology_epoch: i32,
    /// The same for all threads of an instance.
    pub(super) process_id: Arc<str>,
    pub(super) endpoint: Option<Endpoint>,
    /// In the order of their keys.
    pub(super) tags: Vec<KeyValue>,
}

/// Where a member stands on the way to its target.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Current {
    pub(super) epoch: i32,
    /// Still accepted of a member that has missed an answer.
    pub(super) previous_epoch: i32,
    pub(super) progress: Progress,
    pub(super) assigned: Held,
    /// It was told to give these up, and has not said that it has.
    pub(super) revoking: Held,
}

impl Member {
    /// Whether it holds the target of this epoch.
    pub(super) fn has_reached(&self, target_epoch: i32) -> bool {
        self.current.progress == Progress::Stable && self.current.epoch == target_epoch
    }

    /// Counts anew what the member holds, after it has changed.
    pub(super) fn recharge(&mut self, group_id: &str) {
        // A target counts as held from the start: no member is refused what it was promised.
        let held = self.current.assigned.len() + self.current.revoking.len();
        let tasks = self.target.len().max(held) * TASK_BYTES;
        // Each of its three records has the group's id in its key, in appends and checkpoints.
        self.charge
            .set(self.profile.bytes(&self.id) + tasks + 3 * group_id.len() + self.offsets_bytes());
    }

    pub(super) fn offsets_bytes(&self) -> usize {
        offsets_bytes(&self.task_offsets) + offsets_bytes(&self.task_end_offsets)
    }
}

/// What reported offsets take.
pub(super) fn offsets_bytes(offsets: &[TaskOffset]) -> usize {
    offsets.iter().map(|it| OFFSET_BYTES + it.subtopology_id.len()).sum()
}

impl Profile {
    /// What a member of this id takes with it, without tasks. Its names stand in its records, too.
    pub(super) fn bytes(&self, member_id: &str) -> usize {
        let tags = self.tags.iter().flat_map(|tag| [&tag.key, &tag.value]);
        let names = [&self.client_id, &self.client_host, &self.process_id].into_iter();
        let names = names
            .chain(&self.instance_id)
            .chain(&self.rack_id)
            .chain(self.endpoint.iter().map(|it| &it.host));
        let own: usize = names.chain(tags).map(|name| name.len()).sum();
        MEMBER_BYTES + 2 * (member_id.len() + own) + self.tags.len() * TAG_BYTES
    }
}

impl Current {
    /// All that it may be working on.
    pub(super) fn held(&self) -> impl Iterator<Item = (Role, Task)> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }
}
