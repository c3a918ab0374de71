//! The snapshot for a member that is behind the leader's log start, or has none of a large log: files, up to the point where
//! entries take over.

use std::sync::Arc;

use raft::StateRole;
use storage::disk::DiskFile;
use storage::journal::EpochStart;
use storage::log::{LogPosition, LogReader, Outline};
use storage::planted::Defect;

use super::{Core, Replica, State};
use crate::error::ReplicaError;

const LOG_TARGET: &str = "consensus::replica::offer";

/// The committed log below a place.
#[derive(Debug, Clone)]
pub struct Offer {
    /// Index and term of the entry that a member needs to go on without files.
    pub needed: (u64, u64),
    /// Where it ends: for who takes it a segment begins there.
    pub end: i64,
    /// The index of the last entry below, and its term.
    pub index: u64,
    /// See `index`.
    pub term: u64,
    /// The members, as the journal has them, with all changes up to `members_index`, and the [remote state](crate::RemoteState).
    pub members: Vec<u8>,
    /// See `members`.
    pub members_index: u64,
    /// All segments below, the last one as far as it lies below. Those bytes stay as they are.
    pub segments: Vec<(Outline, Arc<dyn DiskFile>)>,
    /// The log that they are of.
    pub reader: Arc<LogReader>,
    /// Where the terms below began.
    pub epochs: Vec<EpochStart>,
    /// The first offset that can be read.
    pub start_offset: i64,
    /// What was remembered of producers at `producers_from`.
    pub producers: Vec<u8>,
    /// See `producers`.
    pub producers_from: i64,
}

impl Replica {
    /// Members that get no entries before they have files, since the last call.
    pub fn take_lagging(&mut self) -> Vec<u64> {
        self.run(|core| Ok(core.raft_log().take_lagging())).unwrap_or_default()
    }

    /// Offers what is committed and synced: all behind it goes as entries. A leader that cannot commit anything has to have something
    /// to offer, for it may need the one that lags for that. `None`: this replica does not lead.
    pub fn offer(&mut self) -> Result<Option<Offer>, ReplicaError> {
        self.run(|core| {
            Ok((core.node.raft.state == StateRole::Leader)
                .then(|| core.offer())
                .flatten())
        })
    }

    /// The same from a follower too, for a member that lacks older records.
    #[doc(hidden)]
    pub fn offer_in_any_role(&mut self) -> Result<Option<Offer>, ReplicaError> {
        self.run(|core| Ok(core.offer()))
    }

    /// Whether the log has this entry: then it has all that one offers who has it, too. One that is out of service cannot
    /// tell, and may have it.
    pub fn has_entry(&self, index: u64, term: u64) -> bool {
        let State::Up(core) = &self.state else { return true };
        let raft_log = core.node.store();
        index < raft_log.first() || raft_log.term_at(index) == Some(term)
    }
}

impl Core {
    fn offer(&self) -> Option<Offer> {
        let raft_log = self.node.store();
        let reader = raft_log.log.reader();
        // What is only cached may be lost by all before the files are in their place.
        let (index, place) = match self.durable {
            (index, place) if index < self.applied => (index, place),
            _ => (self.applied, reader.high_watermark()),
        };
        let (end, term) = (place.offset, raft_log.term_at(index)?);
        let needed = raft_log.first_sent() - 1;
        let needed = (needed, raft_log.term_at(needed).filter(|_| needed <= index)?);
        let (producers, producers_from) = match raft_log.log.producers_below(end) {
            Ok(producers) => producers,
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, group = %self.group, %error, "cannot offer the log to another replica yet");
                return None;
            }
        };
        Some(Offer {
            needed,
            end,
            index,
            term,
            members: self.replicated_state(Defect::RemoteInstallWithoutPointer),
            members_index: self.applied.max(raft_log.members_index),
            segments: segments_below(reader, place),
            reader: reader.clone(),
            epochs: reader.epoch_starts(end),
            // What the group has deleted is gone, though this replica may still have to note that.
            start_offset: reader.start_offset().max(self.log_start.wanted()).min(end),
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
        // A place in a segment that the cleaner has replaced since is its end.
        let is_cut = segment.base_offset() == end.segment_base && stamps.is_none();
        let outline = Outline {
            base_offset: segment.base_offset(),
            end_offset,
            size: if is_cut { end.position } else { segment.size() },
            stamps,
        };
        (outline, segment.file().clone())
    });
    outlined.collect()
}
