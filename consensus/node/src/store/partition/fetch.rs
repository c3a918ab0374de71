//! Batches for consumers, which go from the files to the socket unseen. Among several nodes, where another replica has good ones, all
//! but those that were written a moment ago are verified first. Offsets and epochs, which the CRC does not cover, are always verified.

use std::sync::atomic::{AtomicI64, Ordering};

use storage::log::{Fetched, LogError, LogPosition};

use super::{Isolation, Partition};

/// Which batches were written a moment ago: they were checked as they came, and are read from the page cache.
#[derive(Debug)]
pub(super) struct RecentWrites {
    /// Where the log ended at the last look but one, and at the last one.
    from: AtomicI64,
    next_from: AtomicI64,
}

impl RecentWrites {
    /// Nothing is, of a log that ends there.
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
        match self.is_verified(from) {
            true => self.reader.fetch_verified(from, limit, max_bytes),
            false => self.reader.fetch_checked(from, limit, max_bytes),
        }
    }

    /// The same for a reader that sees up to `limit` by this isolation: one of committed records is told what was aborted.
    pub fn fetch_isolated(
        &self,
        from: i64,
        (limit, isolation): (LogPosition, Isolation),
        max_bytes: u64,
    ) -> Result<Option<Fetched>, LogError> {
        match isolation {
            Isolation::Uncommitted => self.fetch(from, limit, max_bytes),
            Isolation::Committed => self.reader.fetch_stable(from, limit, max_bytes, self.is_verified(from)),
        }
    }

    /// Whether [`Partition::fetch`] may have to wait for the disk: then it is not for a thread that serves others.
    pub fn fetch_may_wait(&self, from: i64) -> bool {
        self.fetch_may_wait_for(from, 0)
    }

    /// The same for a fetch of up to `max_bytes`.
    #[doc(hidden)]
    pub fn fetch_may_wait_for(&self, from: i64, max_bytes: u64) -> bool {
        self.is_verified(from) || self.reader.may_wait_for(from, max_bytes)
    }

    fn is_verified(&self, offset: i64) -> bool {
        self.has_company() && offset < self.replication.fresh.from.load(Ordering::Relaxed)
    }

    /// What was there at the call before this one is not fresh any more.
    pub(crate) fn age(&self) {
        let RecentWrites { from, next_from } = &self.replication.fresh;
        from.store(
            next_from.swap(self.reader.committed(), Ordering::Relaxed),
            Ordering::Relaxed,
        );
    }
}
