//! Implements [`Machine`] for the share state shard: loading, unloading and checkpoints.

use std::convert::Infallible;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::record::{self, Kind, Snapshot};
use super::shard::{Reply, Shard};
use crate::machine::checkpoint::{self, CheckpointError};
use crate::machine::{AppendId, Effect, Machine, Now, replay_unless_applied};
use node::metadata::topic_name::SHARE_GROUP_STATE_TOPIC;
use weir_wire::DecodeError;

impl Shard {
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let Some((kind, key)) = record::read_key(key)? else {
            return Ok(());
        };
        let value = value.map(|value| record::read_value(kind, value)).transpose()?;
        match (kind, value, self.states.get(&key)) {
            (Kind::Snapshot, value, _) => self.set_snapshot(&key, value),
            (Kind::Update, Some(update), Some(last)) => {
                let mut stored = last.stored.overlaid(&update.stored);
                stored.summary.leader_epoch = stored.summary.leader_epoch.max(update.stored.summary.leader_epoch);
                let stored = Arc::new(stored);
                self.set_snapshot(&key, Some(Snapshot { stored, ..*last }));
            }
            // Skip an update without a base snapshot: compaction removed that snapshot, so a newer one follows.
            (Kind::Update, ..) => {}
        }
        Ok(())
    }
}

impl Machine for Shard {
    const TOPIC: &'static str = SHARE_GROUP_STATE_TOPIC;
    const KEEPS: &'static str = "share group states";

    type Response = Reply;
    type Order = Infallible;

    fn poll_effect(&mut self) -> Option<Effect<Reply>> {
        self.effects.pop_front()
    }

    fn poll_order(&mut self) -> Option<Infallible> {
        None
    }

    /// Share state never expires.
    fn next_deadline(&self) -> Option<u64> {
        None
    }

    fn tick(&mut self, _: Now) {}

    fn appended(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now) {
        self.on_append_result(id, result, now);
    }

    fn is_urgent(&self, id: AppendId) -> bool {
        self.appends.get(&id).is_some_and(|append| append.token.is_some())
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

    fn load_finished(&mut self, _: Now) {}

    fn unload(&mut self, _: Now) {
        let appending = std::mem::take(&mut self.appends).into_values().map(|it| it.token);
        let waiting = std::mem::take(&mut self.busy).into_values().flatten();
        for token in appending.chain(waiting.map(|(token, _)| token)) {
            self.reply(token, Err(ResponseError::NotCoordinator.into()), false);
        }
        self.states.clear();
        (self.bytes, self.applied) = (0, 0);
    }

    fn checkpoint(&self) -> Vec<u8> {
        let mut checkpoint = checkpoint::Writer::new(self.applied);
        for (key, snapshot) in &self.states {
            checkpoint.put(-1, &record::encode_key(key), &record::encode_value(snapshot));
        }
        checkpoint.finish()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<i64, CheckpointError> {
        let restored = checkpoint::read(bytes, |_, key, value| self.replay(key, Some(value)));
        self.applied = restored.inspect_err(|_| *self = Shard::default())?;
        Ok(self.applied)
    }
}
