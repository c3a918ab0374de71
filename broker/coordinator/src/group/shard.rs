//! The coordinator of one partition of `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::appends::AppendId;
use super::classic::rebalance;
use super::config::{GroupConfig, MAX_NAME_BYTES};
use super::group_entry::{Group, Kind};
use super::runtime::{Effect, MetadataSource, Now, Runtime, UuidSource};
use super::timers::Timer;
use super::{consumer, expiry, share, streams};

/// All groups of one partition. See the [module](super).
///
/// A shard starts out loading: [`Shard::restore`] (optional), then [`Shard::load_record`] for every committed record
/// from [`Shard::applied_offset`] on, then [`Shard::load_finished`]; only then does it take requests. After each call,
/// [`Shard::poll_effect`] until there are none, and [`Shard::tick`] at [`Shard::next_deadline`].
#[derive(Debug)]
pub struct Shard {
    pub(super) groups: BTreeMap<Arc<str>, Group>,
    /// The groups in which each producer id may have pending transactional offsets.
    pub(super) pending_groups: BTreeMap<i64, BTreeSet<Arc<str>>>,
    pub(super) runtime: Runtime,
    /// The offset after the last applied record.
    pub(super) applied: i64,
    /// See [`Shard::take_new_times`].
    pub(super) clock_adjusted: bool,
}

impl Shard {
    /// An empty shard; `uuids` makes member ids unique.
    pub fn new(config: GroupConfig, uuids: UuidSource) -> Self {
        Self {
            groups: BTreeMap::new(),
            pending_groups: BTreeMap::new(),
            runtime: Runtime::new(config, uuids),
            applied: 0,
            clock_adjusted: false,
        }
    }

    /// Sets the source of cluster metadata. Without one, the shard sees no topics.
    #[must_use]
    pub fn with_metadata(mut self, source: MetadataSource) -> Self {
        self.runtime.metadata = source;
        self
    }

    /// Sets the test for deleted topics, whose offsets are hidden even before their tombstones are committed.
    #[must_use]
    pub(crate) fn with_deletions(mut self, is_deleted: impl Fn(Uuid) -> bool + Send + 'static) -> Self {
        self.runtime.is_deleted = Box::new(is_deleted);
        self
    }

    /// Returns the next effect to execute.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.runtime.effects.pop_front()
    }

    /// When [`Shard::tick`] is to be called next, on the monotonic clock.
    pub fn next_deadline(&self) -> Option<u64> {
        self.runtime.timers.next_deadline()
    }

    /// Fires the timers that are due.
    pub fn tick(&mut self, now: Now) {
        self.runtime.now = now;
        let mark = self.runtime.timers.next_sequence();
        while let Some(timer) = self.runtime.timers.pop_due(now.monotonic_ms, mark) {
            self.fire_timer(timer);
        }
    }

    fn fire_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Classic { group, timer } => {
                if let Some(classic) = self.groups.get_mut(&group).and_then(Group::classic_mut) {
                    rebalance::on_timer(classic, &mut self.runtime, timer);
                    self.drop_if_unused(&group);
                }
            }
            Timer::Member { group, member } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    on_member_timer(group, member, &mut self.runtime);
                }
            }
            Timer::ShareStates { group } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    share::state_requests::on_backoff_elapsed(group, &mut self.runtime);
                }
            }
            Timer::AppendTimeout(id) => self.append_timed_out(id),
            Timer::OffsetExpiry => expiry::expire(self),
        }
    }

    /// Reports an append's result: its base offset after it is committed, or an error if none of it is or will be in
    /// the log. Call once per append, in any order; results are applied in append order. Unknown ids are ignored.
    ///
    /// Report a failure before polling the next effect. Otherwise the appends polled in between must fail too, because
    /// they may depend on this one.
    pub fn appended(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now) {
        self.runtime.now = now;
        self.runtime.appends.set_result(id, result);
        if let Err(error) = result {
            self.roll_back_append(id, error);
        }
        self.resolve_appends();
    }

    /// The offset after the last applied record.
    pub fn applied_offset(&self) -> i64 {
        self.applied
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub fn has_group(&self, group_id: &str) -> bool {
        self.groups.contains_key(group_id)
    }

    /// Returns the group, creating it if necessary.
    pub(super) fn get_or_create_group(&mut self, group_id: &str) -> &mut Group {
        // Two look-ups, so that the usual case copies no string.
        if !self.groups.contains_key(group_id) {
            let id: Arc<str> = group_id.into();
            let group = Group::new(
                Arc::clone(&id),
                self.runtime.now.wall_ms,
                &self.runtime.config.offset_memory,
            );
            self.groups.insert(id, group);
        }
        self.groups.get_mut(group_id).expect("the group exists")
    }

    /// Drops a group that has no state, so that failed joins do not accumulate groups.
    pub(super) fn drop_if_unused(&mut self, group_id: &str) {
        if self
            .groups
            .get(group_id)
            .is_some_and(|group| group.is_unused(&self.runtime.appends))
        {
            self.groups.remove(group_id);
        }
    }
}

/// Removes a member of a consumer, share or streams group if it has missed a deadline.
fn on_member_timer(group: &mut Group, member_id: Arc<str>, runtime: &mut Runtime) {
    if let Kind::Consumer(consumer) = &mut group.kind
        && consumer.check_expired(&member_id, runtime)
    {
        consumer::remove_members(group, &[member_id], runtime);
    } else if let Kind::Share(share) = &mut group.kind
        && share.check_expired(&member_id, runtime)
    {
        share::remove_member(share, &member_id, runtime);
        group.append_changes(Vec::new(), runtime);
    } else if let Kind::Streams(streams) = &mut group.kind
        && streams.check_expired(&member_id, runtime)
    {
        streams::remove_member(streams, &member_id, runtime);
        group.append_changes(Vec::new(), runtime);
    }
}

/// Whether all names are short enough for a record.
pub(super) fn names_fit_in_record<'a>(names: impl IntoIterator<Item = &'a str>) -> bool {
    names.into_iter().all(|name| name.len() <= MAX_NAME_BYTES)
}
