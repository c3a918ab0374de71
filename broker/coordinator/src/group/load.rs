//! A shard's beginning and end (Kafka: `GroupMetadataManager.onLoaded`, `onUnloaded`, `replay`).

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::appends::{Change, Waiter};
use super::classic::{ClassicGroup, rebalance};
use super::group_entry::Kind;
use super::records::share_group::ShareValue;
use super::records::{self, ConsumerValue, GroupMetadata, Key, Part};
use super::runtime::Now;
use super::shard::Shard;
use super::{expiry, share};
use crate::machine::{RecordError, replay_once};

impl Shard {
    /// Replays one committed record of the log. Records that the state contains already (below
    /// [`Shard::applied_offset`]) and kinds that only later Kafkas know are skipped.
    ///
    /// # Errors
    /// The record is of a known kind but damaged; the state is as before.
    pub fn load_record(&mut self, key: &[u8], value: Option<&[u8]>, offset: i64) -> Result<(), RecordError> {
        self.applied = replay_once(self.applied, offset, || self.replay(key, value, offset))?;
        Ok(())
    }

    pub(super) fn replay(&mut self, key: &[u8], value: Option<&[u8]>, offset: i64) -> Result<(), RecordError> {
        match records::read_key(key)? {
            None => {}
            Some(Key::Offset {
                group,
                topic,
                partition,
            }) => {
                let committed = value
                    .map(|value| records::read_offset_value(value, offset))
                    .transpose()?;
                let change = Change::Offset {
                    group: group.into(),
                    topic: topic.into(),
                    partition,
                    offset: committed,
                };
                self.apply(change, offset);
            }
            // The group is made of its parts when all are there: compaction leaves them in any order.
            Some(Key::Part { group, part }) => {
                value.map(|value| ConsumerValue::decode(&part, value)).transpose()?;
                if let (Part::Share(part), Some(value)) = (&part, value) {
                    ShareValue::decode(part, value)?;
                }
                if let (Part::Streams(part), Some(value)) = (&part, value) {
                    part.read(value)?;
                }
                let (group, value) = (group.into(), value.map(Bytes::copy_from_slice));
                self.apply(Change::Part { group, part, value }, offset);
            }
            Some(Key::Metadata { group }) => {
                let id: Arc<str> = group.into();
                let stored = value.map(GroupMetadata::decode).transpose()?;
                let value = value.map(Bytes::copy_from_slice);
                let group = Arc::clone(&id);
                self.apply(Change::Metadata { group, value }, offset);
                if let Some(stored) = stored {
                    let classic =
                        ClassicGroup::from_metadata(Arc::clone(&id), &stored, &self.runtime.config.member_memory);
                    let group = self.group_or_new(&id);
                    group.kind = Kind::Classic(classic);
                    group.weigh();
                }
            }
        }
        Ok(())
    }

    /// Every committed record has been replayed: the shard takes requests from now on. All sessions start anew, so that
    /// nobody is expired for a silence in which nobody listened.
    pub fn load_finished(&mut self, now: Now) {
        self.runtime.now = now;
        let runtime = &mut self.runtime;
        self.groups.retain(|_, group| !group.is_vacant(&runtime.appends));
        for group in self.groups.values_mut() {
            if let Some(kind) = Kind::of_parts(&group.id, &group.stored, &runtime.config) {
                group.kind = kind;
                group.weigh();
            }
            group.kind.resume(runtime, None);
        }
        let _ = runtime.clock.jumped(now.wall_ms, now.monotonic_ms);
        expiry::schedule(runtime);
    }

    /// The partition has gone to another broker: everyone who waits is told NOT_COORDINATOR, and the shard is empty
    /// again, as new. Results of appends that come later are ignored.
    pub fn unload(&mut self, now: Now) {
        self.runtime.now = now;
        let error = ResponseError::NotCoordinator;
        for append in self.runtime.appends.take_all() {
            for waiter in append.waiters {
                match waiter {
                    Waiter::Deletion(_) => {}
                    waiter => self.answer(waiter, Err(error)),
                }
            }
        }
        share::state_requests::fail_all(&mut self.runtime, error);
        super::deletion::fail_all(&mut self.runtime, error);
        for mut group in std::mem::take(&mut self.groups).into_values() {
            if let Kind::Classic(classic) = &mut group.kind {
                rebalance::dissolve(classic, &mut self.runtime, error);
            }
        }
        self.pending_groups.clear();
        self.runtime.timers.clear();
        self.runtime.counters.offsets = 0;
        self.applied = 0;
    }
}
