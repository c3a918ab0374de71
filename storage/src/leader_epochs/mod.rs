//! Where each leader epoch begins.
//!
//! Invariant: epochs and start offsets both increase strictly from entry to entry.
//!
//! Kept in memory and, as Kafka does (`LeaderEpochFileCache`, KIP-101), in the text file `leader-epoch-checkpoint`:
//!
//! ```text
//! 0                      version
//! 2                      entries
//! 3 0                    epoch, its first offset
//! 7 1042
//! ```
//!
//! An epoch whose leader wrote no batch has no entry of its own once a later epoch begins at the same offset.

#[cfg(test)]
mod tests;

/// The name of the file in a partition's directory.
pub const FILE_NAME: &str = "leader-epoch-checkpoint";

/// Returned for an unknown epoch (`UNDEFINED_EPOCH`, `UNDEFINED_EPOCH_OFFSET`).
pub const UNDEFINED: (i32, i64) = (-1, -1);

/// Epochs from this one on belong to a log that was restored, or recovered after the loss of its majority. Such a log assigns offsets
/// that its predecessor may have used for other records, and only the epoch tells the two apart.
pub const FIRST_RECOVERY_EPOCH: i32 = 10_000_000;

/// A recovery skips at least this many epochs.
pub const RECOVERY_GAP: i32 = 1_000;

const VERSION: &str = "0";

/// The first epoch of a log that is restored or recovered at `wall_ms`, if `known` is the highest epoch that survived.
///
/// The lost replicas may have held any number of elections, and the same backup may have been restored before. So the epoch also grows
/// with the clock, by one per second: no group sustains elections at that rate.
pub fn recovery_epoch(known: u64, wall_ms: i64) -> u64 {
    /// 2026-01-01, in seconds since 1970.
    const CLOCK_ORIGIN_SECS: i64 = 1_767_225_600;
    /// About 31 years. A clock that is far ahead must not use up the epochs.
    const MAX_SECS_SINCE_ORIGIN: i64 = 1_000_000_000;
    let seconds = (wall_ms / 1_000 - CLOCK_ORIGIN_SECS).clamp(0, MAX_SECS_SINCE_ORIGIN);
    (known + RECOVERY_GAP as u64).max(FIRST_RECOVERY_EPOCH as u64 + seconds as u64)
}

/// A leader epoch and its start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEntry {
    /// The leader epoch (Raft term).
    pub epoch: i32,
    pub start_offset: i64,
}

/// Why a checkpoint file is invalid. The log then rebuilds it from its batches.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum LeaderEpochsError {
    #[error("leader epoch checkpoint is not UTF-8")]
    NotText,
    #[error("leader epoch checkpoint has version {found:?}, expected {VERSION}")]
    Version { found: String },
    /// An entry is malformed or out of order.
    #[error("leader epoch checkpoint: bad line {line}: {found:?}")]
    Line {
        /// The line's number, from 1.
        line: usize,
        found: String,
    },
    /// The number of entries differs from the declared count.
    #[error("leader epoch checkpoint has {found} entries, expected {expected}")]
    Count {
        /// The count in the file's header.
        expected: usize,
        found: usize,
    },
}

/// The leader epochs of one log, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    entries: Vec<EpochEntry>,
}

impl LeaderEpochs {
    /// Records that `epoch` starts at `start_offset`, and returns whether anything changed. Conflicting entries (equal
    /// or higher epoch or start offset) are dropped. Repeating the latest epoch is a no-op unless it starts earlier.
    pub fn assign(&mut self, epoch: i32, start_offset: i64) -> bool {
        debug_assert!(epoch >= 0 && start_offset >= 0, "epoch {epoch} from {start_offset}");
        if self
            .latest()
            .is_some_and(|latest| latest.epoch == epoch && latest.start_offset <= start_offset)
        {
            return false;
        }
        while self
            .latest()
            .is_some_and(|latest| latest.epoch >= epoch || latest.start_offset >= start_offset)
        {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { epoch, start_offset });
        true
    }

    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    pub fn earliest(&self) -> Option<EpochEntry> {
        self.entries.first().copied()
    }

    /// All epochs, oldest first.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// The OffsetForLeaderEpoch response: the largest known epoch at or below `epoch`, and its end offset. An epoch
    /// older than all known ones gets the first known start offset; a newer one, or −1, gets [`UNDEFINED`].
    pub fn end_offset_for(&self, epoch: i32, log_end_offset: i64) -> (i32, i64) {
        if epoch == UNDEFINED.0 {
            return UNDEFINED;
        }
        if self.latest().is_some_and(|latest| latest.epoch == epoch) {
            return (epoch, log_end_offset);
        }
        let higher = self.entries.partition_point(|entry| entry.epoch <= epoch);
        match (
            higher.checked_sub(1).map(|floor| self.entries[floor]),
            self.entries.get(higher),
        ) {
            (_, None) => UNDEFINED,
            (None, Some(next)) => (epoch, next.start_offset),
            (Some(floor), Some(next)) => (floor.epoch, next.start_offset),
        }
    }

    /// The epoch in which `offset` was written; `None` before the first.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        let next = self.entries.partition_point(|entry| entry.start_offset <= offset);
        next.checked_sub(1).map(|slot| self.entries[slot].epoch)
    }

    /// Removes the epochs that start at or after `end_offset`. Returns whether there were any.
    pub fn truncate_from_end(&mut self, end_offset: i64) -> bool {
        let before = self.entries.len();
        self.entries
            .truncate(self.entries.partition_point(|entry| entry.start_offset < end_offset));
        self.entries.len() < before
    }

    /// Removes the epochs that end before `start_offset`, and makes the first remaining one start there. Returns
    /// whether anything changed.
    pub fn truncate_from_start(&mut self, start_offset: i64) -> bool {
        let Some(first) = self
            .entries
            .partition_point(|entry| entry.start_offset <= start_offset)
            .checked_sub(1)
        else {
            return false;
        };
        let changed = first > 0 || self.entries[first].start_offset != start_offset;
        self.entries.drain(..first);
        self.entries[0].start_offset = start_offset;
        changed
    }

    /// Encodes the checkpoint file.
    pub fn encode(&self) -> Vec<u8> {
        let mut text = format!("{VERSION}\n{}\n", self.entries.len());
        for EpochEntry { epoch, start_offset } in &self.entries {
            text.push_str(&format!("{epoch} {start_offset}\n"));
        }
        text.into_bytes()
    }

    /// Reads a file's content. An empty file, as Kafka creates it, holds no entries.
    pub fn decode(bytes: &[u8]) -> Result<Self, LeaderEpochsError> {
        let text = std::str::from_utf8(bytes).map_err(|_| LeaderEpochsError::NotText)?;
        let mut lines = text.lines().enumerate().map(|(index, line)| (index + 1, line));
        match lines.next() {
            None => return Ok(Self::default()),
            Some((_, VERSION)) => {}
            Some((_, found)) => {
                return Err(LeaderEpochsError::Version {
                    found: found.to_owned(),
                });
            }
        }
        let bad = |line: usize, found: &str| LeaderEpochsError::Line {
            line,
            found: found.to_owned(),
        };
        let Some((line, count)) = lines.next() else {
            return Ok(Self::default());
        };
        let expected: usize = count.parse().map_err(|_| bad(line, count))?;
        let mut epochs = Self::default();
        for (line, found) in lines {
            let entry = parse_entry(found).ok_or_else(|| bad(line, found))?;
            let follows = |last: EpochEntry| entry.epoch > last.epoch && entry.start_offset > last.start_offset;
            if !epochs.latest().is_none_or(follows) {
                return Err(bad(line, found));
            }
            epochs.entries.push(entry);
        }
        if epochs.entries.len() != expected {
            return Err(LeaderEpochsError::Count {
                expected,
                found: epochs.entries.len(),
            });
        }
        Ok(epochs)
    }
}

fn parse_entry(line: &str) -> Option<EpochEntry> {
    let mut words = line.split_ascii_whitespace();
    let entry = EpochEntry {
        epoch: words.next()?.parse().ok()?,
        start_offset: words.next()?.parse().ok()?,
    };
    (words.next().is_none() && entry.epoch >= 0 && entry.start_offset >= 0).then_some(entry)
}
