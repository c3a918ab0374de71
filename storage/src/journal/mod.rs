//! The node journal: Raft state that is not stored in the segments.
//!
//! Invariant: everything covered by a successful [`Journal::sync`] survives any crash, in order, and torn writes are
//! never read as records. Corruption of synced data fails the open instead of truncating the journal.
//!
//! All Raft groups of a node share one append-only file, so that thousands of elections share one sync. It holds term
//! and vote, non-data Raft entries, checkpoints, segment anchors and synced marks. Each group's state is mirrored in
//! memory. Once most of the file is obsolete, it is rewritten as the next generation.
//!
//! # Files
//!
//! `journal/<generation, 20 digits>.journal` in the data directory, big-endian. A header is followed by one frame per
//! write:
//!
//! ```text
//!  0                 8         12                20        24
//!  +-----------------+---------+-----------------+---------+
//!  | "weirjrnl"      | version | generation      | crc     |   header; crc: CRC32C of the 20 bytes before
//!  |                 | u32 = 1 | u64             | u32     |
//!  +---------+-------+-+-------+---------+-------+---------+------------
//!  | length  | crc     | position        | synced end      | records …     write
//!  | u32     | u32     | u64             | u64             | length − 16
//!  +---------+---------+-----------------+-----------------+------------
//!  0         4         8                 16                24
//!
//!  length      bytes after the crc
//!  crc         CRC32C of the generation (u64) and of everything after the crc
//!  position    where this write begins in this file
//!  synced end  how far this file was known to be synced when this was written
//! ```
//!
//! The records of a frame are atomic. Their layout is in the `record` module.
//!
//! Recovery reads up to the first frame with an invalid length, position or CRC. If any valid frame, even a later one,
//! has a synced end beyond that point, the journal is corrupt. Otherwise the rest was never synced, and is truncated.
//!
//! # Rewriting
//!
//! A new generation takes effect once it is valid up to its `Complete` record. This order is crash-safe at every step:
//!
//! 1. Under the lock, encode the live state, and start buffering later appends.
//! 2. Write the live state to the new file. Sync the file, then its directory.
//! 3. Under the lock, write the buffered appends and `Complete`, and switch to the new file.
//! 4. Sync it. Until then, the old file is intact and holds all synced records.
//! 5. Remove the old file.

mod error;
mod frame;
mod group_state;
mod record;
mod recovery;
mod rewrite;
mod synced_position;

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod rewrite_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

pub use error::JournalError;
pub use group_state::GroupState;
pub use record::{
    Anchor, Caching, Checkpoint, CleanedSegment, EntryKind, EpochStart, GroupId, HardState, Home, MAX_PAYLOAD, Moving,
    RaftEntry, Record, SyncedMark,
};

use crate::disk::{Disk, DiskFile, FailedWrite, write_all_at};
use crate::planted::Bug;
use group_state::JournalImage;
use record::NodeRecord;
use rewrite::BufferedAppends;

/// Maximum encoded size of the records of one append.
pub const MAX_APPEND: usize = 16 << 20;

/// A logical position that increases with every append, across generations. Not valid after a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct JournalPosition(pub u64);

/// The state recovered by [`Journal::open`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredJournal {
    /// Each group's state, with its journal entries only. The last contiguous index also depends on the segments, so
    /// log recovery drops any later entries, with a [`Record::Cut`].
    pub groups: BTreeMap<GroupId, GroupState>,
    /// The boot id recorded by the last [`Journal::started`].
    pub last_boot_id: Option<String>,
    /// Whether the very last thing written was [`Journal::stopped`].
    pub clean_shutdown: bool,
    /// No journal existed: the data directory is new, or its journal was lost.
    pub is_new: bool,
}

/// The journal of a node, shared by its groups and its flusher threads.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    /// The directory of the journal's files.
    dir: PathBuf,
    state: Mutex<State>,
    /// Serializes syncs, so that a waiting thread may find its data already synced. Lock order: before `state`.
    sync_lock: Mutex<synced_position::PositionFile>,
    /// Notified after each sync, also a failed one.
    sync_ended: Condvar,
}

#[derive(Debug)]
struct State {
    file: OpenFile,
    image: JournalImage,
    /// The durable [`JournalPosition`].
    synced: u64,
    /// The [`JournalPosition`] after the last append that needs a prompt sync.
    urgent_end: u64,
    /// Time of the oldest lazy append since the last sync began.
    lazy_since: Option<u64>,
    /// Time of the oldest lazy append covered by the sync in progress.
    lazy_in_sync: Option<u64>,
    /// Present during a rewrite.
    buffered_appends: Option<BufferedAppends>,
    /// The error of a failed sync, after which all writes are rejected.
    poisoned: Option<String>,
}

/// The file of the current generation.
#[derive(Debug)]
struct OpenFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    generation: u64,
    /// The [`JournalPosition`] of the file's first byte.
    base: u64,
    len: u64,
    /// Length of the prefix known to be durable.
    synced: u64,
    /// A failed write may have left bytes after `len` that still have to be truncated.
    failed_write: Option<FailedWrite>,
}

/// The data covered by a sync in progress.
#[derive(Debug)]
struct SyncTarget {
    file: Arc<dyn DiskFile>,
    generation: u64,
    /// File length at the start of the sync.
    len: u64,
    /// `len` as a [`JournalPosition`].
    written: u64,
}

/// Whether an append needs a prompt sync.
#[derive(Debug, Clone, Copy)]
enum SyncUrgency {
    Urgent,
    Lazy { now_ms: u64 },
}

impl Journal {
    /// Opens or creates the journal in the data directory `dir`. The returned state is durable.
    ///
    /// Fails with [`JournalError::Damaged`] if synced data is unreadable. The node must not start in that case.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<(Journal, RecoveredJournal), JournalError> {
        recovery::open(disk, dir)
    }

    /// Reads the journal of a stopped node without modifying `dir`. Returns `None` if no journal was ever in use.
    pub fn inspect(disk: &dyn Disk, dir: &Path) -> Result<Option<RecoveredJournal>, JournalError> {
        recovery::inspect(disk, dir)
    }

    /// Appends the records atomically, and returns the position that a sync must reach to cover them.
    ///
    /// An error, including a full disk, leaves the journal unchanged and usable. Only a failed sync poisons it.
    pub fn append(&self, records: &[(GroupId, Record)]) -> Result<JournalPosition, JournalError> {
        self.append_records(records, SyncUrgency::Urgent)
    }

    /// Like [`Self::append`], but does not set [`Self::needs_sync`]. For synced marks and checkpoints, which nothing
    /// waits for. `now_ms` is monotonic time; see [`Self::lazy_since`].
    pub fn append_lazily(&self, records: &[(GroupId, Record)], now_ms: u64) -> Result<JournalPosition, JournalError> {
        self.append_records(records, SyncUrgency::Lazy { now_ms })
    }

    /// Records a startup under `boot_id`. Call only after recovery, so that an interrupted recovery is repeated with
    /// the reboot still detected.
    pub fn started(&self, boot_id: &str) -> Result<JournalPosition, JournalError> {
        self.append_node_record(NodeRecord::Started {
            boot_id: boot_id.to_owned(),
        })
    }

    /// Records a clean shutdown and syncs. Call last, after everything else on the disk is synced.
    pub fn stopped(&self) -> Result<JournalPosition, JournalError> {
        self.append_node_record(NodeRecord::Stopped)?;
        self.sync()
    }

    /// Syncs all earlier appends and returns the durable position. Does not block appends. A failure poisons the
    /// journal until restart.
    pub fn sync(&self) -> Result<JournalPosition, JournalError> {
        let wanted = self.state.lock().check_poison()?.written_position();
        let position_file = self.sync_lock.lock();
        let mut state = self.state.lock();
        if state.check_poison()?.synced >= wanted {
            return Ok(JournalPosition(state.synced));
        }
        let target = state.begin_sync();
        drop(state);
        let result = target.file.sync_data();
        if result.is_ok() {
            position_file.record(target.generation, target.len);
        }
        let synced = self.state.lock().end_sync(target, result);
        self.sync_ended.notify_all();
        synced
    }

    /// Blocks until another thread has synced the journal up to `position`. Returns false after a failed sync, or at the deadline.
    pub fn wait_until_synced(&self, position: JournalPosition, deadline: Instant) -> bool {
        let mut state = self.state.lock();
        let is_pending = |state: &mut State| state.synced < position.0 && state.poisoned.is_none();
        self.sync_ended.wait_while_until(&mut state, is_pending, deadline);
        state.synced >= position.0
    }

    /// How far the journal is written.
    pub fn written(&self) -> JournalPosition {
        JournalPosition(self.state.lock().written_position())
    }

    /// How far the journal is durable.
    pub fn synced(&self) -> JournalPosition {
        JournalPosition(self.state.lock().synced)
    }

    /// Whether a non-lazy append, or one promoted by [`Self::expedite`], is still unsynced.
    pub fn needs_sync(&self) -> bool {
        let state = self.state.lock();
        state.urgent_end > state.synced
    }

    /// Promotes all lazy appends so far, so that they count for [`Self::needs_sync`].
    pub fn expedite(&self) {
        let mut state = self.state.lock();
        state.urgent_end = state.written_position();
    }

    /// The `now_ms` of the oldest unsynced lazy append. The journal's owner calls [`Self::expedite`] a second later.
    pub fn lazy_since(&self) -> Option<u64> {
        let state = self.state.lock();
        state.lazy_in_sync.or(state.lazy_since)
    }

    /// A group's state, as of the last append.
    pub fn group(&self, group: GroupId) -> Option<GroupState> {
        let mut state = self.state.lock().image.groups.get(&group)?.clone();
        if Bug::CutBelowSyncedMark.is_planted() {
            state.synced_mark = None;
        }
        Some(state)
    }

    /// Whether the journal has state for a group, as of the last append.
    pub fn has_group(&self, group: GroupId) -> bool {
        self.state.lock().image.groups.contains_key(&group)
    }

    /// The log directory of a group, as of the last append.
    pub fn home(&self, group: GroupId) -> Home {
        let state = self.state.lock();
        state.image.groups.get(&group).map(|g| g.home).unwrap_or_default()
    }

    /// The first uncompacted offset of a group's log, as of the last append.
    pub fn dirty_from(&self, group: GroupId) -> Option<i64> {
        self.state.lock().image.groups.get(&group)?.dirty_from
    }

    /// Whether the swap of a group's last cleaned segment is not yet recorded as complete.
    pub fn is_replacing(&self, group: GroupId) -> bool {
        let state = self.state.lock();
        state
            .image
            .groups
            .get(&group)
            .is_some_and(|state| state.replacing.is_some())
    }

    fn append_records(
        &self,
        records: &[(GroupId, Record)],
        urgency: SyncUrgency,
    ) -> Result<JournalPosition, JournalError> {
        if records.is_empty() {
            return Ok(self.written());
        }
        let mut body = Vec::with_capacity(records.iter().map(|(_, record)| record.size()).sum());
        for (group, record) in records {
            record.check_size()?;
            record.encode(*group, &mut body);
        }
        JournalError::check_len(body.len(), MAX_APPEND)?;
        let mut state = self.state.lock();
        let position = state.append_frame(body, urgency)?;
        for (group, record) in records {
            state.image.apply(*group, record);
        }
        Ok(position)
    }

    fn append_node_record(&self, record: NodeRecord) -> Result<JournalPosition, JournalError> {
        let mut body = Vec::new();
        record.check_size()?;
        record.encode(&mut body);
        let mut state = self.state.lock();
        let position = state.append_frame(body, SyncUrgency::Urgent)?;
        state.image.apply_node(&record);
        Ok(position)
    }
}

impl State {
    fn written_position(&self) -> u64 {
        self.file.base + self.file.len
    }

    fn check_poison(&self) -> Result<&Self, JournalError> {
        match &self.poisoned {
            Some(reason) => Err(JournalError::Poisoned {
                path: self.file.path.clone(),
                reason: reason.clone(),
            }),
            None => Ok(self),
        }
    }

    fn poison(&mut self, error: &JournalError) {
        tracing::error!(%error, "the journal accepts no writes until a restart");
        self.poisoned.get_or_insert_with(|| error.to_string());
    }

    fn begin_sync(&mut self) -> SyncTarget {
        self.lazy_in_sync = self.lazy_since.take();
        SyncTarget {
            file: self.file.file.clone(),
            generation: self.file.generation,
            len: self.file.len,
            written: self.written_position(),
        }
    }

    fn end_sync(&mut self, target: SyncTarget, result: io::Result<()>) -> Result<JournalPosition, JournalError> {
        if let Err(source) = result {
            let error = JournalError::io("sync", &self.file.path)(source);
            self.poison(&error);
            return Err(error);
        }
        self.synced = self.synced.max(target.written);
        self.lazy_in_sync = None;
        // If a rewrite switched files meanwhile, this sync did not cover the new file.
        if self.file.generation == target.generation {
            self.file.synced = target.len;
        }
        Ok(JournalPosition(self.synced))
    }

    /// Appends one frame.
    fn append_frame(&mut self, body: Vec<u8>, urgency: SyncUrgency) -> Result<JournalPosition, JournalError> {
        self.check_poison()?;
        self.roll_back_failed_write()?;
        let head = frame::encode_frame_header(self.file.generation, self.file.len, self.file.synced, &body);
        if let Err(source) = write_all_at(&*self.file.file, &[&head, &body], self.file.len) {
            self.file.failed_write = Some(FailedWrite::of(&source));
            if let Err(error) = self.roll_back_failed_write() {
                tracing::warn!(%error, "cannot roll back a failed journal write; will retry");
            }
            return Err(JournalError::io("write", &self.file.path)(source));
        }
        self.file.len += (head.len() + body.len()) as u64;
        match urgency {
            SyncUrgency::Urgent => self.urgent_end = self.written_position(),
            SyncUrgency::Lazy { now_ms } => {
                self.lazy_since.get_or_insert(now_ms);
            }
        }
        if let Some(buffered_appends) = &mut self.buffered_appends {
            buffered_appends.push(body);
        }
        Ok(JournalPosition(self.written_position()))
    }

    /// Truncates the remains of a failed write, if any. Must succeed before the next write. Can be retried unless its
    /// sync fails.
    fn roll_back_failed_write(&mut self) -> Result<(), JournalError> {
        let Some(failed_write) = self.file.failed_write else {
            return Ok(());
        };
        let OpenFile { file, path, len, .. } = &self.file;
        file.set_len(*len)
            .map_err(JournalError::io("roll back a failed write to", path))?;
        if failed_write == FailedWrite::MaybeComplete
            && let Err(error) = file.sync_data()
        {
            let error = JournalError::io("sync the rollback of a failed write to", path)(error);
            self.poison(&error);
            return Err(error);
        }
        self.file.failed_write = None;
        Ok(())
    }
}
