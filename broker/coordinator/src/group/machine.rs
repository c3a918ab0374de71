//! Implements [`Machine`] for the group shard.

use kafka_protocol::ResponseError;
use storage::record_batch::Marker;

use super::appends::Change;
use super::{AppendId, Effect, Now, Response, Shard, StateOrder};
use crate::machine::checkpoint::CheckpointError;
use crate::machine::{Machine, replay_unless_applied};
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use weir_wire::DecodeError;

impl Machine for Shard {
    const TOPIC: &'static str = CONSUMER_OFFSETS_TOPIC;
    const KEEPS: &'static str = "groups";

    type Response = Response;
    type Order = StateOrder;

    fn poll_effect(&mut self) -> Option<Effect> {
        Shard::poll_effect(self)
    }

    fn poll_order(&mut self) -> Option<Self::Order> {
        self.runtime.share_orders.poll()
    }

    fn next_deadline(&self) -> Option<u64> {
        Shard::next_deadline(self)
    }

    fn tick(&mut self, now: Now) {
        Shard::tick(self, now);
    }

    fn appended(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now) {
        Shard::appended(self, id, result, now);
    }

    /// A membership change is flushed immediately if there is nothing to batch it with, because other members'
    /// reconciliation may depend on it.
    fn is_urgent(&self, id: AppendId) -> bool {
        let appends = &self.runtime.appends;
        appends.len() == 1 && matches!(appends.changes_of(id).first(), Some(Change::Record { .. }))
    }

    fn weight(&self) -> usize {
        self.group_count()
    }

    fn applied_offset(&self) -> i64 {
        Shard::applied_offset(self)
    }

    fn load_record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        producer_id: Option<i64>,
    ) -> Result<(), DecodeError> {
        self.applied = replay_unless_applied(self.applied, offset, || self.replay(key, value, offset, producer_id))?;
        Ok(())
    }

    fn load_marker(&mut self, marker: Marker, offset: i64) {
        if offset >= self.applied {
            self.apply_marker(marker, offset);
        }
    }

    fn load_finished(&mut self, now: Now) {
        Shard::load_finished(self, now);
    }

    fn unload(&mut self, now: Now) {
        Shard::unload(self, now);
    }

    fn checkpoint(&self) -> Vec<u8> {
        Shard::checkpoint(self)
    }

    fn restore(&mut self, checkpoint: &[u8]) -> Result<i64, CheckpointError> {
        Shard::restore(self, checkpoint)
    }

    fn set_time_agreed(&mut self, is_agreed: bool) {
        self.runtime.is_time_agreed = is_agreed;
    }

    fn take_new_times(&mut self, now: Now) -> bool {
        Shard::take_new_times(self, now)
    }
}
