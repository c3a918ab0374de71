//! `retention.ms` and `retention.bytes` over both tiers.
//!
//! Invariant: a segment is judged by its own time and by the bytes after it, where local bytes count from the remote end on. So no
//! record counts twice, and neither do segments that were dropped but are still in the manifest.

use storage::journal::GroupId;

use crate::{Extent, Pointer, Reader, RemoteError};

/// The limits of a log at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Segments whose newest record is older than this have expired.
    pub oldest_ms: i64,
    /// So have those that at least so many bytes follow.
    pub max_bytes: u64,
}

impl Retention {
    /// The offset below which the log has expired, if any of it has. `local` are the committed local segments from the remote end on,
    /// and `local_bytes` is the size of the whole local log from there. It asks the store only if a part of the remote log has expired.
    pub async fn expired_below(
        &self,
        reader: Result<&Reader, RemoteError>,
        (group, pointer): (GroupId, &Pointer),
        (local, local_bytes): (&[Extent], u64),
    ) -> Result<Option<i64>, RemoteError> {
        let is_empty = pointer.all.start == pointer.all.end;
        if is_empty || self.has_expired(&pointer.all, local_bytes) {
            let expired = self.expired_of(local.iter().copied(), local_bytes);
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
                return Ok(self.expired_of(segments.iter().map(|it| it.extent), bytes).or(expired));
            }
            (expired, bytes) = (Some(page.extent.end), bytes - page.extent.bytes);
        }
        Ok(self
            .expired_of(manifest.tail.iter().map(|it| it.extent), bytes)
            .or(expired))
    }

    fn has_expired(&self, extent: &Extent, bytes_after: u64) -> bool {
        extent.newest_ms < self.oldest_ms || bytes_after >= self.max_bytes
    }

    /// The end of the last of the leading extents that have expired. `bytes` is the log's size from the first on.
    fn expired_of(&self, extents: impl Iterator<Item = Extent>, mut bytes: u64) -> Option<i64> {
        let expired = extents.take_while(|extent| {
            bytes = bytes.saturating_sub(extent.bytes);
            self.has_expired(extent, bytes)
        });
        expired.last().map(|extent| extent.end)
    }
}
