//! Checks the store after each change: the committed and the newest manifest reference only existing objects, which
//! contain the log's stable records.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use storage::journal::GroupId;
use tiered_storage::simulated::{Change, SimulatedStore, ready};
use tiered_storage::{
    Bucket, Kind, Manifest, OWNER, ObjectId, Owner, Pointer, RemoteError, Segment, partition_prefix, topic_prefix,
};
use uuid::Uuid;

use super::model::Model;
use super::{Log, Tiering};
use crate::cluster::world::World;
use crate::simulation::Broken;

pub(super) const VALID_MANIFESTS: &str =
    "the committed and the newest manifest name objects that exist, with the stable records";
const IMMUTABLE: &str = "an object name is never reused for different content";
const FOREIGN: &str = "objects of unknown topics are never deleted";
const ONLY_LEADER_WRITES: &str = "only an established leader writes";
const NO_UNREQUESTED_DELETE: &str = "a remote log is deleted only if the topic's configuration says so";
const SYNCED: &str = "a leader uploads only what it has synced";

/// A topic that the metadata never had.
pub(super) const UNKNOWN_TOPIC: Uuid = Uuid::from_u128(0xf00);

/// One partition's objects in the store.
#[derive(Default)]
pub(super) struct Objects {
    pub(super) pointer: Option<Pointer>,
    /// The committed manifest and the objects that it references.
    pub(super) committed: BTreeSet<ObjectId>,
    /// The manifest with the highest id ever written, and the objects that it references.
    pub(super) newest: Option<(ObjectId, BTreeSet<ObjectId>)>,
    /// The highest end of any manifest.
    pub(super) uploaded_end: i64,
    pages: BTreeMap<ObjectId, Vec<Segment>>,
    /// The offsets of the records in each segment that was checked.
    segments: BTreeMap<ObjectId, Vec<i64>>,
}

pub(super) struct CheckedManifest {
    pub(super) manifest: Manifest,
    pub(super) referenced: BTreeSet<ObjectId>,
    /// The offsets of all records, if the log is compacted.
    pub(super) present: Vec<i64>,
}

impl Objects {
    /// Compares a manifest and its referenced objects with the model.
    pub(super) fn check(
        &mut self,
        (store, bucket): (&SimulatedStore, &Bucket),
        (group, id): (GroupId, ObjectId),
        model: &Model,
    ) -> Result<CheckedManifest, String> {
        let text = |error: RemoteError| error.to_string();
        let manifest = ready(bucket.get_manifest(group, id)).map_err(text)?;
        let (start, end) = (manifest.log_start, manifest.end);
        if end > model.stable().max(start.min(model.end())) {
            return Err(format!(
                "the remote log ends at {end}, but the last stable offset is {}",
                model.stable()
            ));
        }
        let (mut referenced, mut segments) = (BTreeSet::from([id]), Vec::<Segment>::new());
        for page in &manifest.pages {
            if let Entry::Vacant(entry) = self.pages.entry(page.id) {
                entry.insert(ready(bucket.get_page(group, page)).map_err(text)?);
            }
            referenced.insert(page.id);
            segments.extend(&self.pages[&page.id]);
        }
        segments.extend(&manifest.tail);
        referenced.extend(segments.iter().map(|it| it.id));
        // Deletions of the committed manifest's objects are noticed when they happen.
        let mut new = referenced.difference(&self.committed).map(|it| it.name(group));
        if let Some(name) = new.find(|name| store.object(name).is_none()) {
            return Err(format!("{name} is missing"));
        }
        let (mut present, mut next) = (Vec::new(), segments.first().map_or(end, |it| it.extent.start));
        for segment in &segments {
            if std::mem::replace(&mut next, segment.extent.end) != segment.extent.start {
                return Err(format!("{segment:?} is not contiguous with the previous segment"));
            }
            if let Entry::Vacant(entry) = self.segments.entry(segment.id) {
                let offsets = check_segment(bucket, group, segment, model);
                let offsets = offsets.map_err(|what| format!("{}: {what}", segment.id.name(group)))?;
                entry.insert(offsets);
            }
            if model.policy.is_compacted {
                present.extend(self.segments[&segment.id].iter().filter(|at| **at >= start));
            }
        }
        model.check_keys(&present, end)?;
        model.check_compacted(&present, manifest.clean_end)?;
        Ok(CheckedManifest {
            manifest,
            referenced,
            present,
        })
    }
}

fn check_segment(bucket: &Bucket, group: GroupId, segment: &Segment, model: &Model) -> Result<Vec<i64>, String> {
    let footer = ready(bucket.get_footer(group, segment)).map_err(|error| error.to_string())?;
    let blocks = ready(bucket.get_blocks(group, segment.id, &footer, 0..footer.blocks.len()));
    let blocks = blocks.map_err(|error| error.to_string())?;
    let (offsets, mut present) = ((segment.extent.start, segment.extent.end), Vec::new());
    match model.check_copy(offsets, &blocks, Some(&footer.aborted), &mut present)? {
        end if end == segment.extent.end => Ok(present),
        end => Err(format!("its batches end at {end}")),
    }
}

impl Tiering {
    /// Adds an object of an unknown topic to the store. If `has_other_owner`, also marks `wrong_store` as owned by
    /// another cluster.
    pub(super) fn add_foreign_objects(&self, has_other_owner: bool) {
        let name = format!("{}/data/x", partition_prefix(GroupId::new(UNKNOWN_TOPIC, 0)));
        self.store.set_object(&name, Some(Bytes::new()));
        if has_other_owner {
            let owner = Owner {
                store_id: Uuid::max(),
                cluster_id: "another".to_owned(),
                sealed_key: None,
            };
            self.wrong_store.set_object(OWNER, Some(owner.encode().into()));
        }
    }
}

impl World {
    pub(super) fn check_store_changes(&mut self) -> Result<(), Broken> {
        for change in self.tiering().store.take_changes() {
            self.trace(|| format!("store: {change:?}"));
            let (Change::Created(name) | Change::Overwritten(name) | Change::Deleted(name)) = &change;
            let mut groups = self.tiering().logs.keys();
            let object = groups.find_map(|group| Some((*group, ObjectId::parse(*group, name)?)));
            match (&change, object) {
                _ if name == OWNER => {}
                (Change::Overwritten(_), _) => return Err(Broken::new(IMMUTABLE, name)),
                _ if name.starts_with(&topic_prefix(UNKNOWN_TOPIC)) => return Err(Broken::new(FOREIGN, name)),
                (_, None) => {}
                (_, Some((group, id))) if id.round.epoch > self.tiering().logs[&group].established => {
                    return Err(Broken::new(ONLY_LEADER_WRITES, name));
                }
                (Change::Deleted(_), Some((group, id))) => {
                    self.report.outcome("objects deleted");
                    let Log {
                        objects, is_deleting, ..
                    } = &self.tiering().logs[&group];
                    let is_in_newest = objects.newest.as_ref().is_some_and(|(_, needs)| needs.contains(&id));
                    if (is_in_newest || objects.committed.contains(&id)) && !is_deleting {
                        return Err(Broken::new(VALID_MANIFESTS, format!("{name} is deleted")));
                    }
                }
                (Change::Created(_), Some((group, id))) if id.kind == Kind::Manifest => {
                    self.check_new_manifest(group, id)?
                }
                (Change::Created(_), Some(_)) => self.report.outcome("segments and pages written"),
            }
        }
        Ok(())
    }

    /// The lowest local start offset of the replicas that are members, in service and not behind the remote end.
    pub(super) fn min_local_start(&self) -> i64 {
        let (replicas, newest) = (
            self.replicas_of(self.plan().topic),
            self.tiering.as_ref().map(|it| it.settings_offset),
        );
        let members = self.main_leader().map(|(_, it)| it.members());
        let members = members.map(|it| [it.voters, it.outgoing, it.learners].concat());
        let current = replicas.iter().filter(|(node, it)| {
            Some(node.image().offset()) == newest
                && members.as_ref().is_none_or(|all| all.contains(&it.member()))
                && it.out_of_service().is_none()
                && it.reader().committed() >= self.main_pointer().map_or(0, |it| it.end())
        });
        current.map(|(_, it)| it.start_offset()).min().unwrap_or(i64::MAX)
    }

    fn check_new_manifest(&mut self, group: GroupId, id: ObjectId) -> Result<(), Broken> {
        let on_any_disk = self.min_local_start();
        let tiering = self.tiering();
        let log = tiering.logs.get_mut(&group).expect("its name was just parsed");
        if log.is_deleting || log.objects.newest.as_ref().is_some_and(|(newest, _)| *newest > id) {
            return Ok(());
        }
        let checked = log
            .objects
            .check((&tiering.store, &tiering.bucket), (group, id), &log.model);
        let CheckedManifest {
            manifest, referenced, ..
        } = checked.map_err(|what| Broken::new(VALID_MANIFESTS, format!("{}: {what}", id.name(group))))?;
        log.objects.newest = Some((id, referenced));
        if !manifest.is_enabled && !tiering.may_disable {
            return Err(Broken::new(NO_UNREQUESTED_DELETE, id.name(group)));
        } else if !manifest.is_enabled {
            log.max_start = log.max_start.max(manifest.log_start.min(on_any_disk));
        }
        if manifest.end == manifest.log_start || manifest.end <= log.objects.uploaded_end {
            return Ok(());
        }
        log.objects.uploaded_end = manifest.end;
        for (node, leader) in self.leaders_of(&manifest.topic, 0) {
            let is_writer = leader.id == group && leader.leader_epoch() == Some(id.round.epoch);
            if is_writer && leader.out_of_service().is_none() && !leader.is_synced_to(manifest.end) {
                return Err(Broken::new(SYNCED, format!("node {node} wrote {}", id.name(group))));
            }
        }
        Ok(())
    }
}
