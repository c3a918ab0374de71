//! What the coordinators' state machines have in common, and what their shell, [`crate::coordinator`], asks of each.
//!
//! A machine is pure: requests, the results of its appends, and the time go in; [`Effect`]s and orders come out, to be polled until there
//! are none. It never waits, never looks at a clock, and the same calls always give the same effects.

pub mod checkpoint;
mod reader;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use storage::record_batch::{Admitted, Marker};

use checkpoint::CheckpointError;
pub(crate) use reader::Reader;
pub use reader::RecordError;

/// A coordinator's batch may be this large whatever `max.message.bytes` says, which limits producers. A change of a group is one batch,
/// so that it is atomic, and a group whose change is refused can never make progress.
pub(crate) const MAX_BATCH_BYTES: usize = 32 << 20;

/// The time of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// For timers: milliseconds on a clock that only goes forward.
    pub monotonic_ms: u64,
    /// For timestamps and retention: milliseconds since the epoch.
    pub wall_ms: i64,
}

/// Names a request that waits for its response. The machine only hands it back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Names one append of a machine; later ones are larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendId(pub u64);

/// What a machine wants done.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect<R> {
    /// Answer the request that waits under this token.
    Respond {
        /// The request.
        token: Token,
        /// Its answer, in the newest version of its API.
        response: R,
    },
    /// Write these records (key, value; no value is a tombstone) to the machine's partition as one batch,
    /// in the order of the effects, and report the result to [`Machine::appended`].
    Append {
        /// Names the append in its result.
        id: AppendId,
        /// The records of the batch.
        records: Vec<(Bytes, Option<Bytes>)>,
    },
    /// The same as a part of a producer's transaction.
    AppendInTransaction {
        /// Names the append in its result.
        id: AppendId,
        /// The records of the batch.
        records: Vec<(Bytes, Option<Bytes>)>,
        /// Whose they are.
        producer: VerifiedProducer,
    },
    /// The same for the marker that ends such a transaction.
    AppendMarker {
        /// Names the append in its result.
        id: AppendId,
        /// The marker.
        marker: Marker,
        /// Whether its epoch is above that of the transaction.
        bumps_epoch: bool,
        /// Its timestamp.
        decided_ms: i64,
    },
}

/// A producer whose transaction is verified to include the machine's partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerifiedProducer {
    /// Its id.
    pub id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// Who says so.
    pub admitted: Admitted,
}

/// The state of one partition of an internal topic.
///
/// It starts out loading: [`Machine::restore`] (optional), then [`Machine::load_record`] for every committed record from
/// [`Machine::applied_offset`] on, then [`Machine::load_finished`]; only then does it take requests.
pub trait Machine: Send + 'static {
    /// Where its records are.
    const TOPIC: &'static str;
    /// What it keeps, in the words of the log: "groups".
    const KEEPS: &'static str;

    /// What requests are answered.
    type Response: Send + 'static;
    /// Work that takes long, or needs other nodes. Who carries it out tells the machine what came of it.
    type Order: Send + 'static;

    /// The next thing that it wants done.
    fn poll_effect(&mut self) -> Option<Effect<Self::Response>>;

    /// The next thing that it wants done by somebody else.
    fn poll_order(&mut self) -> Option<Self::Order>;

    /// When [`Machine::tick`] is to be called next, on the monotonic clock.
    fn next_deadline(&self) -> Option<u64>;

    /// Fires the timers that are due.
    fn tick(&mut self, now: Now);

    /// Tells what became of an append: the offset of its first record once all of it is committed, or the error with
    /// which it failed, in which case nothing of it is or will be in the log.
    fn appended(&mut self, id: AppendId, result: Result<i64, ResponseError>, now: Now);

    /// Whether the flush of an append is to begin at once. Others wait some milliseconds for company.
    fn is_urgent(&self, id: AppendId) -> bool;

    /// Whether nothing waits for an append and a load repairs its loss, so that it needs no flush of its own.
    fn is_deferrable(&self, _id: AppendId) -> bool {
        false
    }

    /// How much it holds, in the unit of the limit that the node has for its kind.
    fn weight(&self) -> usize;

    /// The offset from which on the log's records are not in the state yet.
    fn applied_offset(&self) -> i64;

    /// Replays one committed record of the log; `producer_id` is there where it is part of a transaction.
    ///
    /// # Errors
    /// The record is of a known kind but damaged; the state is as before.
    fn load_record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        producer_id: Option<i64>,
    ) -> Result<(), RecordError>;

    /// Replays the end of a transaction. Nothing to do where nobody writes in one.
    fn load_marker(&mut self, _marker: Marker, _offset: i64) {}

    /// Every committed record has been replayed.
    fn load_finished(&mut self, now: Now);

    /// The partition has gone to another broker: everyone who waits is told so, and the machine is as new.
    fn unload(&mut self, now: Now);

    /// The committed state, as of [`Machine::applied_offset`].
    fn checkpoint(&self) -> Vec<u8>;

    /// Takes over a checkpoint, before any record is loaded; returns the offset from which on to load.
    ///
    /// # Errors
    /// The checkpoint is damaged or not one. The machine is as new then.
    fn restore(&mut self, checkpoint: &[u8]) -> Result<i64, CheckpointError>;

    /// Tells it before each tick, and before a load finishes, whether the cluster agrees on the time. If not, nothing may expire by
    /// the wall clock.
    #[doc(hidden)]
    fn set_time_agreed(&mut self, _is_agreed: bool) {}

    /// Whether its times have changed since the last call, so that only a new checkpoint keeps them. Never, unless it
    /// follows jumps of the wall clock.
    fn take_new_times(&mut self, _now: Now) -> bool {
        false
    }
}

/// Replays the record at `offset`, unless a state that is applied so far has it already. Returns how far that is applied then.
pub(crate) fn replay_once(
    applied: i64,
    offset: i64,
    replay: impl FnOnce() -> Result<(), RecordError>,
) -> Result<i64, RecordError> {
    if offset < applied {
        return Ok(applied);
    }
    replay()?;
    Ok(offset.saturating_add(1))
}

// Released names.
pub use VerifiedProducer as Enlisted;
