//! Which offsets of a partition are in the local log, and which in the remote store.
//!
//! Invariant: the committed pointer, never the topic's configuration, says what the store has. Readers load the local start offset
//! before the pointer. Segments are removed only after their pointer is published, so the two never show a gap that is not there.

use consensus::RemoteState;
use remote::Pointer;
use storage::log::LocalRetention;
use storage::planted::Defect;

use super::Partition;
use crate::config::RemoteRules;

/// How long a round that disables tiering may take. A cancelled attempt commits no pointer.
const DISABLE_TIMEOUT_MS: u64 = 30_000;

impl Partition {
    /// The committed pointer, if tiering is on.
    pub fn remote_pointer(&self) -> Option<Pointer> {
        self.last_pointer().filter(|pointer| pointer.is_enabled)
    }

    /// The committed pointer, even if it records that tiering was disabled.
    pub fn last_pointer(&self) -> Option<Pointer> {
        Pointer::decode(&self.remote_state()?.pointer)
    }

    pub(crate) fn remote_state(&self) -> Option<RemoteState> {
        self.leadership.remote().get()
    }

    /// The topic's tiering settings.
    pub fn remote_rules(&self) -> RemoteRules {
        *self.remote_rules.lock()
    }

    pub(crate) fn set_remote_rules(&self, rules: RemoteRules, now_ms: u64) {
        let before = self.remote_rules();
        if !before.is_enabled && before.deletes_on_disable {
            *self.peer_disks.reenabled.lock() = self.remote_pointer().map(|it| (it.manifest, now_ms));
        }
        if std::mem::replace(&mut *self.remote_rules.lock(), rules) != rules {
            self.peer_disks.clear();
        }
    }

    /// Whether the leader may be deleting the remote log although the settings no longer ask for that.
    pub(crate) fn may_lose_remote_log(&self, now_ms: u64) -> bool {
        let reenabled = *self.peer_disks.reenabled.lock();
        reenabled.is_some_and(|(manifest, at_ms)| {
            now_ms < at_ms + DISABLE_TIMEOUT_MS && self.remote_pointer().is_some_and(|it| it.manifest == manifest)
        })
    }

    /// Whether there is a remote log that cannot stand in for local records: it is to be deleted, or the partition is a table.
    pub(crate) fn needs_local_log(&self) -> bool {
        let rules = self.remote_rules();
        (rules.is_table || (!rules.is_enabled && rules.deletes_on_disable)) && self.remote_pointer().is_some()
    }

    /// Whether this replica must backfill from a snapshot that starts at `offset`, even if it has its last entry.
    pub(crate) fn needs_backfill_from(&self, offset: i64) -> bool {
        let start = self.committed_start().filter(|_| self.needs_local_log());
        start.is_some_and(|(log_start, _)| offset.max(log_start) < self.start_offset())
    }

    /// The log start offset that clients see: the first that can be read from either tier.
    pub fn log_start_offset(&self) -> i64 {
        self.tier_boundaries().0
    }

    /// Offsets from [`Partition::log_start_offset`] up to this one are read from the remote store.
    pub fn first_local_read(&self) -> i64 {
        self.tier_boundaries().1
    }

    /// Returns the log start offset, the first locally read offset, and the remote pointer if the two differ.
    pub(crate) fn tier_boundaries(&self) -> (i64, i64, Option<Pointer>) {
        let local = self.start_offset();
        let Some((committed, pointer)) = self.committed_start().filter(|(_, it)| it.is_enabled) else {
            return (local, local, None);
        };
        // A gap is possible: before tiering was enabled, this replica may have expired records that the leader has yet
        // to upload.
        let has_gap = local > pointer.end() && !Defect::RemoteGapIgnored.is_planted();
        if has_gap || committed >= local {
            return (local, local, None);
        }
        // Read locally compacted offsets from the store too: it may still have a value whose tombstone this replica has
        // removed.
        let cleaned_end = match self.settings().log.compact && !Defect::RemoteCleanedReadLocally.is_planted() {
            true => self.reader.first_uncleaned().min(pointer.end()),
            false => local,
        };
        (committed, local.max(cleaned_end), Some(pointer))
    }

    /// The log start offset that the group has committed, if it has a pointer.
    pub(crate) fn committed_start(&self) -> Option<(i64, Pointer)> {
        let state = self.remote_state()?;
        let pointer = Pointer::decode(&state.pointer)?;
        Some((state.log_start.max(pointer.log_start), pointer))
    }

    /// The local retention limits, if tiering is on. Only the leader then applies `retention.*`.
    pub(crate) fn local_retention(&self, rules: &RemoteRules) -> Option<LocalRetention> {
        let mut uploaded_end = self.remote_pointer().map(|it| it.end());
        if Defect::RemoteRetentionByConfig.is_planted() {
            uploaded_end = rules.is_enabled.then(|| uploaded_end.unwrap_or(i64::MAX));
        }
        // With `compact,delete`, ignore a local limit that equals the total one. A replica that expired segments before
        // the leader did would have to read its whole compacted range from the store.
        let log = &self.settings().log;
        let own = |local, total| {
            if log.compact && log.delete && local == total {
                -1
            } else {
                local
            }
        };
        // With tiering disabled, the rules have no limits: the remote log is about to be deleted.
        Some(LocalRetention {
            ms: own(rules.local_retention_ms, log.retention_ms),
            bytes: own(rules.local_retention_bytes, log.retention_bytes),
            uploaded_end: uploaded_end?,
        })
    }

    /// The local cleaner works only below this offset. Call it after reading the last stable offset.
    pub(crate) fn cleanable_end(&self) -> i64 {
        match self.remote_pointer() {
            Some(pointer) if !Defect::RemoteCleanerAboveEnd.is_planted() => pointer.end(),
            _ => i64::MAX,
        }
    }

    /// Applies the remote state that the leader sent outside of Raft, unless the replica is locked.
    pub(crate) fn learn_remote_state(&self, state: RemoteState) {
        if let Some(mut replica) = self.try_lock_replica().filter(|_| !self.is_closed()) {
            _ = replica.learn_remote_state(state);
        }
    }
}
