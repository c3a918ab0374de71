//! The `Storage` trait of raft-rs.

use raft::eraftpb::{Entry, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::RaftLog;
use crate::descriptor::Descriptor;

/// Maximum batch bytes per message. A single larger batch is still sent.
pub(crate) const MAX_APPEND_BYTES: u64 = 1 << 20;

/// Keeps the entries that fit in one message, and at least one. Raft's own limit counts only descriptor bytes.
fn truncate_to_message_limit(entries: &mut Vec<Entry>) {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        bytes += Descriptor::decode(&entry.data).map_or(0, |descriptor| u64::from(descriptor.size));
        bytes <= MAX_APPEND_BYTES
    });
    let fit = fit.count().max(1);
    entries.truncate(fit);
}

impl Storage for RaftLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first_index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        assert!(
            high <= self.last_index + 1,
            "Raft requested entries below {high}, but the last index is {}",
            self.last_index
        );
        // Only reads for a follower can be asynchronous.
        let for_follower = context.can_async();
        if for_follower && low == 1 && self.first_sendable_index() > 1 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let mut entries = if self.cached_entry(low).is_some() {
            let front = self.cached.front().map_or(low, |slot| slot.entry.index);
            let range = (low - front) as usize..(high - front) as usize;
            self.cached.range(range).map(|slot| slot.entry.clone()).collect()
        } else if let Some(entries) = self.fetched_entries(low, high) {
            entries
        } else if context.can_async() {
            // Raft repeats the request on every append and response. A skipped follower is retried at its next
            // heartbeat.
            let mut pending = self.pending_reads.borrow_mut();
            if pending.iter().all(|(from, ..)| *from != low) {
                pending.push_back((low, high, context));
            }
            return Err(raft::Error::Store(StorageError::LogTemporarilyUnavailable));
        } else {
            let slots = self
                .read_entries(low, high)
                .map_err(|error| raft::Error::Store(StorageError::Other(error.into())))?;
            slots.into_iter().map(|slot| slot.entry).collect()
        };
        raft::util::limit_size(&mut entries, max_size.into());
        if for_follower {
            truncate_to_message_limit(&mut entries);
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index + 1 < self.first_index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        self.term_at(index).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first_index)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last_index)
    }

    /// A follower that is behind the log's start gets segment files, outside of Raft's messages.
    fn snapshot(&self, _: u64, to: u64) -> raft::Result<Snapshot> {
        self.lagging.borrow_mut().insert(to);
        Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}
