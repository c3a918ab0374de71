//! Metadata snapshots, so frequent that most nodes that return, join or are replaced are behind the leader's log start.
//!
//! This module has its own random stream, so it can be combined with the other options.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use node::metadata::features::WEIR;
use node::metadata::image::Image;
use node::{Node, topic_id_of};
use storage::disk::Disk;
use uuid::Uuid;
use weir_settings::SnapshotSettings;

use super::admin::has_stored_level;
use super::member::{DATA, Member};
use super::world::{Event, World};
use crate::simulation::{Broken, Random};

const SAME_IMAGE: &str = "all nodes have the same image at an offset, from a snapshot or not";
const DELETION_PROPAGATES: &str = "every node learns of a deleted topic, and removes its directories";
const STEP_MS: u64 = 20;

/// The snapshot settings of a run, and the metadata observed on its nodes.
pub(super) struct Snapshots {
    /// One entry per node.
    settings: Vec<SnapshotSettings>,
    /// The first image that was seen at each offset.
    images: BTreeMap<i64, Arc<Image>>,
    /// The name of each topic that ever existed.
    topics: BTreeMap<Uuid, Arc<str>>,
    /// The trims and installs already counted in the report, as (outcome, node, offset).
    counted: BTreeSet<(&'static str, i32, i64)>,
}

impl Snapshots {
    pub(super) fn new(seed: u64, nodes: i32) -> Self {
        let mut random = Random::new(!seed);
        let max_bytes_between = [1, 300, 1_500][random.below(3) as usize];
        let of_node = |_| {
            let mut settings = SnapshotSettings {
                max_bytes_between,
                ..SnapshotSettings::default()
            };
            settings.max_interval_ms = Some(random.between(200, 3_000));
            settings.retention_bytes = random.percent(80).then(|| random.below(3) * 2_000);
            settings.retention_ms = Some(random.between(0, 3_000));
            settings.batch_bytes = random.between(80, 800) as usize;
            settings
        };
        Snapshots {
            settings: (0..nodes).map(of_node).collect(),
            images: BTreeMap::new(),
            topics: BTreeMap::new(),
            counted: BTreeSet::new(),
        }
    }

    fn check_image(&mut self, node: &Node) -> Result<(), Broken> {
        let image = Arc::clone(&node.image());
        self.topics.extend(image.topics().map(|it| (it.id, it.name.clone())));
        let first = self.images.entry(image.offset()).or_insert_with(|| image.clone());
        if *first == image {
            return Ok(());
        }
        let what = format!("node {} has {image:?}, and another had {first:?}", node.meta().node_id);
        Err(Broken::new(SAME_IMAGE, what))
    }

    /// Describes a deleted topic whose directory the node still has, or whose deletion it missed.
    fn missed_deletion(&self, member: &Member, node: &Node) -> Option<String> {
        let image = node.image();
        // After a disk error, the removal is deferred until the next start.
        let entries = member
            .disk
            .list(Path::new(DATA))
            .ok()
            .filter(|_| !member.had_disk_errors());
        let entries = entries.unwrap_or_default();
        for (id, name) in self.topics.iter().filter(|(id, _)| image.topic_by_id(**id).is_none()) {
            let is_left = |dir: &str| {
                let owner = topic_id_of(&member.disk, &Path::new(DATA).join(dir));
                !dir.ends_with("-delete") && !dir.ends_with("-damaged") && owner.is_ok_and(|it| it == Some(*id))
            };
            if let Some(dir) = entries.iter().find(|it| it.is_dir && is_left(&it.name)) {
                return Some(format!("has {} of {name} ({id})", dir.name));
            }
            if !node.is_deleted(*id) || !node.reuses_topic_name(name, Uuid::max()) {
                return Some(format!("does not know that {name} ({id}) was deleted"));
            }
        }
        None
    }
}

impl World {
    /// Stores a level of `weir.version`, configures the nodes that have started, and compares their images.
    pub(super) fn tick_snapshots(&mut self) -> Result<(), Broken> {
        self.at(self.now + STEP_MS, Event::Snapshots);
        // The first registration sets Kafka's features only if there is no feature yet.
        let is_due = |image: &Image| image.features().next().is_some() && !has_stored_level(image);
        if let Some(controller) = self.controller().filter(|it| is_due(&it.image())) {
            _ = controller.propose(|image| is_due(image).then(|| WEIR.at_max()).into_iter().collect());
            self.send_all();
        }
        let Some(snapshots) = &mut self.snapshots else {
            return Ok(());
        };
        for (member, index) in self.members.iter().zip(0..) {
            let Some(node) = &member.node else { continue };
            node.set_snapshot_settings(snapshots.settings[index % snapshots.settings.len()]);
            snapshots.check_image(node)?;
            let metadata = node.metadata_partition();
            let reader = metadata.reader();
            let installed = reader
                .segments()
                .iter()
                .rev()
                .find_map(|it| Some(it.cleaned()?.end_offset));
            let install = match member.lost_disks {
                0 => "metadata logs installed",
                _ => "metadata logs installed after a disk was replaced",
            };
            let trimmed = Some(reader.start_offset()).filter(|start| *start > 0);
            for (what, offset) in [("metadata logs trimmed", trimmed), (install, installed)] {
                if offset.is_some_and(|offset| snapshots.counted.insert((what, member.id, offset))) {
                    self.report.outcome(what);
                }
            }
        }
        Ok(())
    }

    /// Final check: no node has missed a topic deletion.
    pub(super) fn check_topic_deletions(&self) -> Result<(), Broken> {
        for member in &self.members {
            if let Some((node, snapshots)) = member.node.as_ref().zip(self.snapshots.as_ref())
                && let Some(what) = snapshots.missed_deletion(member, node)
            {
                return Err(Broken::new(DELETION_PROPAGATES, format!("node {} {what}", member.id)));
            }
        }
        Ok(())
    }
}
