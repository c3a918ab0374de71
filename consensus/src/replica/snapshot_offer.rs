//! Raft snapshots, which consist of segment files. They serve members that are behind the leader's log start, and empty
//! members if the log is large.

use std::sync::Arc;

use raft::StateRole;
use storage::disk::DiskFile;
use storage::journal::EpochStart;
use storage::log::{LogPosition, LogReader, Outline};
use storage::planted::Bug;

use super::membership::encode_membership;
use super::{Core, Replica, State};
use crate::error::ReplicaError;

/// A snapshot: the committed log below an offset.
#[derive(Debug, Clone)]
pub struct Offer {
    /// Index and term of the entry that a member must have to catch up without this snapshot.
    pub needed: (u64, u64),
    /// The end offset, at which the receiver starts a new segment.
    pub end: i64,
    /// The index of the last included entry.
    pub index: u64,
    /// The term of the last included entry.
    pub term: u64,
    /// The membership as of `members_index` and the [remote state](crate::RemoteState), in the journal's encoding.
    pub members: Vec<u8>,
    pub members_index: u64,
    /// The segments below `end`, the last one possibly in part. These bytes are immutable.
    pub segments: Vec<(Outline, Arc<dyn DiskFile>)>,
    /// The log that owns the segments.
    pub reader: Arc<LogReader>,
    /// The start offsets of the leader epochs below `end`.
    pub epochs: Vec<EpochStart>,
    /// The first offset that can be read.
    pub start_offset: i64,
    /// The producer state snapshot at offset `producers_from`.
    pub producers: Vec<u8>,
    pub producers_from: i64,
}

impl Replica {
    /// Returns the members found to need a snapshot since the last call.
    pub fn take_lagging(&mut self) -> Vec<u64> {
        self.with_core(|core| Ok(core.raft_log().take_snapshot_requests()))
            .unwrap_or_default()
    }

    /// Returns a snapshot of the committed, durable log, or `None` if this replica is not the leader. This must work
    /// even if the leader cannot commit, because its quorum may depend on the lagging member.
    pub fn offer(&mut self) -> Result<Option<Offer>, ReplicaError> {
        self.with_core(|core| {
            Ok((core.node.raft.state == StateRole::Leader)
                .then(|| core.offer())
                .flatten())
        })
    }

    /// Like [`Replica::offer`], but also on a follower. For a member that lacks older records.
    pub fn offer_in_any_role(&mut self) -> Result<Option<Offer>, ReplicaError> {
        self.with_core(|core| Ok(core.offer()))
    }

    /// Whether the log has this entry, and so matches the sender's log up to it. A replica that is out of service
    /// cannot tell, and returns `true`.
    pub fn has_entry(&self, index: u64, term: u64) -> bool {
        let State::Up(core) = &self.state else { return true };
        let raft_log = core.node.store();
        index < raft_log.first_entry_index() || raft_log.term_at(index) == Some(term)
    }
}

impl Core {
    fn offer(&self) -> Option<Offer> {
        let raft_log = self.node.store();
        let reader = raft_log.log.reader();
        // Exclude unsynced batches: every replica could lose them before the snapshot is installed.
        let (index, position) = match self.durable {
            (index, position) if index < self.applied => (index, position),
            _ => (self.applied, reader.high_watermark()),
        };
        let (end, term) = (position.offset, raft_log.term_at(index)?);
        let needed = raft_log.first_sendable_index() - 1;
        let needed = (needed, raft_log.term_at(needed).filter(|_| needed <= index)?);
        let (producers, producers_from) = match raft_log.log.producers_below(end) {
            Ok(producers) => producers,
            Err(error) => {
                tracing::warn!(group = %self.group, %error, "cannot offer the log to another replica yet");
                return None;
            }
        };
        let mut members = self.encode_replicated_state();
        if Bug::RemoteInstallWithoutPointer.is_planted() {
            members = encode_membership(&raft_log.conf_state);
        }
        Some(Offer {
            needed,
            end,
            index,
            term,
            members,
            members_index: self.applied.max(raft_log.members_index),
            segments: segments_below(reader, position),
            reader: reader.clone(),
            epochs: reader.epoch_starts(end),
            // Use the committed start offset, even if the local log has not advanced to it yet.
            start_offset: reader.start_offset().max(self.log_start.committed()).min(end),
            producers,
            producers_from,
        })
    }
}

fn segments_below(reader: &LogReader, end: LogPosition) -> Vec<(Outline, Arc<dyn DiskFile>)> {
    let segments = reader.segments();
    let below = &segments[..segments.partition_point(|segment| segment.base_offset() < end.offset)];
    let ends = below.iter().skip(1).map(|next| next.base_offset()).chain([end.offset]);
    let outlined = below.iter().zip(ends).map(|(segment, end_offset)| {
        let stamps = segment.cleaned().map(|cleaned| cleaned.stamps);
        // If the segment was compacted since, the position refers to its end.
        let is_partial = segment.base_offset() == end.segment_base && stamps.is_none();
        let outline = Outline {
            base_offset: segment.base_offset(),
            end_offset,
            size: if is_partial { end.position } else { segment.size() },
            stamps,
        };
        (outline, segment.file().clone())
    });
    outlined.collect()
}
