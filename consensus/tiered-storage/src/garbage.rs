//! Garbage collection. An object is garbage if a committed manifest of a later round does not reference it.
//!
//! Later manifests add only objects of later rounds, so garbage stays garbage, and a deposed leader may finish its deletes.

use storage::journal::GroupId;
use storage::planted::Bug;

use crate::bucket::MAX_DELETE_BATCH;
use crate::{Bucket, Kind, Manifest, ObjectId, RemoteError};

/// The objects that a round dropped. They may be deleted after the round's pointer is committed.
#[derive(Debug, Default)]
pub struct Garbage {
    pub objects: Vec<ObjectId>,
    /// Whether there is more garbage, which only a listing can find.
    pub needs_sweep: bool,
}

impl Garbage {
    pub fn add(&mut self, more: Garbage) {
        self.objects.extend(more.objects);
        self.needs_sweep |= more.needs_sweep;
    }

    /// Lists a partition's objects and returns those that are garbage according to `committed`. Unrecognized names are
    /// ignored.
    pub async fn find(bucket: &Bucket, group: GroupId, committed: &Manifest) -> Result<Self, RemoteError> {
        let mut ids = bucket.list_ids(group).await?;
        ids.retain(|id| {
            id.round < committed.id.round || (*id != committed.id && Bug::RemoteSweepOfLaterRounds.is_planted())
        });
        ids.sort_unstable();
        // If a live object were listed twice, one copy would stay unmarked and be deleted.
        ids.dedup();
        let mut is_live = vec![false; ids.len()];
        let mut mark = |id: &ObjectId| _ = ids.binary_search(id).map(|index| is_live[index] = true);
        for page in &committed.pages {
            let segments = match bucket.get_page(group, page).await {
                Err(_) if Bug::RemoteSweepWithoutPage.is_planted() => Vec::new(),
                segments => segments?,
            };
            mark(&page.id);
            segments.iter().for_each(|it| mark(&it.id));
        }
        committed.tail.iter().for_each(|it| mark(&it.id));
        let mut is_live = is_live.into_iter();
        ids.retain(|_| is_live.next() == Some(false));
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
                if names.len() == MAX_DELETE_BATCH {
                    bucket.delete(&std::mem::take(&mut names)).await?;
                }
            }
            bucket.delete(&names).await?;
        }
        Ok(())
    }
}
