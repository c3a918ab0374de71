//! Expires unused offsets and groups (Kafka: `cleanupGroupMetadata`, `offsetExpirationCondition`; KIP-211).
//!
//! Offsets of subscribed topics never expire. For the others, retention counts from:
//! - the time the group became empty, in an empty classic group;
//! - the commit, in a simple group, a Stable classic group of consumers, or a consumer or streams group in any state.
//!
//! An offset's own expiry time overrides the retention. A group without members and offsets is deleted, except for a
//! share group.

use std::sync::Arc;

use super::appends::Change;
use super::classic::State;
use super::deletion::append_tombstones;
use super::group_entry::{Group, Kind};
use super::offset_delete::tombstone;
use super::offsets::CommittedOffset;
use super::runtime::{Now, Runtime};
use super::shard::Shard;
use super::timers::Timer;

impl Shard {
    /// Shifts timestamps after a forward clock jump, so that the jump expires no group or offset.
    fn handle_clock_jump(&mut self, now: Now) {
        let jumped_ms = self.runtime.clock.jumped(now.wall_ms, now.monotonic_ms);
        if jumped_ms > 0 {
            self.clock_adjusted = true;
            let groups = self.groups.values_mut();
            groups.for_each(|group| group.adjust_timestamps(jumped_ms, now.wall_ms));
        }
    }

    /// Returns whether a clock jump has shifted timestamps since the last call. The log keeps the old timestamps, so
    /// only a checkpoint preserves the new ones.
    pub fn take_new_times(&mut self, now: Now) -> bool {
        self.handle_clock_jump(now);
        std::mem::take(&mut self.clock_adjusted)
    }
}

/// Writes tombstones for expired offsets and groups, and schedules the next check.
pub(crate) fn expire(shard: &mut Shard) {
    schedule_next_check(&mut shard.runtime);
    let now = shard.runtime.now;
    shard.handle_clock_jump(now);
    shard.remove_missing_topics();
    let runtime = &mut shard.runtime;
    if !runtime.is_time_agreed {
        return;
    }
    let mut tombstones = Vec::new();
    let mut touched = Vec::new();
    let mut unused = Vec::new();
    for group in shard.groups.values() {
        // A pending commit is newer than the state seen here; leave the group to the next check.
        if runtime.appends.is_pending(group.offsets_append) || group.is_being_deleted(&runtime.appends) {
            continue;
        }
        let (expired, all_expired) = expired_offsets(group, runtime);
        runtime.counters.events.offset_expirations.add(expired.len());
        if !expired.is_empty() {
            tombstones.extend(expired);
            touched.push(Arc::clone(&group.id));
        }
        let has_pending_joins = matches!(&group.kind, Kind::Classic(classic) if !classic.pending_joins.is_empty());
        if all_expired && group.kind.is_empty() && !has_pending_joins && !matches!(group.kind, Kind::Share(_)) {
            tombstones.extend(group.tombstones());
            unused.push(Arc::clone(&group.id));
        }
    }
    let last = append_tombstones(runtime, tombstones, None);
    for group_id in touched {
        if let Some(group) = shard.groups.get_mut(&group_id) {
            group.offsets_append = last;
        }
    }
    for group_id in unused {
        if let Some(group) = shard.groups.get_mut(&group_id) {
            group.mark_deleting(last, runtime);
        }
    }
}

/// Schedules the next expiry check.
pub(crate) fn schedule_next_check(runtime: &mut Runtime) {
    runtime.schedule(runtime.config.offsets_retention_check_interval_ms, Timer::OffsetExpiry);
}

/// Returns tombstones for the expired offsets, and whether all of the group's offsets expired.
fn expired_offsets(group: &Group, runtime: &Runtime) -> (Vec<Change>, bool) {
    let now_ms = runtime.now.wall_ms;
    let retention_ms = runtime.config.offsets_retention_ms;
    let mut tombstones = Vec::new();
    let mut count = 0;
    for (topic, partition, offset) in group.offsets.iter() {
        count += 1;
        let Some(base_ms) = retention_start_ms(&group.kind, offset) else {
            continue;
        };
        let is_expired = match offset.expire_timestamp_ms {
            Some(expire_ms) => now_ms >= expire_ms,
            None => now_ms.saturating_sub(base_ms) >= retention_ms,
        };
        if is_expired && !group.kind.is_subscribed_to(topic) && !group.pending.contains(topic, partition) {
            tombstones.push(tombstone(&group.id, topic, partition));
        }
    }
    let all_expired = tombstones.len() == count && group.pending.is_empty();
    (tombstones, all_expired)
}

/// Returns the time from which an offset's retention counts; `None` if offsets cannot expire in the group's current
/// state.
fn retention_start_ms(kind: &Kind, offset: &CommittedOffset) -> Option<i64> {
    let Kind::Classic(group) = kind else {
        return Some(offset.commit_timestamp_ms);
    };
    let is_simple = group.protocol_type.is_none();
    match group.state() {
        _ if is_simple => Some(offset.commit_timestamp_ms),
        State::Empty => Some(group.state_timestamp_ms().unwrap_or(offset.commit_timestamp_ms)),
        State::Stable if group.is_consumer_group() && group.knows_subscribed_topics() => {
            Some(offset.commit_timestamp_ms)
        }
        _ => None,
    }
}
