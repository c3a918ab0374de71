//! What a member gets that is behind the beginning of the leader's log: whole files, up to a place where the log goes on in entries.

use std::sync::Arc;

use raft::StateRole;
use storage::journal::EpochStart;
use storage::log::Segment;

use super::membership::encode_membership;
use super::{Core, Replica, State};
use crate::error::ReplicaError;

/// The committed log below a place.
#[derive(Debug, Clone)]
pub struct Offer {
    /// Where it ends: a segment begins there.
    pub end: i64,
    /// The index of the last entry below, and its term.
    pub index: u64,
    /// See `index`.
    pub term: u64,
    /// The members, as the journal has them, with all changes up to `members_index`.
    pub members: Vec<u8>,
    /// See `members`.
    pub members_index: u64,
    /// All segments below, which stay as they are.
    pub segments: Vec<Arc<Segment>>,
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
    /// Members that the leader has no entries for any more, since the last call.
    pub fn take_lagging(&mut self) -> Vec<u64> {
        self.run(|core| Ok(core.raft_log().take_lagging())).unwrap_or_default()
    }

    /// Offers what lies below the last segment that begins in the committed part of the log: all behind it goes as entries. A leader
    /// that cannot commit anything has to have something to offer, for it may need the one that lags for that. `None`: this replica
    /// does not lead.
    pub fn offer(&mut self) -> Result<Option<Offer>, ReplicaError> {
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
        if self.node.raft.state != StateRole::Leader {
            return None;
        }
        let raft_log = self.node.store();
        // What is only cached may be lost by all before the files are in their place.
        let committed = raft_log.log.reader().high_watermark().offset.min(self.synced.1.offset);
        let anchors = raft_log.anchored().filter(|base| *base <= committed);
        let known = anchors.filter_map(|base| Some((base, raft_log.anchor_of(base)?)));
        let (end, (index, term)) = known.filter(|(_, (index, _))| *index <= self.applied).last()?;
        let (producers, producers_from) = match raft_log.log.producers_below(end) {
            Ok(producers) => producers,
            Err(error) => {
                tracing::warn!(group = ?self.group, %error, "the log cannot be offered to another replica yet");
                return None;
            }
        };
        let reader = raft_log.log.reader();
        let segments = reader.segments();
        let below = segments.iter().filter(|segment| segment.base_offset() < end);
        Some(Offer {
            end,
            index,
            term,
            members: encode_membership(&raft_log.conf_state),
            members_index: self.applied.max(raft_log.members_index),
            segments: below.cloned().collect(),
            epochs: reader.epoch_starts(end),
            // What the group has deleted is gone, though this replica may still have to note that.
            start_offset: reader.start_offset().max(self.log_start.wanted()).min(end),
            producers,
            producers_from,
        })
    }
}
