//! Exponential backoff for reopening partitions that failed or could not be opened.

use std::collections::BTreeMap;

use consensus::ReplicaError;
use storage::journal::GroupId;

use crate::store::fault::PartitionFault;

/// What fails a second time waits this long, then twice as long, and so on.
const WAIT_MS: u64 = 1_000;
/// It doubles this often: to some 17 minutes.
const MAX_DOUBLINGS: u32 = 10;
/// Where only the disk refused: to 8 seconds.
const MAX_DOUBLINGS_FOR_DISK: u32 = 3;

/// The attempts to reopen partitions since the node started.
#[derive(Default)]
pub(crate) struct OpenBackoff {
    /// Replicas that were opened anew: how often, and when the next time may be.
    rebuilt: BTreeMap<GroupId, (u32, u64)>,
    /// Partitions that could not be opened.
    unopened: BTreeMap<GroupId, Unopened>,
}

/// A partition that could not be opened.
struct Unopened {
    trouble: PartitionFault,
    tries: u32,
    next_ms: u64,
}

impl OpenBackoff {
    /// Whether a replica that failed may be opened anew at `now_ms`: each time it has to wait twice as long.
    pub(crate) fn may_rebuild(&mut self, id: GroupId, failure: &ReplicaError, now_ms: u64) -> bool {
        let most = match failure {
            ReplicaError::Unavailable(_) => MAX_DOUBLINGS_FOR_DISK,
            _ => MAX_DOUBLINGS,
        };
        let (count, next_ms) = self.rebuilt.entry(id).or_default();
        let may = *next_ms <= now_ms;
        if may {
            *next_ms = now_ms + (WAIT_MS << most.min(*count));
            *count = (*count + 1).min(most);
        }
        may
    }

    /// A replica is opened anew, though it has not failed.
    pub(crate) fn note_rebuilt(&mut self, id: GroupId) {
        self.rebuilt.entry(id).or_default();
    }

    /// Whether a replica was opened anew.
    pub(crate) fn was_rebuilt(&self, id: GroupId) -> bool {
        self.rebuilt.contains_key(&id)
    }

    /// A partition could not be opened. Whether the reason is new.
    pub(crate) fn note_unopened(&mut self, id: GroupId, trouble: PartitionFault, now_ms: u64) -> bool {
        let tries = self.unopened.get(&id).map_or(0, |known| known.tries);
        let noted = Unopened {
            trouble: trouble.clone(),
            tries: (tries + 1).min(MAX_DOUBLINGS_FOR_DISK),
            next_ms: now_ms + (WAIT_MS << tries),
        };
        let known = self.unopened.insert(id, noted);
        known.is_none_or(|known| known.trouble != trouble)
    }

    /// A partition is open. Whether it could not be opened before.
    pub(crate) fn note_opened(&mut self, id: GroupId) -> bool {
        self.unopened.remove(&id).is_some()
    }

    /// Whether a partition that could not be opened is to be tried again at `now_ms`, or was never tried.
    pub(crate) fn may_open(&self, id: GroupId, now_ms: u64) -> bool {
        self.unopened.get(&id).is_none_or(|known| known.next_ms <= now_ms)
    }

    /// Why a partition could not be opened.
    pub(crate) fn why_unopened(&self, id: GroupId) -> Option<PartitionFault> {
        self.unopened.get(&id).map(|known| known.trouble.clone())
    }

    /// Whether some partition waits to be opened.
    pub(crate) fn has_unopened(&self) -> bool {
        !self.unopened.is_empty()
    }

    /// Only these partitions are left.
    pub(crate) fn keep(&mut self, is_there: impl Fn(GroupId) -> bool) {
        self.unopened.retain(|&id, _| is_there(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: GroupId = GroupId {
        topic_id: uuid::Uuid::nil(),
        partition: 0,
    };

    #[test]
    fn what_breaks_again_waits_before_it_is_opened_anew() {
        let (mut tries, failure) = (OpenBackoff::default(), ReplicaError::Panicked("broken".to_owned()));
        for (now_ms, may) in [(0, true), (999, false), (1_000, true), (2_999, false), (3_000, true)] {
            assert_eq!(tries.may_rebuild(ID, &failure, now_ms), may, "{now_ms}");
        }
    }

    #[test]
    fn what_the_disk_has_refused_for_hours_waits_only_seconds() {
        let (mut tries, failure) = (OpenBackoff::default(), ReplicaError::Unavailable("full".to_owned()));
        assert!((0..1_000).all(|turn| tries.may_rebuild(ID, &failure, turn * 8_000)));
    }
}
