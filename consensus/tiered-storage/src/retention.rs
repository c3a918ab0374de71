//! `retention.ms` and `retention.bytes` over both tiers.
//!
//! Invariant: a segment expires by its own timestamp or by the bytes after it, with local bytes counted from the remote
//! end. So no record counts twice, and dropped segments that are still in the manifest do not count.

use storage::journal::GroupId;

use crate::{Extent, Pointer, Reader, RemoteError};

/// A log's retention thresholds at one point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Segments whose newest record is older than this have expired.
    pub oldest_ms: i64,
    /// Segments followed by at least this many bytes have expired.
    pub max_bytes: u64,
}

impl Retention {
    /// Returns the offset below which the log has expired, if any. `local` lists the committed local segments after the
    /// remote end, and `local_bytes` is the size of the whole local log from there. Reads the store only if the remote
    /// log has partly expired.
    pub async fn expired_below(
        &self,
        reader: Result<&Reader, RemoteError>,
        (group, pointer): (GroupId, &Pointer),
        (local, local_bytes): (&[Extent], u64),
    ) -> Result<Option<i64>, RemoteError> {
        let is_empty = pointer.all.start == pointer.all.end;
        if is_empty || self.has_expired(&pointer.all, local_bytes) {
            let expired = self.expired_prefix_end(local.iter().copied(), local_bytes);
            return Ok(expired.or((!is_empty).then_some(pointer.end())));
        }
        let mut bytes = pointer.all.bytes + local_bytes;
        if !self.has_expired(&pointer.first, bytes - pointer.first.bytes) {
            return Ok(None);
        }
        let (reader, mut expired) = (reader?, None);
        let manifest = reader.manifest(group, pointer).await?;
        for page in &manifest.pages {
            if !self.has_expired(&page.extent, bytes - page.extent.bytes) {
                let segments = reader.page(group, page).await?;
                return Ok(self
                    .expired_prefix_end(segments.iter().map(|it| it.extent), bytes)
                    .or(expired));
            }
            (expired, bytes) = (Some(page.extent.end), bytes - page.extent.bytes);
        }
        Ok(self
            .expired_prefix_end(manifest.tail.iter().map(|it| it.extent), bytes)
            .or(expired))
    }

    fn has_expired(&self, extent: &Extent, bytes_after: u64) -> bool {
        extent.newest_ms < self.oldest_ms || bytes_after >= self.max_bytes
    }

    /// The end offset of the expired prefix of `extents`. `bytes` is the log size from the first extent on.
    fn expired_prefix_end(&self, extents: impl Iterator<Item = Extent>, mut bytes: u64) -> Option<i64> {
        let expired = extents.take_while(|extent| {
            bytes = bytes.saturating_sub(extent.bytes);
            self.has_expired(extent, bytes)
        });
        expired.last().map(|extent| extent.end)
    }
}
