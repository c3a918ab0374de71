//! Where a restore takes its records from: backups, or the remote store of tiered storage.

use bytes::Bytes;
use node::{Seed, SeedError};

use super::log::{self, Written};
use super::offsets::{self, Ends};
use super::range::RestoreRange;
use crate::{Error, Progress, Store};

/// The source of the logs in a plan.
pub(super) trait Origin {
    type Error: From<Error> + From<SeedError>;

    /// Writes the log of a partition; `None` if it `is_to_stop` before the end.
    async fn write_log(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        progress: Progress<'_>,
        is_to_stop: impl Fn() -> bool,
    ) -> Result<Option<Written>, Self::Error>;

    /// The end of a partition that another broker restores. Unless it `is_exact`, nothing is read.
    async fn end_of(&self, range: &RestoreRange, is_exact: bool) -> Result<i64, Self::Error>;

    /// Writes a partition of `__consumer_offsets`, beginning with `records`. Returns how many groups it has offsets of.
    async fn write_offsets(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        ends: &Ends,
        records: Vec<(Bytes, Bytes)>,
    ) -> Result<usize, Self::Error>;
}

impl Origin for Store {
    type Error = Error;

    async fn write_log(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        progress: Progress<'_>,
        is_to_stop: impl Fn() -> bool,
    ) -> Result<Option<Written>, Error> {
        log::write(self, seed, range, progress, is_to_stop).await
    }

    async fn end_of(&self, range: &RestoreRange, is_exact: bool) -> Result<i64, Error> {
        match is_exact {
            true => range.end_of_batches(self).await,
            false => Ok(range.end),
        }
    }

    async fn write_offsets(
        &self,
        seed: &Seed,
        range: &RestoreRange,
        ends: &Ends,
        records: Vec<(Bytes, Bytes)>,
    ) -> Result<usize, Error> {
        offsets::write(self, seed, range, ends, records).await
    }
}
