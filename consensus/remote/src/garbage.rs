//! Deletes objects, by one rule: an object is garbage if a committed manifest of a later round does not name it.
//!
//! Later manifests add only objects of later rounds, so garbage stays garbage, and a deposed leader may finish its deletes.

use storage::journal::GroupId;
use storage::planted::Defect;

use crate::bucket::DELETED_AT_ONCE;
use crate::{Bucket, Kind, Manifest, ObjectId, RemoteError};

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
        let mut ids = bucket.list_ids(group).await?;
        let is_earlier = |id: &ObjectId| match Defect::RemoteSweepOfLaterRounds.is_planted() {
            true => *id != committed.id,
            false => id.round < committed.id.round,
        };
        ids.retain(is_earlier);
        ids.sort_unstable();
        // A name that is listed twice would be marked once, and deleted.
        ids.dedup();
        let mut is_named = vec![false; ids.len()];
        let mut mark = |id: &ObjectId| _ = ids.binary_search(id).map(|place| is_named[place] = true);
        for page in &committed.pages {
            let segments = match bucket.get_page(group, page).await {
                Err(_) if Defect::RemoteSweepWithoutPage.is_planted() => Vec::new(),
                segments => segments?,
            };
            mark(&page.id);
            segments.iter().for_each(|it| mark(&it.id));
        }
        committed.tail.iter().for_each(|it| mark(&it.id));
        let mut is_named = is_named.into_iter();
        ids.retain(|_| is_named.next() == Some(false));
        Ok(Garbage {
            objects: ids,
            needs_sweep: false,
        })
    }

    /// Deletes the known objects. Manifests go last: an old one tells the next leader that deletes were interrupted.
    pub async fn delete(&self, bucket: &Bucket, group: GroupId) -> Result<(), RemoteError> {
        for is_manifest in [false, true] {
            let mut names = Vec::new();
            for id in &self.objects {
                names.extend(((id.kind == Kind::Manifest) == is_manifest).then(|| id.name(group)));
                if names.len() == DELETED_AT_ONCE {
                    bucket.delete(&std::mem::take(&mut names)).await?;
                }
            }
            bucket.delete(&names).await?;
        }
        Ok(())
    }
}
