//! Implements [`Machine`] for the transaction shard: loading, unloading and checkpoints.
//!
//! A checkpoint has the last record of each id.

use kafka_protocol::ResponseError;

use super::entry::InFlight;
use super::record;
use super::shard::{Order, Reply, Shard};
use crate::machine::checkpoint::{self, CheckpointError};
use crate::machine::{AppendId, Effect, Machine, Now, replay_unless_applied};
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;
use weir_wire::DecodeError;

impl Shard {
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let Some(id) = record::read_key(key)? else {
            return Ok(());
        };
        match value.map(record::read_value).transpose()?.flatten() {
            Some(stored) => self.entries.entry(id.into()).or_default().stored = Some(stored),
            None => _ = self.entries.remove(id),
        }
        Ok(())
    }
}

impl Machine for Shard {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    const KEEPS: &'static str = "transactions";

    type Response = Reply;
    type Order = Order;

    fn poll_effect(&mut self) -> Option<Effect<Reply>> {
        self.runtime.effects.pop_front()
    }

    fn poll_order(&mut self) -> Option<Order> {
        self.runtime.orders.pop_front()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.timers.first().map(|(at, _)| *at)
    }

    fn tick(&mut self, now: Now) {
        let due = self.timers.iter().take_while(|(at, _)| *at <= now.monotonic_ms);
        for id in due.map(|(_, id)| id.clone()).collect::<Vec<_>>() {
            self.update_entry(&id, now, |_, _| {});
        }
    }

    fn appended(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now) {
        self.on_append_result(id, result, now);
    }

    fn is_urgent(&self, id: AppendId) -> bool {
        matches!(self.runtime.appends.get(&id), Some(Some(_)))
    }

    /// True for Complete records: see the invariants of the [module](super).
    fn is_deferrable(&self, id: AppendId) -> bool {
        matches!(self.runtime.appends.get(&id), Some(None))
    }

    fn weight(&self) -> usize {
        self.bytes
    }

    fn applied_offset(&self) -> i64 {
        self.applied
    }

    fn load_record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        _: Option<i64>,
    ) -> Result<(), DecodeError> {
        self.applied = replay_unless_applied(self.applied, offset, || self.replay(key, value))?;
        Ok(())
    }

    /// Resumes marker delivery for prepared transactions, and starts the timeouts of open ones.
    fn load_finished(&mut self, now: Now) {
        for id in self.entries.keys().cloned().collect::<Vec<_>>() {
            self.update_entry(&id, now, |entry, runtime| {
                entry.restore_deadline(&runtime.config, now, runtime.is_time_agreed)
            });
        }
    }

    fn set_time_agreed(&mut self, is_agreed: bool) {
        self.runtime.is_time_agreed = is_agreed;
    }

    fn unload(&mut self, _: Now) {
        for mut entry in std::mem::take(&mut self.entries).into_values() {
            if let Some(InFlight::Writing { token: Some(token), .. }) = entry.in_flight {
                self.runtime.reject(token, ResponseError::NotCoordinator);
            }
            self.runtime.on_failure(&mut entry, ResponseError::NotCoordinator);
        }
        self.timers.clear();
        self.runtime.appends.clear();
        self.runtime.orders.clear();
        (self.bytes, self.applied) = (0, 0);
    }

    fn checkpoint(&self) -> Vec<u8> {
        let mut checkpoint = checkpoint::Writer::new(self.applied);
        for (id, stored) in self.all() {
            checkpoint.put(-1, &record::encode_key(id), &record::encode_value(stored));
        }
        checkpoint.finish()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<i64, CheckpointError> {
        let restored = checkpoint::read(bytes, |_, key, value| self.replay(key, Some(value)));
        self.applied = restored.inspect_err(|_| self.entries.clear())?;
        Ok(self.applied)
    }
}
