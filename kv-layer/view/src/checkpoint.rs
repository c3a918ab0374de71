//! How far a view partition has read its source. It is stored as JSON, in a header of the tombstone that ends each batch.

use serde::{Deserialize, Serialize};

use crate::FormatError;
use crate::planted::PlantedBug;

/// The key of a checkpoint's tombstone. No row can have it.
pub const CHECKPOINT_KEY: &[u8] = b"__weir_checkpoint";
const VERSION: u32 = 1;
/// How many of the latest skipped records are listed.
pub(crate) const MAX_RECENT_SKIPS: usize = 5;

/// The progress and counters of one view partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoint {
    version: u32,
    /// One for each source partition.
    pub positions: Vec<Position>,
    /// When the view was created or last resumed.
    pub(crate) started_ms: i64,
    /// The view has every record that was below a high watermark at this time. 0 until it has caught up once.
    pub caught_up_ms: i64,
    /// Whether it has read everything that was committed when it was created.
    pub is_built: bool,
    /// Windows that end at or before this time have expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub horizon_ms: Option<i64>,
    /// Invalid records.
    pub skipped: u64,
    /// Records of expired windows.
    pub late: u64,
    /// Debezium placeholders for which there was no earlier value.
    pub unfilled: u64,
    /// The latest invalid records, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recent_skips: Vec<Skip>,
    /// Why it has stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<Stop>,
    /// The value of `weir.view.resume` that it has acted on.
    pub(crate) resumed: i64,
    /// It was resumed, and passes over missing records until it has caught up.
    pub(crate) accepts_loss: bool,
    /// The source partition and offset of the record that stopped it before it was resumed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) accepted: Option<(i32, i64)>,
}

/// The next offset to read in a source partition, and the leader epoch that led up to it (-1 if unknown).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, i32)", into = "(i64, i32)")]
pub struct Position {
    /// The offset.
    pub next: i64,
    /// The epoch.
    pub epoch: i32,
}

/// An invalid source record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    /// Its source partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// What is wrong with it.
    pub reason: String,
}

/// Why a view partition has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// The cause.
    pub reason: String,
    /// The source partition and offset, if one record is the cause.
    pub(crate) record: Option<(i32, i64)>,
}

impl Position {
    /// Wherever the log starts when it is first read.
    pub const EARLIEST: Position = Position::at(-1);

    pub(crate) const fn at(next: i64) -> Self {
        Position { next, epoch: -1 }
    }
}

impl From<(i64, i32)> for Position {
    fn from((next, epoch): (i64, i32)) -> Self {
        Position { next, epoch }
    }
}

impl From<Position> for (i64, i32) {
    fn from(position: Position) -> Self {
        (position.next, position.epoch)
    }
}

impl Checkpoint {
    pub(crate) fn first(source_partitions: usize, now_ms: i64) -> Self {
        Checkpoint {
            version: VERSION,
            positions: vec![Position::EARLIEST; source_partitions],
            started_ms: now_ms,
            ..Checkpoint::default()
        }
    }

    /// The next offset to read in a source partition.
    pub fn next_offset(&self, partition: i32) -> i64 {
        let position = usize::try_from(partition).ok().and_then(|it| self.positions.get(it));
        position.map_or(0, |position| position.next.max(0))
    }

    /// Whether the view has all records below each of these offsets, given with their source partitions.
    pub fn has_reached(&self, ends: &[(i32, i64)]) -> bool {
        ends.iter().all(|(partition, end)| self.next_offset(*partition) >= *end)
    }

    /// Why the view is stopped, unless this value of `weir.view.resume` restarts it.
    pub fn stop_reason(&self, resume: i64) -> Option<&str> {
        let stop = self.stop.as_ref().filter(|_| resume <= self.resumed);
        stop.map(|stop| stop.reason.as_str())
    }

    /// The time since which the view may lack records.
    pub(crate) fn complete_ms(&self) -> i64 {
        self.started_ms.max(self.caught_up_ms)
    }

    /// The time by which a replica may expire tombstones once it has applied this checkpoint, which it did not have at `absent_ms`.
    ///
    /// A tombstone must outlive the older records that lagging source partitions still have, so time ends at the caught-up time. That is
    /// another broker's clock: `absent_ms`, from the replica's own, protects this checkpoint's tombstone whatever the skew.
    pub fn tombstone_clock_ms(&self, absent_ms: i64) -> i64 {
        if PlantedBug::CleanerDropsLastCheckpoint.is_planted() {
            return self.caught_up_ms;
        }
        if PlantedBug::CleanerIgnoresCaughtUpTime.is_planted() {
            return absent_ms - 1;
        }
        self.caught_up_ms.min(absent_ms - 1)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a checkpoint has only strings and integers")
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let checkpoint: Checkpoint = serde_json::from_slice(bytes)?;
        match checkpoint.version {
            VERSION => Ok(checkpoint),
            other => Err(FormatError(format!("checkpoint version {other} is not supported"))),
        }
    }
}
