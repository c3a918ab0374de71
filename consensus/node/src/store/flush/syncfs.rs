//! Syncs of a whole filesystem, which make every earlier write durable.
//!
//! Invariant: after one that failed none begins. The kernel tells of an error once: a later one could answer well though what
//! the first one failed at is lost. Those that are under way at the same time are told as well.

use super::pass::FlushCounters;
use crate::base::log;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;

const LOG_TARGET: &str = "broker::node::flush::whole_sync";

/// Where the filesystem is synced as a whole.
#[derive(Debug, Default)]
pub(crate) struct FilesystemSync {
    /// Held shared by those that are under way.
    pending_io: RwLock<()>,
    /// The disk cannot, and never will.
    is_unsupported: AtomicBool,
    /// Of [`FlushCounters::filesystem_failures`] those after which all new names that wait for a flush were put in doubt.
    doubted: AtomicU64,
}

impl FilesystemSync {
    /// Syncs the filesystem; whether it did. Where it cannot be, or has failed once, each file tells for itself.
    pub(crate) fn run(&self, counters: &FlushCounters, sync: impl FnOnce() -> io::Result<()>) -> bool {
        let _under_way = self.pending_io.read();
        if self.is_unsupported.load(Ordering::Relaxed) || counters.filesystem_failures.load(Ordering::Acquire) > 0 {
            return false;
        }
        match sync() {
            Ok(()) => {
                counters.filesystem_syncs.fetch_add(1, Ordering::Relaxed);
                true
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                log::info!(reason = %error, "syncfs is unavailable; syncing files individually");
                self.is_unsupported.store(true, Ordering::Relaxed);
                false
            }
            Err(error) => {
                counters.filesystem_syncs.fetch_add(1, Ordering::Relaxed);
                counters.failures.fetch_add(1, Ordering::Relaxed);
                counters.filesystem_failures.fetch_add(1, Ordering::Release);
                log::error!(%error, "syncfs failed; syncing files individually");
                false
            }
        }
    }

    /// How many have failed, of those that have begun.
    pub(crate) fn failures(&self, counters: &FlushCounters) -> u64 {
        let _none_is_under_way = self.pending_io.write();
        counters.filesystem_failures.load(Ordering::Acquire)
    }

    /// After so many failures the names that no flush had taken were put in doubt.
    pub(crate) fn note_doubted(&self, failures: u64) {
        self.doubted.fetch_max(failures, Ordering::AcqRel);
    }

    /// What a flush that is taken now has nothing to do with: names that are older than these failures are not in it.
    pub(crate) fn doubted(&self) -> u64 {
        self.doubted.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    fn failed() -> io::Result<()> {
        Err(io::Error::other("EIO"))
    }

    #[test]
    fn a_failure_is_waited_for_and_none_begins_after_it() {
        let (whole, counters) = (FilesystemSync::default(), FlushCounters::default());
        let (begun, has_begun) = channel();
        let (end, may_end) = channel();
        std::thread::scope(|scope| {
            let first = scope.spawn(|| {
                whole.run(&counters, move || {
                    begun.send(()).unwrap();
                    may_end.recv().unwrap();
                    failed()
                })
            });
            has_begun.recv().unwrap();
            let failures = scope.spawn(|| whole.failures(&counters));
            std::thread::sleep(Duration::from_millis(50));
            assert!(!failures.is_finished());
            end.send(()).unwrap();
            assert!(!first.join().unwrap());
            assert_eq!(failures.join().unwrap(), 1);
        });
        assert!(!whole.run(&counters, || unreachable!("it would prove nothing")));
        assert_eq!(counters.filesystem_syncs.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn what_the_disk_cannot_do_is_no_failure() {
        let (whole, counters) = (FilesystemSync::default(), FlushCounters::default());
        assert!(!whole.run(&counters, || Err(io::ErrorKind::Unsupported.into())));
        assert!(!whole.run(&counters, || unreachable!("it was said once")));
        assert_eq!(whole.failures(&counters), 0);
    }
}
