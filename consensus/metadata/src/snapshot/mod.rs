//! The payload of a metadata snapshot: an [`Image`] and its [`History`]. [`SnapshotPart`](crate::record::SnapshotPart)s carry it
//! in the log.
//!
//! Invariant: the output of [`encode`] always decodes to its input, and [`decode`] never panics.
//!
//! All numbers are big-endian:
//!
//! ```text
//! version     u8 = 1
//! records     each: length u32, then a metadata record; in the order of `Image::snapshot`
//!             u32 = 0
//! deletions   u64: how many topics were ever deleted
//!             the ids of the last min(deletions, 100,000), oldest first, 16 bytes each
//! names       u32 count, each: word u16, bits u64. The Bloom filter of deleted topics' names
//! lags        u32 count, each: topic id, timestamp i64. See `History::compactable_until_ms`
//! ```

#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes, TryGetError};

use crate::image::{History, Image, ImageBuilder, ImageError};
use crate::record::{Record, RecordError};

const VERSION: u8 = 1;

/// Why a snapshot cannot be written or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The payload ends inside a field.
    #[error("the snapshot is truncated")]
    Truncated,
    /// Bytes follow the last field.
    #[error("the snapshot has {0} trailing bytes")]
    TrailingBytes(usize),
    /// The payload is of another version.
    #[error("the snapshot has version {0}, expected {VERSION}")]
    UnknownVersion(u8),
    /// One of its records is invalid.
    #[error("in the snapshot: {0}")]
    Record(#[from] RecordError),
    /// The records cannot be applied to an empty image.
    #[error("in the snapshot: {0}")]
    Image(#[from] ImageError),
    /// The records would not reproduce the image, which is a bug.
    #[error("the snapshot would not reproduce the metadata")]
    Lossy,
}

impl From<TryGetError> for SnapshotError {
    fn from(_: TryGetError) -> Self {
        SnapshotError::Truncated
    }
}

/// Encodes a snapshot's payload, and checks that it decodes to the input, because the records that it replaces will be
/// deleted.
pub fn encode(image: &Image, history: &History) -> Result<Bytes, SnapshotError> {
    let mut out = vec![VERSION];
    for record in image.snapshot() {
        let record = record.encode()?;
        out.put_u32(record.len() as u32);
        out.put_slice(&record);
    }
    out.put_u32(0);
    history.write(&mut out);
    let decoded = decode(&out, image.cluster_id(), image.offset(), image.epoch())?;
    match (&decoded.0, &decoded.1) == (image, history) {
        true => Ok(out.into()),
        false => Err(SnapshotError::Lossy),
    }
}

/// Reads a payload. `offset` and `epoch` are those of the last record that it covers.
pub fn decode(mut input: &[u8], cluster_id: &str, offset: i64, epoch: i32) -> Result<(Image, History), SnapshotError> {
    let version = input.try_get_u8()?;
    if version != VERSION {
        return Err(SnapshotError::UnknownVersion(version));
    }
    let mut builder = ImageBuilder::after(&Image::empty(cluster_id));
    while let len @ 1.. = input.try_get_u32()? {
        let (record, rest) = input.split_at_checked(len as usize).ok_or(SnapshotError::Truncated)?;
        builder.apply(&Record::decode(record)?)?;
        input = rest;
    }
    let history = History::read(&mut input)?;
    match input.len() {
        0 => Ok((builder.finish(offset, epoch), history)),
        count => Err(SnapshotError::TrailingBytes(count)),
    }
}
