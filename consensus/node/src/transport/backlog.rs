//! Limits the memory of replicated batches that were received but not yet written, across all replicas. Excess appends
//! are dropped, and their leaders resend them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use storage::memory::Budget;

/// The bytes of received batches that are still in memory.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Arc<AtomicUsize>);

/// A batch that counts towards the backlog until its last reference is dropped.
struct CountedBatch {
    batch: Bytes,
    backlog: Arc<AtomicUsize>,
}

impl Backlog {
    /// Counts these batches until they are dropped. Returns `false` if the backlog is already full.
    pub(crate) fn admit(&self, batches: &mut [Bytes]) -> bool {
        if !batches.is_empty() && self.0.load(Ordering::Relaxed) >= Budget::PeerInbox.bytes() {
            return false;
        }
        for batch in batches {
            self.0.fetch_add(batch.len(), Ordering::Relaxed);
            *batch = Bytes::from_owner(CountedBatch {
                batch: std::mem::take(batch),
                backlog: self.0.clone(),
            });
        }
        true
    }
}

impl AsRef<[u8]> for CountedBatch {
    fn as_ref(&self) -> &[u8] {
        &self.batch
    }
}

impl Drop for CountedBatch {
    fn drop(&mut self) {
        self.backlog.fetch_sub(self.batch.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_batches_while_backlog_is_full() {
        let (backlog, batch) = (Backlog::default(), Bytes::from(vec![7; 1 << 20]));
        let mut waiting = vec![batch.clone(); Budget::PeerInbox.bytes() >> 20];
        assert!(backlog.admit(&mut waiting) && waiting[0] == batch);
        assert!(!backlog.admit(&mut [batch.clone()]));
        assert!(backlog.admit(&mut []), "heartbeats and votes take no room");
        let kept = waiting[0].slice(..1);
        waiting.truncate(1);
        assert!(backlog.admit(&mut [batch]));
        drop((waiting, kept));
        assert_eq!(backlog.0.load(Ordering::Relaxed), 0);
    }
}
