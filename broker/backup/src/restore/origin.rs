//! Where a restore takes its records from: backups, or the remote store of tiered storage.

use bytes::Bytes;
use node::{Seed, SeedError};

use super::log::{self, WriteResult};
use super::offsets::{self, LogEnds};
use super::range::RestoreRange;
use crate::{Error, Progress, Store};

/// The source of the logs in a plan.
pub(super) trait RestoreSource {
    type Error: From<Error> + From<SeedError>;

    /// Writes the log of a partition. Returns `None` if `should_stop` interrupts it.
    async fn write_log(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        progress: Progress<'_>,
        should_stop: impl Fn() -> bool,
    ) -> Result<Option<WriteResult>, Self::Error>;

    /// The end offset of a partition that another broker restores. Reads its files only if `is_exact`.
    async fn end_offset(&self, range: &RestoreRange, is_exact: bool) -> Result<i64, Self::Error>;

    /// Writes a partition of `__consumer_offsets`, beginning with `records`. Returns the number of groups with offsets.
    async fn write_offsets(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        ends: &LogEnds,
        records: Vec<(Bytes, Bytes)>,
    ) -> Result<usize, Self::Error>;
}

impl RestoreSource for Store {
    type Error = Error;

    async fn write_log(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        progress: Progress<'_>,
        should_stop: impl Fn() -> bool,
    ) -> Result<Option<WriteResult>, Error> {
        log::write(self, seed, range, progress, should_stop).await
    }

    async fn end_offset(&self, range: &RestoreRange, is_exact: bool) -> Result<i64, Error> {
        match is_exact {
            true => range.end_of_batches(self).await,
            false => Ok(range.end),
        }
    }

    async fn write_offsets(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        ends: &LogEnds,
        records: Vec<(Bytes, Bytes)>,
    ) -> Result<usize, Error> {
        offsets::write(self, seed, range, ends, records).await
    }
}
