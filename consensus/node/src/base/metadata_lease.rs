//! Whether this node's metadata is known to be current.
//!
//! Once a second the node asks the controller for its commit index (Raft's ReadIndex). Once that index is applied, the node has every
//! change that was acknowledged before it asked.
//!
//! Invariant: retention and compaction remove data only if a request that was sent after their decision confirms their settings.
//! That needs no clock. Expiry by `kv.ttl.ms` cannot wait for a round trip and uses the lease, which must therefore be shorter than
//! the time for which a change waits for an unreachable broker.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::planted::Bug;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// How long a confirmation is valid, from the moment it was requested.
pub const METADATA_LEASE_MS: u64 = 4_000;
const RENEWAL_INTERVAL_MS: u64 = 1_000;

/// All times are on the node's monotonic clock.
#[derive(Debug)]
pub(crate) struct MetadataLease {
    /// A node outside a cluster is its own controller.
    is_standalone: bool,
    /// Every change acknowledged before this time is applied; 0 until the first confirmation.
    confirmed_ms: AtomicU64,
    /// A deletion is waiting, so the next request is sent at once.
    is_urgent: AtomicBool,
    renewal: Mutex<Renewal>,
}

#[derive(Debug)]
enum Renewal {
    Idle {
        due_ms: u64,
    },
    Requested {
        sent_ms: u64,
        /// `None` if this node is the only voter.
        response: Option<oneshot::Receiver<()>>,
    },
    Applying {
        sent_ms: u64,
        end: i64,
    },
}

/// The metadata log, as the lease uses it.
pub(crate) trait MetadataSource {
    /// Sends a ReadIndex request: see [`Partition::readable`](crate::Partition::readable).
    fn read_index(&self) -> Option<oneshot::Receiver<()>>;
    /// The committed end offset, as known to the local replica.
    fn committed_end(&self) -> i64;
    /// The end offset of the metadata that this node has applied.
    fn applied_end(&self) -> i64;
}

impl MetadataLease {
    pub(crate) fn new(is_standalone: bool) -> Self {
        MetadataLease {
            is_standalone,
            confirmed_ms: AtomicU64::new(0),
            is_urgent: AtomicBool::new(false),
            renewal: Mutex::new(Renewal::Idle { due_ms: 0 }),
        }
    }

    pub(crate) fn is_valid(&self, now_ms: u64) -> bool {
        let confirmed_ms = self.confirmed_ms.load(Ordering::Acquire);
        self.is_standalone || (confirmed_ms > 0 && now_ms < confirmed_ms + METADATA_LEASE_MS)
    }

    /// Whether a request that was sent after this time has confirmed the metadata.
    pub(crate) fn is_confirmed_after(&self, decided_ms: u64) -> bool {
        self.is_standalone || self.confirmed_ms.load(Ordering::Acquire) > decided_ms
    }

    /// Like [`Self::is_confirmed_after`], but requests a confirmation if there is none.
    pub(crate) fn poll_confirmed_after(&self, decided_ms: u64) -> bool {
        let is_confirmed = self.is_confirmed_after(decided_ms) || Bug::DeletesOnUnconfirmedSettings.is_planted();
        if !is_confirmed {
            self.is_urgent.store(true, Ordering::Relaxed);
        }
        is_confirmed
    }

    /// Advances the renewal without waiting. `now_ms` must have been read before the call.
    pub(crate) fn renew(&self, now_ms: u64, source: &impl MetadataSource) {
        if self.is_standalone {
            return;
        }
        let mut renewal = self.renewal.lock();
        if let Renewal::Idle { due_ms } = *renewal
            && (self.is_urgent.swap(false, Ordering::Relaxed) || now_ms >= due_ms)
        {
            *renewal = Renewal::Requested {
                sent_ms: now_ms,
                response: source.read_index(),
            };
        }
        if let Renewal::Requested { sent_ms, response } = &mut *renewal {
            let sent_ms = *sent_ms;
            match response.as_mut().map_or(Ok(()), oneshot::Receiver::try_recv) {
                Ok(()) => {
                    let end = source.committed_end();
                    *renewal = Renewal::Applying { sent_ms, end };
                }
                Err(TryRecvError::Empty) if now_ms < sent_ms + METADATA_LEASE_MS => {}
                Err(_) => *renewal = Renewal::idle_after(sent_ms),
            }
        }
        if let Renewal::Applying { sent_ms, end } = *renewal
            && source.applied_end() >= end
        {
            self.confirmed_ms.fetch_max(sent_ms, Ordering::Release);
            *renewal = Renewal::idle_after(sent_ms);
        }
    }
}

impl Renewal {
    fn idle_after(sent_ms: u64) -> Self {
        Renewal::Idle {
            due_ms: sent_ms + RENEWAL_INTERVAL_MS,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    #[derive(Default)]
    struct Source {
        requests: RefCell<Vec<oneshot::Sender<()>>>,
        committed: Cell<i64>,
        applied: Cell<i64>,
    }

    impl Source {
        fn respond(&self) {
            self.requests.borrow_mut().pop().unwrap().send(()).unwrap();
        }
    }

    impl MetadataSource for Source {
        fn read_index(&self) -> Option<oneshot::Receiver<()>> {
            let (sender, receiver) = oneshot::channel();
            self.requests.borrow_mut().push(sender);
            Some(receiver)
        }

        fn committed_end(&self) -> i64 {
            self.committed.get()
        }

        fn applied_end(&self) -> i64 {
            self.applied.get()
        }
    }

    #[test]
    fn lease_starts_at_request_and_requires_applied_commit_index() {
        let (lease, source) = (MetadataLease::new(false), Source::default());
        lease.renew(100, &source);
        source.committed.set(7);
        source.respond();
        lease.renew(600, &source);
        assert!(!lease.is_valid(600));
        source.applied.set(7);
        lease.renew(700, &source);
        assert!(lease.is_valid(99 + METADATA_LEASE_MS));
        assert!(!lease.is_valid(100 + METADATA_LEASE_MS));
    }

    #[test]
    fn only_a_read_index_sent_after_a_decision_confirms_it() {
        let (lease, source) = (MetadataLease::new(false), Source::default());
        lease.renew(100, &source);
        source.respond();
        lease.renew(200, &source);
        assert!(lease.is_valid(200) && !lease.poll_confirmed_after(100));
        lease.renew(220, &source);
        source.respond();
        lease.renew(240, &source);
        assert!(lease.poll_confirmed_after(100) && !lease.poll_confirmed_after(220));
    }

    #[test]
    fn a_request_without_a_response_is_retried() {
        let (lease, source) = (MetadataLease::new(false), Source::default());
        for now_ms in (100..=200 + METADATA_LEASE_MS).step_by(100) {
            lease.renew(now_ms, &source);
            assert!(!lease.is_valid(now_ms));
        }
        assert_eq!(source.requests.borrow().len(), 2);
    }
}
