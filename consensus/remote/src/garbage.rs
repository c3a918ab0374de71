//! Deletes objects, by one rule: an object is garbage if a committed manifest of a later round does not name it.
//!
//! Later manifests add only objects of later rounds, so garbage stays garbage, and a deposed leader may finish its deletes.

use std::collections::BTreeSet;

use storage::journal::GroupId;
use storage::planted::Defect;

use crate::{Bucket, Kind, Manifest, ObjectId, RemoteError, partition_prefix};

/// What a round has dropped. It may be deleted once the round's pointer is committed.
#[derive(Debug, Default)]
pub struct Garbage {
    /// The objects that are known.
    pub objects: Vec<ObjectId>,
    /// Whether there are more, which only a listing finds.
    pub needs_sweep: bool,
}

impl Garbage {
    /// Takes more.
    pub fn add(&mut self, more: Garbage) {
        self.objects.extend(more.objects);
        self.needs_sweep |= more.needs_sweep;
    }

    /// Lists a partition's objects, and returns those that a committed manifest makes garbage. Objects with foreign names stay.
    pub async fn find(bucket: &Bucket, group: GroupId, committed: &Manifest) -> Result<Self, RemoteError> {
        let listed = bucket.list(&partition_prefix(group)).await?;
        let is_earlier = |id: &ObjectId| match Defect::RemoteSweepOfLaterRounds.is_planted() {
            true => *id != committed.id,
            false => id.round < committed.id.round,
        };
        let ids = listed.into_iter().filter_map(|it| ObjectId::parse(group, &it.name));
        let mut unnamed: BTreeSet<_> = ids.filter(is_earlier).collect();
        for page in &committed.pages {
            let segments = match bucket.get_page(group, page).await {
                Err(_) if Defect::RemoteSweepWithoutPage.is_planted() => Vec::new(),
                segments => segments?,
            };
            unnamed.remove(&page.id);
            segments.iter().for_each(|it| _ = unnamed.remove(&it.id));
        }
        committed.tail.iter().for_each(|it| _ = unnamed.remove(&it.id));
        Ok(Garbage {
            objects: unnamed.into_iter().collect(),
            needs_sweep: false,
        })
    }

    /// Deletes the known objects. Manifests go last: an old one tells the next leader that deletes were interrupted.
    pub async fn delete(&self, bucket: &Bucket, group: GroupId) -> Result<(), RemoteError> {
        for is_manifest in [false, true] {
            let ids = self
                .objects
                .iter()
                .filter(|id| (id.kind == Kind::Manifest) == is_manifest);
            let names: Vec<_> = ids.map(|id| id.name(group)).collect();
            bucket.delete(&names).await?;
        }
        Ok(())
    }
}
