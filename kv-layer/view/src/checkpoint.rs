//! How far a view partition has read its source. It is stored as JSON, in a header of the tombstone that ends each batch.

use serde::{Deserialize, Serialize};

use crate::FormatError;
use crate::origin::{MAX_CLOCK_ERROR_MS, Origin};

/// The key of a checkpoint's tombstone. No row can have it.
pub const CHECKPOINT_KEY: &[u8] = b"__weir_checkpoint";
const VERSION: u32 = 1;
/// How many of the latest skipped records are listed.
pub(crate) const MAX_RECENT_SKIPS: usize = 5;
/// Beyond this many tables, truncates are forgotten once no earlier row can arrive.
const KEPT_TRUNCATIONS: usize = 64;

/// The progress and counters of one view partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoint {
    version: u32,
    /// One for each source partition.
    pub positions: Vec<Position>,
    /// When the view was created or last resumed.
    pub(crate) started_ms: i64,
    /// The view includes every record that was below the source's high watermarks at this time. 0 until it first
    /// catches up.
    pub caught_up_ms: i64,
    /// Whether the view has read everything that was committed when it was created.
    pub is_built: bool,
    /// Windows that end at or before this time have expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub horizon_ms: Option<i64>,
    /// The number of invalid records skipped.
    pub skipped: u64,
    /// The number of records dropped because their window had expired.
    pub late: u64,
    /// The number of Debezium placeholders that had no earlier value to fill in.
    pub unfilled: u64,
    /// The latest invalid records, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recent_skips: Vec<Skip>,
    /// Set while the partition is stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<Stop>,
    /// The records at which source partitions wait, at most one each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaited_schemas: Vec<AwaitedSchema>,
    /// The last value of `weir.view.resume` that was handled.
    pub(crate) resumed: i64,
    /// Set after a resume: missing source records are skipped until the view has caught up.
    pub(crate) accepts_loss: bool,
    /// Set after a resume: the source partitions and offsets of the records that stopped the view, until it has passed them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted_records: Vec<(i32, i64)>,
    /// Set after a resume: records with these unknown schemas are skipped until the view has caught up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted_schemas: Vec<i32>,
    /// Whether `"on_error":"skip"` is known to be a choice. Stored views without this field may have it as a default.
    pub(crate) may_skip: bool,
    /// The latest version of the source's subject, which supplies defaults to the records that the view reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reader_schema: Option<i32>,
    /// The latest truncate that names no table.
    #[serde(skip_serializing_if = "Option::is_none")]
    truncation: Option<Origin>,
    /// The latest truncate of each table.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    table_truncations: Vec<Origin>,
    /// The table of the first event that named one.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_table: Option<u64>,
    /// Whether the source has the events of several tables.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_routed: bool,
}

/// A source record whose schema is not registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedSchema {
    pub partition: i32,
    pub offset: i64,
    pub id: i32,
}

/// The next offset to read in a source partition, and the leader epoch of the last batch read (-1 if unknown).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, i32)", into = "(i64, i32)")]
pub struct Position {
    pub next: i64,
    pub epoch: i32,
}

/// An invalid source record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    pub partition: i32,
    pub offset: i64,
    pub reason: String,
}

/// Why a view partition has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    pub reason: String,
    /// The source partition and offset, if one record is the cause.
    pub(crate) record: Option<(i32, i64)>,
}

impl Position {
    /// Resolves to the log start offset on the first read.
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
    pub(crate) fn initial(source_partitions: usize, now_ms: i64) -> Self {
        Checkpoint {
            version: VERSION,
            positions: vec![Position::EARLIEST; source_partitions],
            started_ms: now_ms,
            may_skip: true,
            ..Checkpoint::default()
        }
    }

    /// The next offset to read in a source partition.
    pub fn next_offset(&self, partition: i32) -> i64 {
        let position = usize::try_from(partition)
            .ok()
            .and_then(|index| self.positions.get(index));
        position.map_or(0, |position| position.next.max(0))
    }

    /// Whether the view has read up to each of these (source partition, end offset) pairs.
    pub fn has_reached(&self, ends: &[(i32, i64)]) -> bool {
        ends.iter().all(|(partition, end)| self.next_offset(*partition) >= *end)
    }

    /// Why the view is stopped, unless this value of `weir.view.resume` restarts it.
    pub fn stop_reason(&self, resume: i64) -> Option<&str> {
        let stop = self.stop.as_ref().filter(|_| resume <= self.resumed);
        stop.map(|stop| stop.reason.as_str())
    }

    /// The latest truncates. Rows that precede one are dropped, also if a lagging source partition delivers them later.
    pub(crate) fn truncations(&self) -> impl Iterator<Item = Origin> {
        self.truncation.iter().chain(&self.table_truncations).copied()
    }

    pub(crate) fn is_truncated(&self, row: Origin) -> bool {
        self.truncations().any(|truncate| row.is_removed_by(truncate))
    }

    /// Records a truncate, and returns the latest one of its table.
    pub(crate) fn add_truncation(&mut self, truncate: Origin) -> Origin {
        let is_later = |it: &Origin| it.table == truncate.table && truncate.precedes(*it);
        if let Some(later) = self.truncations().find(is_later) {
            return later;
        }
        if truncate.table.is_none() {
            return *self.truncation.insert(truncate);
        }
        let is_full = self.table_truncations.len() >= KEPT_TRUNCATIONS;
        let is_settled = |it: &Origin| it.sent_ms.unwrap_or(it.time_ms) < self.caught_up_ms - MAX_CLOCK_ERROR_MS;
        self.table_truncations
            .retain(|it| it.table != truncate.table && !(is_full && is_settled(it)));
        self.table_truncations.push(truncate);
        truncate
    }

    pub(crate) fn note_table(&mut self, origin: Origin) {
        if let Some(table) = origin.table {
            self.is_routed |= *self.first_table.get_or_insert(table) != table;
        }
    }

    /// An estimate of the encoded size, with room for what one batch usually adds.
    pub(crate) fn estimated_bytes(&self) -> usize {
        let lists = self.awaited_schemas.len() + self.accepted_records.len() + self.accepted_schemas.len();
        1024 + 32 * self.positions.len() + 64 * lists + 160 * self.table_truncations.len()
    }

    pub(crate) fn has_expired(&self, window_end_ms: Option<i64>) -> bool {
        window_end_ms.is_some() && window_end_ms <= self.horizon_ms
    }

    /// The later of the start time and the caught-up time. The view may lack records written after it.
    pub(crate) fn complete_until_ms(&self) -> i64 {
        self.started_ms.max(self.caught_up_ms)
    }

    /// The "current time" for tombstone expiry on a replica that has applied this checkpoint. `absent_ms` is a time, by
    /// the replica's clock, at which the checkpoint was not applied yet.
    ///
    /// A tombstone must outlive older records that are still unread in lagging source partitions, so the result is
    /// capped at the caught-up time. That comes from another broker's clock; the cap at `absent_ms` protects this
    /// checkpoint's own tombstone from clock skew.
    pub fn tombstone_clock_ms(&self, absent_ms: i64) -> i64 {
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
