//! Loads and unloads a shard (Kafka: `GroupMetadataManager.onLoaded`, `onUnloaded`, `replay`).

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use weir_wire::DecodeError;

use super::appends::{Change, Waiter};
use super::classic::{ClassicGroup, rebalance};
use super::group_entry::{Group, Kind};
use super::records::{self, GroupMetadata, Key};
use super::runtime::Now;
use super::shard::Shard;
use super::{expiry, share};
use crate::machine::Machine;

impl Shard {
    /// Replays one committed record. Skips records below [`Shard::applied_offset`] and record types of newer Kafka
    /// versions.
    ///
    /// # Errors
    /// The record has a known type but is corrupt. The state is unchanged.
    pub fn load_record(&mut self, key: &[u8], value: Option<&[u8]>, offset: i64) -> Result<(), DecodeError> {
        Machine::load_record(self, key, value, offset, None)
    }

    /// `producer_id` is set if the record is transactional.
    pub(super) fn replay(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        producer_id: Option<i64>,
    ) -> Result<(), DecodeError> {
        match records::read_key(key)? {
            None => {}
            Some(Key::Offset(key)) => {
                let committed = value.map(|value| records::read_offset_value(value, offset));
                let change = Change::Offset(key, committed.transpose()?);
                match producer_id {
                    Some(producer_id) => self.apply_pending_offset(producer_id, change, offset),
                    None => self.apply(change, offset),
                }
            }
            // The group is built only after all its records are loaded, because compaction can leave them in any order.
            Some(Key::Record { group, part }) => {
                value.map(|value| part.decode_value(value)).transpose()?;
                let value = value.map(Bytes::copy_from_slice);
                self.apply(Change::Record { group, part, value }, offset);
            }
            Some(Key::Metadata { group: id }) => {
                let stored = value.map(GroupMetadata::decode).transpose()?;
                let value = value.map(Bytes::copy_from_slice);
                let group = Arc::clone(&id);
                self.apply(Change::Metadata { group, value }, offset);
                if let Some(stored) = stored {
                    let classic =
                        ClassicGroup::from_metadata(Arc::clone(&id), &stored, &self.runtime.config.member_memory);
                    let group = self.get_or_create_group(&id);
                    group.kind = Kind::Classic(classic);
                    group.update_memory_charge();
                }
            }
        }
        Ok(())
    }

    /// Starts serving after all committed records are replayed. All sessions restart, so that no member expires because
    /// the coordinator was unavailable.
    pub fn load_finished(&mut self, now: Now) {
        self.runtime.now = now;
        let runtime = &mut self.runtime;
        self.groups.retain(|_, group| !group.is_unused(&runtime.appends));
        for group in self.groups.values_mut() {
            if let Some(kind) = Kind::from_records(&group.id, &group.stored, &runtime.config) {
                group.kind = kind;
                group.update_memory_charge();
            }
            group.kind.resume_group(runtime, None);
        }
        let _ = runtime.clock.jumped(now.wall_ms, now.monotonic_ms);
        expiry::schedule_next_check(runtime);
    }

    /// Resets the shard after leadership has moved. Waiting requests get NOT_COORDINATOR, and later append results are
    /// ignored.
    pub fn unload(&mut self, now: Now) {
        self.runtime.now = now;
        let error = ResponseError::NotCoordinator;
        for append in self.runtime.appends.take_all() {
            for waiter in append.waiters {
                match waiter {
                    Waiter::Deletion(_) => {}
                    waiter => self.complete_waiter(waiter, Err(error)),
                }
            }
        }
        share::state_requests::fail_all(&mut self.runtime, error);
        super::deletion::fail_all(&mut self.runtime, error);
        for classic in self.groups.values_mut().filter_map(Group::classic_mut) {
            rebalance::shut_down(classic, &mut self.runtime, error);
        }
        self.runtime.timers.clear();
        self.clear_committed_state();
    }
}
