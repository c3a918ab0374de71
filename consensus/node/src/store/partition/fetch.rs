//! Fetches for consumers, which send batches from file to socket without parsing them. All but recently written batches are
//! verified first. Offsets and epochs, which the CRC does not cover, are always verified.

use std::sync::atomic::{AtomicI64, Ordering};

use storage::log::{Fetched, LogError, LogPosition};

use super::Partition;
use crate::Isolation;

/// Tracks recently written batches. They were validated on arrival and are read from the tail or the page cache, so
/// fetches skip verification.
#[derive(Debug, Default)]
pub(super) struct RecentWrites {
    /// Batches from this offset on are recent. `next_from` replaces it at the next ageing step.
    from: AtomicI64,
    next_from: AtomicI64,
}

impl RecentWrites {
    /// Starts with no recent batches, for a log that ends at `end`.
    pub(super) fn new(end: i64) -> Self {
        RecentWrites {
            from: end.into(),
            next_from: end.into(),
        }
    }
}

impl Partition {
    /// See [`LogReader::fetch`](storage::log::LogReader::fetch).
    pub fn fetch(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Fetched>, LogError> {
        match self.needs_verification(from) {
            true => self.or_first_batch(max_bytes, |max_bytes| {
                self.reader.fetch_verified(from, limit, max_bytes)
            }),
            false => self.reader.fetch_checked(from, limit, max_bytes),
        }
    }

    /// Like [`Partition::fetch`], with an isolation level. `read_committed` also returns the aborted transactions.
    pub fn fetch_isolated(
        &self,
        from: i64,
        (limit, isolation): (LogPosition, Isolation),
        max_bytes: u64,
    ) -> Result<Option<Fetched>, LogError> {
        match isolation {
            Isolation::Uncommitted => self.fetch(from, limit, max_bytes),
            Isolation::Committed if self.needs_verification(from) => self.or_first_batch(max_bytes, |max_bytes| {
                self.reader.fetch_stable(from, limit, max_bytes, true)
            }),
            Isolation::Committed => self.reader.fetch_stable(from, limit, max_bytes, false),
        }
    }

    /// See [`LogReader::read_ahead`](storage::log::LogReader::read_ahead). Blocks on the disk.
    pub fn read_ahead(&self, from: i64, max_bytes: u64) {
        self.reader.read_ahead(from, max_bytes, self.needs_verification(from));
    }

    /// Runs a verified `fetch`. If it finds corruption and no other replica can take over, the first batch may still be intact.
    fn or_first_batch(
        &self,
        max_bytes: u64,
        fetch: impl Fn(u64) -> Result<Option<Fetched>, LogError>,
    ) -> Result<Option<Fetched>, LogError> {
        match fetch(max_bytes) {
            Err(LogError::Damaged(_)) if !self.may_be_replicated() => fetch(0),
            fetched => fetched,
        }
    }

    /// Whether [`Partition::fetch`] may block on disk I/O, and so must not run on an event loop.
    pub fn fetch_may_wait(&self, from: i64, max_bytes: u64) -> bool {
        self.needs_verification(from) || self.reader.may_wait_for(from, max_bytes)
    }

    fn needs_verification(&self, offset: i64) -> bool {
        offset < self.replication.recent_writes.from.load(Ordering::Relaxed)
    }

    /// Batches committed before the previous call no longer count as recent.
    pub(crate) fn age_recent_writes(&self) {
        let RecentWrites { from, next_from } = &self.replication.recent_writes;
        from.store(
            next_from.swap(self.reader.committed(), Ordering::Relaxed),
            Ordering::Relaxed,
        );
    }
}
