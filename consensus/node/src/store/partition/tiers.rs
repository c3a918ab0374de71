//! Which offsets of a partition are in the local log, and which in the remote store.
//!
//! Invariant: the committed pointer, never the topic's configuration, says what the store has. Readers load the local start offset
//! before the pointer. Segments are removed only after their pointer is published, so the two never show a gap that is not there.

use std::num::NonZeroU32;

use consensus::RemoteState;
use storage::log::LocalRetention;
use storage::planted::Bug;
use tiered_storage::Pointer;
use weir_settings::RemoteRules;

use super::Partition;

/// The byte after an encoded pointer that makes it a [hold](Partition::remote_hold). Such a pointer compares greater
/// than the plain one and less than that of any later round.
pub(crate) const HOLD_SUFFIX: u8 = b'H';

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

    pub(crate) fn set_remote_rules(&self, rules: RemoteRules) {
        if std::mem::replace(&mut *self.remote_rules.lock(), rules) != rules {
            self.peer_disks.clear();
        }
    }

    /// Identifies the committed hold, if there is one. A leader commits a hold before it disables tiering. Until the
    /// next pointer, replicas then remove no uploaded segment, whatever their settings say.
    pub(crate) fn remote_hold(&self) -> Option<NonZeroU32> {
        let state = self.remote_state()?;
        let pointer = Pointer::decode(state.pointer.strip_suffix(&[HOLD_SUFFIX])?)?;
        NonZeroU32::new(pointer.manifest.nonce as u32 | 1)
    }

    /// Whether a [hold](Self::remote_hold) applies, so that uploaded segments must stay on every replica's disk.
    pub(crate) fn holds_segments(&self) -> bool {
        self.remote_hold().is_some() && !Bug::RemoteHoldIgnored.is_planted()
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
        let has_gap = local > pointer.end() && !Bug::RemoteGapIgnored.is_planted();
        if has_gap || committed >= local {
            return (local, local, None);
        }
        // Read locally compacted offsets from the store too: it may still have a value whose tombstone this replica has
        // removed.
        let cleaned_end = match self.settings().log.compact && !Bug::RemoteCleanedReadLocally.is_planted() {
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
        let is_held = self.holds_segments();
        let mut uploaded_end = self.remote_pointer().map(|it| if is_held { 0 } else { it.end() });
        if Bug::RemoteRetentionByConfig.is_planted() {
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
            Some(pointer) if !Bug::RemoteCleanerAboveEnd.is_planted() => pointer.end(),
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
