//! A read-only check that a manifest's objects exist, are intact, and have no gap or overlap.
//!
//! A leader may concurrently replace the manifest and delete objects. Garbage never becomes live again, so a fault is
//! real if it recurs with a manifest chosen after the fault was first seen.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;
use storage::record_batch::verify_crc;

use crate::{Bucket, Footer, Kind, Manifest, ObjectId, Operation, RemoteError, Segment, partition_prefix};

/// A check gives up if this many manifests in a row are replaced while it runs.
const MAX_PASSES: usize = 20;

/// Checks the objects of one partition. A missing or corrupt object is a *fault*; a failed request is an error, never a
/// fault.
pub struct Inspector<'a> {
    pub(crate) bucket: &'a Bucket,
    pub(crate) group: GroupId,
    is_deep: bool,
    /// The segments that have passed a deep check.
    intact: BTreeSet<ObjectId>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct Inspection {
    /// The manifest, if there is one and it can be read.
    pub manifest: Option<Manifest>,
    /// The manifest's intact segments, in order.
    pub segments: Vec<Segment>,
    /// The manifest's missing or corrupt objects.
    pub faults: Vec<RemoteError>,
    /// The objects that the manifest does not reference, with their sizes. Some may belong to a round in progress.
    pub unnamed: BTreeMap<ObjectId, u64>,
}

impl<'a> Inspector<'a> {
    /// With `is_deep` it downloads every segment; otherwise it compares their sizes.
    pub fn new(bucket: &'a Bucket, group: GroupId, is_deep: bool) -> Self {
        Inspector {
            bucket,
            group,
            is_deep,
            intact: BTreeSet::new(),
        }
    }

    /// Checks the newest manifest of a partition that may be in use.
    pub async fn verify_newest(&mut self) -> Result<Inspection, RemoteError> {
        let (bucket, group) = (self.bucket, self.group);
        self.verify(async || Ok(bucket.list_manifests(group).await?.pop()))
            .await
    }

    /// Checks the manifest that `current` returns, repeating the check to confirm any faults.
    pub async fn verify<E: From<RemoteError>>(
        &mut self,
        current: impl AsyncFn() -> Result<Option<ObjectId>, E>,
    ) -> Result<Inspection, E> {
        let mut suspected = Vec::new();
        for _ in 0..MAX_PASSES {
            let mut found = self.inspect(current().await?).await?;
            if found.faults.is_empty() || found.faults.iter().any(|it| suspected.contains(it)) {
                found.faults.retain(|it| suspected.contains(it));
                return Ok(found);
            }
            suspected = found.faults;
        }
        Err(E::from(RemoteError::Unavailable {
            operation: Operation::List,
            name: partition_prefix(self.group),
            reason: "its objects change faster than they can be checked".to_owned(),
        }))
    }

    /// Checks a manifest once. Without one, the partition must have no segments.
    pub async fn inspect(&mut self, id: Option<ObjectId>) -> Result<Inspection, RemoteError> {
        let (bucket, group) = (self.bucket, self.group);
        let listed = bucket.list(&partition_prefix(group)).await?.into_iter();
        let mut found = Inspection {
            unnamed: listed
                .filter_map(|it| Some((ObjectId::parse(group, &it.name)?, it.size)))
                .collect(),
            ..Inspection::default()
        };
        let Some(id) = id else {
            if found.unnamed.keys().any(|it| it.kind == Kind::Segment) {
                let name = format!("{}/manifest", partition_prefix(group));
                found.faults.push(RemoteError::Missing(name));
            }
            return Ok(found);
        };
        found.unnamed.remove(&id);
        let Some(manifest) = found.record_fault(self.manifest(id).await?) else {
            return Ok(found);
        };
        let mut referenced = Vec::new();
        for page in &manifest.pages {
            found.unnamed.remove(&page.id);
            let segments = read_or_fault(|| bucket.get_page(group, page))
                .await?
                .and_then(
                    |segments| match segments.windows(2).all(|it| it[0].extent.end == it[1].extent.start) {
                        true => Ok(segments),
                        false => Err(RemoteError::corrupt(page.id.name(group), "it has a gap or an overlap")),
                    },
                );
            referenced.extend(found.record_fault(segments).into_iter().flatten());
        }
        referenced.extend(&manifest.tail);
        for segment in referenced {
            let checked = self.check_segment(segment, found.unnamed.remove(&segment.id)).await?;
            if let Some(segment) = found.record_fault(checked) {
                found.segments.push(segment);
            }
        }
        found.manifest = Some(manifest);
        Ok(found)
    }

    /// Reads a manifest. The inner error means that it is missing or corrupt.
    pub async fn manifest(&self, id: ObjectId) -> Result<Result<Manifest, RemoteError>, RemoteError> {
        read_or_fault(|| self.bucket.get_manifest(self.group, id)).await
    }

    /// Checks a segment whose object was listed with `size`. The inner error means that it is missing or corrupt.
    pub(crate) async fn check_segment(
        &mut self,
        segment: Segment,
        size: Option<u64>,
    ) -> Result<Result<Segment, RemoteError>, RemoteError> {
        let (name, expected) = (segment.id.name(self.group), segment.object_len());
        Ok(match size {
            None => Err(RemoteError::Missing(name)),
            Some(size) if size != expected => Err(RemoteError::corrupt(
                name,
                format!("it has {size} bytes, not {expected}"),
            )),
            Some(_) if !self.is_deep || self.intact.contains(&segment.id) => Ok(segment),
            Some(_) => {
                let read = read_or_fault(|| verify_batches(self.bucket, self.group, &segment)).await?;
                self.intact.extend(read.is_ok().then_some(segment.id));
                read.map(|()| segment)
            }
        })
    }
}

impl Inspection {
    fn record_fault<T>(&mut self, read: Result<T, RemoteError>) -> Option<T> {
        read.map_err(|fault| self.faults.push(fault)).ok()
    }
}

/// Returns a missing or corrupt object as the inner error, and a store failure as the outer error. Retries once after
/// corruption, which may have happened in transit.
pub(crate) async fn read_or_fault<T, F: Future<Output = Result<T, RemoteError>>>(
    read: impl Fn() -> F,
) -> Result<Result<T, RemoteError>, RemoteError> {
    let mut outcome = read().await;
    if matches!(outcome, Err(RemoteError::Corrupt { .. })) {
        outcome = read().await;
    }
    match outcome {
        Ok(_) | Err(RemoteError::Missing(_) | RemoteError::Corrupt { .. }) => Ok(outcome),
        Err(failure) => Err(failure),
    }
}

async fn verify_batches(bucket: &Bucket, group: GroupId, segment: &Segment) -> Result<(), RemoteError> {
    let corrupt = |reason: String| Err(RemoteError::corrupt(segment.id.name(group), reason));
    let footer = bucket.get_footer(group, segment).await?;
    if footer.extent.end != segment.extent.end || footer.extent.start > segment.extent.start {
        return corrupt("its footer has other offsets than its entry in the manifest".to_owned());
    }
    let all = 0..footer.blocks.len();
    let blocks = bucket.get_blocks(group, segment.id, &footer, all).await?;
    let (mut next, mut len) = (None, 0);
    for (header, bytes) in Footer::batches(&blocks) {
        let is_ordered =
            next.is_none_or(|next| header.base_offset >= next) && header.next_offset() <= footer.extent.end;
        (next, len) = (Some(header.next_offset()), bytes.end);
        if !is_ordered || verify_crc(&blocks[bytes], &header).is_err() {
            return corrupt(format!("its batch at offset {} is invalid", header.base_offset));
        }
    }
    match len == blocks.len() {
        true => Ok(()),
        false => corrupt(format!("its batch at byte {len} is invalid")),
    }
}
