//! The replicated state of a tiered partition: a pointer to the list of its remote segments, and its log start offset.
//!
//! The pointer is an entry without an offset. It is opaque here, except that the greater of two, compared as bytes, is the newer.
//!
//! Invariant: the state is committed, monotonic, and published before the high watermark passes its entry. Every
//! checkpoint and snapshot offer stores it after the membership. A checkpoint precedes every journal record that drops
//! entries, so the state outlives its entries.

use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};
use storage::planted::Bug;

use super::membership::{decode_membership_prefix, encode_membership};
use super::{Core, Replica, State};
use crate::error::{AppendError, ReplicaError};

/// The first byte of a pointer's entry.
const POINTER_TAG: u8 = b'R';
/// The valid lengths of a pointer. Its entry must be longer than a batch descriptor, so that the two are never
/// confused.
const POINTER_LEN: std::ops::RangeInclusive<usize> = 32..=1_024;

/// The committed state of a partition's remote log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteState {
    /// The newest pointer.
    pub pointer: Bytes,
    /// The highest log start offset that was [proposed](Replica::propose_start).
    pub log_start: i64,
}

impl RemoteState {
    /// Format: the log start offset as a big-endian i64, then the pointer.
    pub fn encode(&self) -> Vec<u8> {
        [&self.log_start.to_be_bytes(), &self.pointer[..]].concat()
    }

    /// Returns `None` if `bytes` is not an encoded state.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (log_start, pointer) = bytes.split_first_chunk()?;
        POINTER_LEN.contains(&pointer.len()).then(|| RemoteState {
            pointer: Bytes::copy_from_slice(pointer),
            log_start: i64::from_be_bytes(*log_start),
        })
    }

    /// Extracts the state from a checkpoint's `membership` or an offer's `members`.
    pub fn of_membership(membership: &[u8]) -> Option<Self> {
        Self::decode(decode_membership_prefix(membership)?.1)
    }

    /// Re-encodes `membership` with this state appended.
    pub fn with_membership(&self, membership: &[u8]) -> Vec<u8> {
        let (members, _) = decode_membership_prefix(membership).expect("the members were encoded here");
        let mut bytes = encode_membership(&members);
        if members.voters_outgoing.is_empty() {
            bytes.extend_from_slice(&0u16.to_be_bytes());
        }
        bytes.extend(self.encode());
        bytes
    }
}

/// The remote state, readable without the replica's lock, even after the replica fails.
#[derive(Debug, Default)]
pub struct SharedRemoteState {
    is_set: AtomicBool,
    state: RwLock<Option<RemoteState>>,
}

impl SharedRemoteState {
    /// `None` if the partition was never tiered, which costs one atomic load.
    #[inline]
    pub fn get(&self) -> Option<RemoteState> {
        match self.is_set.load(Ordering::Acquire) {
            true => self.state.read().expect("the lock is not poisoned").clone(),
            false => None,
        }
    }

    pub(super) fn set(&self, state: Option<RemoteState>) {
        let is_set = state.is_some();
        *self.state.write().expect("the lock is not poisoned") = state;
        self.is_set.store(is_set, Ordering::Release);
    }
}

impl Replica {
    /// Proposes a pointer as the leader of `epoch`. It is committed when
    /// [`Leadership::remote`](crate::Leadership::remote) returns it.
    pub fn propose_pointer(&mut self, epoch: i32, pointer: &[u8]) -> Result<(), AppendError> {
        assert!(POINTER_LEN.contains(&pointer.len()), "a pointer has an invalid length");
        if let State::Up(core) = &mut self.state {
            if core.node.raft.term != epoch as u64 && !Bug::RemotePointerInLaterEpoch.is_planted() {
                return Err(AppendError::NotLeader);
            }
            core.check_can_propose()?;
        }
        let proposed = self.drive_after(|core| core.node.propose(Vec::new(), [&[POINTER_TAG], pointer].concat()))?;
        proposed.map_err(|_| AppendError::NotLeader)
    }

    /// Adopts another replica's committed state. Used if this replica cannot accept entries.
    pub fn learn_remote_state(&mut self, state: RemoteState) -> Result<(), ReplicaError> {
        self.with_core(|core| {
            core.log_start.raise(state.log_start);
            core.merge_remote_state(Some(state.pointer));
            Ok(())
        })
    }
}

impl Core {
    /// Publishes the log start offset, and this pointer if it is newer.
    pub(super) fn merge_remote_state(&mut self, pointer: Option<Bytes>) {
        let current = self.leadership.remote().get();
        let newest = pointer.max(current.as_ref().map(|it| it.pointer.clone()));
        let log_start = self.log_start.committed();
        let state = newest.map(|pointer| RemoteState { pointer, log_start });
        if state != current {
            self.leadership.remote().set(state);
            self.last_mark = None;
        }
    }

    /// Encodes the membership and remote state for a checkpoint or snapshot offer.
    pub(super) fn encode_replicated_state(&self) -> Vec<u8> {
        let members = encode_membership(&self.node.store().conf_state);
        match self.leadership.remote().get() {
            Some(state) => state.with_membership(&members),
            None => members,
        }
    }
}

/// Returns the remote log pointer that `entry` carries, if any.
pub(super) fn decode_remote_pointer(entry: &Entry) -> Option<Bytes> {
    let (kind, pointer) = entry.data.split_first()?;
    let is_pointer = entry.entry_type == EntryType::EntryNormal && *kind == POINTER_TAG;
    (is_pointer && POINTER_LEN.contains(&pointer.len())).then(|| entry.data.slice(1..))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::{has_other_voters, is_member, sole_voter};

    #[test]
    fn membership_stays_readable_with_remote_state_appended() {
        let state = |log_start| RemoteState {
            pointer: Bytes::from_static(&[7; 40]),
            log_start,
        };
        assert_eq!(RemoteState::of_membership(&sole_voter(3)), None);
        let both = state(9).with_membership(&state(5).with_membership(&sole_voter(3)));
        assert_eq!(RemoteState::of_membership(&both), Some(state(9)));
        assert!(is_member(&both, 3) && !has_other_voters(&both));
    }
}
