//! The interface between the coordinators' state machines and their runtime, [`crate::coordinator`].
//!
//! A machine is pure: requests, the results of its appends, and the time go in; [`Effect`]s and orders come out, to be polled until there
//! are none. It never waits, never looks at a clock, and the same calls always give the same effects.

pub mod checkpoint;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use storage::record_batch::{Admitted, Marker};
use weir_wire::DecodeError;

use checkpoint::CheckpointError;

/// Coordinator batches may be this large regardless of `max.message.bytes`, which is meant for producers. A group
/// change must be one atomic batch, and a group whose change is rejected can never make progress.
pub(crate) const MAX_BATCH_BYTES: usize = 32 << 20;

/// The current time on both clocks. Callers pass it in, because a state machine never reads a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// For timers: milliseconds on a clock that only goes forward.
    pub monotonic_ms: u64,
    /// For timestamps and retention: milliseconds since the epoch.
    pub wall_ms: i64,
}

/// Identifies a request that waits for its response. Opaque to the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Identifies an append of a state machine; ids increase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendId(pub u64);

/// An action that a state machine asks its runtime to perform.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect<R> {
    /// Send the response to the request with this token.
    Respond {
        token: Token,
        /// The response, in the latest version of its API.
        response: R,
    },
    /// Write these records (key, value; no value is a tombstone) to the machine's partition as one batch,
    /// in the order of the effects, and report the result to [`Machine::appended`].
    Append {
        id: AppendId,
        records: Vec<(Bytes, Option<Bytes>)>,
    },
    /// Like `Append`, as part of a producer's transaction.
    AppendInTransaction {
        id: AppendId,
        records: Vec<(Bytes, Option<Bytes>)>,
        producer: VerifiedProducer,
    },
    /// Like `Append`, for a transaction marker.
    AppendMarker {
        id: AppendId,
        marker: Marker,
        /// Whether the marker's producer epoch is higher than the transaction's.
        bumps_epoch: bool,
        /// The marker's timestamp.
        decided_ms: i64,
    },
}

/// A producer whose transaction is verified to include the machine's partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerifiedProducer {
    pub id: i64,
    pub epoch: i16,
    /// The verification result, which the append checks again.
    pub admitted: Admitted,
}

/// The state of one partition of an internal topic.
///
/// It starts out loading: [`Machine::restore`] (optional), then [`Machine::load_record`] for every committed record from
/// [`Machine::applied_offset`] on, then [`Machine::load_finished`]; only then does it take requests.
pub trait Machine: Send + 'static {
    /// The internal topic that stores the state.
    const TOPIC: &'static str;
    /// The name of the state in log messages, such as "groups".
    const KEEPS: &'static str;

    type Response: Send + 'static;
    /// Work that is slow or involves other nodes. The service executes it and reports the result to the state machine.
    type Order: Send + 'static;

    /// Returns the next effect to execute.
    fn poll_effect(&mut self) -> Option<Effect<Self::Response>>;

    /// Returns the next piece of asynchronous work for the service.
    fn poll_order(&mut self) -> Option<Self::Order>;

    /// When [`Machine::tick`] is to be called next, on the monotonic clock.
    fn next_deadline(&self) -> Option<u64>;

    /// Fires the timers that are due.
    fn tick(&mut self, now: Now);

    /// Reports an append's result: its base offset after it is committed, or an error if none of it is or will be in
    /// the log.
    fn appended(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now);

    /// Whether to flush the append immediately. Other appends wait a few milliseconds to share a flush.
    fn is_urgent(&self, id: AppendId) -> bool;

    /// Whether the append needs no flush of its own, because no request waits for it and loading recovers from its
    /// loss.
    fn is_deferrable(&self, _id: AppendId) -> bool {
        false
    }

    /// The shard's resource usage, in the unit of its node-wide limit: groups or bytes.
    fn weight(&self) -> usize;

    /// The offset after the last applied record.
    fn applied_offset(&self) -> i64;

    /// Replays one committed record. `producer_id` is set if the record is transactional.
    ///
    /// # Errors
    /// The record has a known type but is corrupt. The state is unchanged.
    fn load_record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        producer_id: Option<i64>,
    ) -> Result<(), DecodeError>;

    /// Replays a transaction marker. Needed only for topics with transactional writes.
    fn load_marker(&mut self, _marker: Marker, _offset: i64) {}

    /// Called after all committed records have been replayed.
    fn load_finished(&mut self, now: Now);

    /// Fails all waiting requests and resets the state, after leadership has moved.
    fn unload(&mut self, now: Now);

    /// The committed state, as of [`Machine::applied_offset`].
    fn checkpoint(&self) -> Vec<u8>;

    /// Restores a checkpoint, before any record is loaded. Returns the offset at which to resume loading.
    ///
    /// # Errors
    /// The checkpoint is corrupt or has the wrong format. The state is left empty.
    fn restore(&mut self, checkpoint: &[u8]) -> Result<i64, CheckpointError>;

    /// Reports whether the cluster agrees on the wall clock; if not, nothing may expire by it. Called before each tick
    /// and before a load finishes.
    fn set_time_agreed(&mut self, _is_agreed: bool) {}

    /// Returns whether a wall-clock jump has shifted timestamps since the last call, which only a new checkpoint
    /// preserves.
    fn take_new_times(&mut self, _now: Now) -> bool {
        false
    }
}

/// Replays the record at `offset` unless it is below `applied`. Returns the new applied offset.
pub(crate) fn replay_unless_applied(
    applied: i64,
    offset: i64,
    replay: impl FnOnce() -> Result<(), DecodeError>,
) -> Result<i64, DecodeError> {
    if offset < applied {
        return Ok(applied);
    }
    replay()?;
    Ok(offset.saturating_add(1))
}
