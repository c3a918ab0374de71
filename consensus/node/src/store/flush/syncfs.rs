//! Syncs of a whole filesystem, which make every earlier write durable.
//!
//! Invariant: no `syncfs` starts after one has failed. The kernel reports an error only once, so a later call could
//! succeed although data was lost. Concurrent calls all receive the error.

use super::pass::FlushCounters;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;

/// The `syncfs` state of one filesystem.
#[derive(Debug, Default)]
pub(crate) struct FilesystemSync {
    /// Read-locked by each running `syncfs`.
    running: RwLock<()>,
    /// The disk does not support `syncfs`.
    is_unsupported: AtomicBool,
    /// How many of [`FlushCounters::filesystem_failures`] were handled by failing logs with unsynced directory entries.
    handled_failures: AtomicU64,
}

impl FilesystemSync {
    /// Runs `syncfs`, and returns whether it succeeded. If it is unsupported or has ever failed, files must be synced
    /// individually.
    pub(crate) fn run(&self, counters: &FlushCounters, sync: impl FnOnce() -> io::Result<()>) -> bool {
        let _running = self.running.read();
        if self.is_unsupported.load(Ordering::Relaxed) || counters.filesystem_failures.load(Ordering::Acquire) > 0 {
            return false;
        }
        match sync() {
            Ok(()) => {
                counters.filesystem_syncs.fetch_add(1, Ordering::Relaxed);
                true
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::info!(reason = %error, "syncfs is unavailable; syncing files individually");
                self.is_unsupported.store(true, Ordering::Relaxed);
                false
            }
            Err(error) => {
                counters.filesystem_syncs.fetch_add(1, Ordering::Relaxed);
                counters.failures.fetch_add(1, Ordering::Relaxed);
                counters.filesystem_failures.fetch_add(1, Ordering::Release);
                tracing::error!(%error, "syncfs failed; syncing files individually");
                false
            }
        }
    }

    /// Waits for running calls, then returns the number of failures.
    pub(crate) fn failures(&self, counters: &FlushCounters) -> u64 {
        let _none_running = self.running.write();
        counters.filesystem_failures.load(Ordering::Acquire)
    }

    /// Records that this many failures have been handled.
    pub(crate) fn set_handled_failures(&self, failures: u64) {
        self.handled_failures.fetch_max(failures, Ordering::AcqRel);
    }

    /// The number of handled `syncfs` failures. They cannot affect a flush taken now, which contains no directory
    /// entries from before them.
    pub(crate) fn handled_failures(&self) -> u64 {
        self.handled_failures.load(Ordering::Acquire)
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
    fn failure_count_waits_for_running_syncfs_and_failure_disables_it() {
        let (syncfs, counters) = (FilesystemSync::default(), FlushCounters::default());
        let (begun, has_begun) = channel();
        let (end, may_end) = channel();
        std::thread::scope(|scope| {
            let first = scope.spawn(|| {
                syncfs.run(&counters, move || {
                    begun.send(()).unwrap();
                    may_end.recv().unwrap();
                    failed()
                })
            });
            has_begun.recv().unwrap();
            let failures = scope.spawn(|| syncfs.failures(&counters));
            std::thread::sleep(Duration::from_millis(50));
            assert!(!failures.is_finished());
            end.send(()).unwrap();
            assert!(!first.join().unwrap());
            assert_eq!(failures.join().unwrap(), 1);
        });
        assert!(!syncfs.run(&counters, || unreachable!("it would prove nothing")));
        assert_eq!(counters.filesystem_syncs.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn unsupported_syncfs_is_not_a_failure() {
        let (syncfs, counters) = (FilesystemSync::default(), FlushCounters::default());
        assert!(!syncfs.run(&counters, || Err(io::ErrorKind::Unsupported.into())));
        assert!(!syncfs.run(&counters, || unreachable!("it was said once")));
        assert_eq!(syncfs.failures(&counters), 0);
    }
}
