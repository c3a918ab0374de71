//! Checks that a manifest names only objects that exist and are intact, without gap or overlap. It only reads.
//!
//! A leader may replace the manifest and delete objects meanwhile. Garbage stays garbage, so a fault is real if a manifest that was
//! chosen after the fault was seen still has it.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;
use storage::record_batch::verify_crc;

use crate::{Bucket, Footer, Kind, Manifest, ObjectId, Operation, RemoteError, Segment, partition_prefix};

/// A check gives up if so many manifests in a row are replaced under it.
const MAX_PASSES: usize = 20;

/// Reads the objects of one partition, and tells intact ones from faulty ones. A store that fails is an error, never a fault.
pub struct Inspector<'a> {
    pub(crate) bucket: &'a Bucket,
    pub(crate) group: GroupId,
    is_deep: bool,
    /// The segments that have passed a deep check.
    intact: BTreeSet<ObjectId>,
}

/// What a check has found.
#[derive(Debug, Default)]
pub struct Inspection {
    /// The manifest, if there is one and it can be read.
    pub manifest: Option<Manifest>,
    /// Its intact segments, in order.
    pub segments: Vec<Segment>,
    /// Its objects that are missing or corrupt.
    pub faults: Vec<RemoteError>,
    /// The partition's other objects, with their sizes. Some may belong to a round in progress.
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

    /// The same for whichever manifest `current` returns.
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
        let Some(manifest) = found.note(self.manifest(id).await?) else {
            return Ok(found);
        };
        let mut named = Vec::new();
        for page in &manifest.pages {
            found.unnamed.remove(&page.id);
            let segments = or_fault(|| bucket.get_page(group, page)).await?.and_then(|segments| {
                match segments.windows(2).all(|it| it[0].extent.end == it[1].extent.start) {
                    true => Ok(segments),
                    false => Err(RemoteError::corrupt(page.id.name(group), "it has a gap or an overlap")),
                }
            });
            named.extend(found.note(segments).into_iter().flatten());
        }
        named.extend(&manifest.tail);
        for segment in named {
            let checked = self.segment(segment, found.unnamed.remove(&segment.id)).await?;
            if let Some(segment) = found.note(checked) {
                found.segments.push(segment);
            }
        }
        found.manifest = Some(manifest);
        Ok(found)
    }

    /// A manifest, or its fault.
    pub async fn manifest(&self, id: ObjectId) -> Result<Result<Manifest, RemoteError>, RemoteError> {
        or_fault(|| self.bucket.get_manifest(self.group, id)).await
    }

    /// A segment whose object has this size, or its fault.
    pub(crate) async fn segment(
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
                let read = or_fault(|| read_whole(self.bucket, self.group, &segment)).await?;
                self.intact.extend(read.is_ok().then_some(segment.id));
                read.map(|()| segment)
            }
        })
    }
}

impl Inspection {
    fn note<T>(&mut self, read: Result<T, RemoteError>) -> Option<T> {
        read.map_err(|fault| self.faults.push(fault)).ok()
    }
}

/// Separates an object's fault from the store's failure. A fault counts only if it repeats: bytes may be damaged on their way.
pub(crate) async fn or_fault<T, F: Future<Output = Result<T, RemoteError>>>(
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

async fn read_whole(bucket: &Bucket, group: GroupId, segment: &Segment) -> Result<(), RemoteError> {
    let corrupt = |reason: String| Err(RemoteError::corrupt(segment.id.name(group), reason));
    let footer = bucket.get_footer(group, segment).await?;
    if footer.extent.end != segment.extent.end || footer.extent.start > segment.extent.start {
        return corrupt("its footer has other offsets than its entry in the manifest".to_owned());
    }
    let all = 0..footer.blocks.len();
    let blocks = bucket.get_blocks(group, segment.id, &footer, all).await?;
    let (mut next, mut len) = (None, 0);
    for (header, bytes) in Footer::batches(&blocks) {
        let is_in_place =
            next.is_none_or(|next| header.base_offset >= next) && header.next_offset() <= footer.extent.end;
        (next, len) = (Some(header.next_offset()), bytes.end);
        if !is_in_place || verify_crc(&blocks[bytes], &header).is_err() {
            return corrupt(format!("its batch at offset {} is invalid", header.base_offset));
        }
    }
    match len == blocks.len() {
        true => Ok(()),
        false => corrupt(format!("its batch at byte {len} is invalid")),
    }
}
