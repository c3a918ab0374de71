//! Replicas that go: their topic was deleted, other nodes hold them, or another member takes their place here.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use storage::journal::Record;
use storage::log::StopKind;

use super::Reconciler;
use crate::base::log;
use crate::data_dir::partition_dir::{self, DELETE_SUFFIX};
use crate::metadata::image::Image;
use crate::store::dirs::LogDir;
use crate::store::partition::member_change::remove_damaged;
use crate::store::partition::{Partition, Topics};

const LOG_TARGET: &str = "broker::node::metadata::reconcile::remove";

impl Reconciler {
    /// Removes the replicas of topics that were deleted.
    pub(super) fn remove_topics(&self, before: &Image, after: &Image) {
        let gone = || before.topics().filter(|topic| after.topic_by_id(topic.id).is_none());
        if gone().next().is_none() {
            return;
        }
        // First, so that whoever misses a partition finds out that it was deleted.
        self.metadata.deleted.lock().extend(gone().map(|topic| topic.id));
        let mut removed = BTreeMap::new();
        self.hosted
            .topics
            .update(|topics| removed.extend(gone().filter_map(|topic| Some((topic.id, topics.remove(topic.id)?)))));
        for topic in gone() {
            let Some(local) = removed.remove(&topic.id) else {
                continue;
            };
            self.peers.leaders().forget(topic.id);
            for partition in local.partitions.values() {
                partition.close();
                self.remove_directory(partition, after);
            }
            if let Some(observer) = self.observer.get() {
                observer.removed(&topic.name, topic.id);
            }
        }
    }

    /// Removes the replicas that this node is not to have any more: others have all that was in them. Those that get company are
    /// told.
    pub(crate) fn remove_left(&self, image: &Image) {
        if image.brokers().nth(1).is_none() {
            return;
        }
        let topics = self.hosted.topics.load_full();
        let mut left = Vec::new();
        for partition in topics.partitions() {
            let Some(in_image) = image.partition(partition.id) else {
                continue;
            };
            if !in_image.replicas.contains(&self.node_id) {
                left.push(partition.clone());
            } else if in_image.is_shared() && !partition.has_company() {
                partition.start_replication(&self.errands, &self.flusher);
            }
        }
        if left.is_empty() {
            return;
        }
        let of_left = |topics: &mut Topics| left.iter().for_each(|partition| topics.remove_partition(partition.id));
        self.hosted.topics.update(of_left);
        for partition in left {
            log::info!(%partition, "removing the local replica: the partition was reassigned to other nodes");
            partition.close();
            self.remove_directory(&partition, image);
        }
    }

    fn remove_directory(&self, partition: &Partition, image: &Image) {
        let (disk, dir) = (&*partition.dir().disk, partition.reader().files().dir.clone());
        // The start that finds its disk again clears up.
        let is_there = !partition.dir().is_offline();
        let in_image = image.partition(partition.id);
        let is_elsewhere = in_image.is_some_and(|known| !known.replicas.contains(&self.node_id));
        assert!(
            is_elsewhere || self.metadata.deleted.lock().contains(&partition.id.topic_id),
            "{partition} was to be removed, and the metadata says neither that it was deleted nor that others hold it"
        );
        let refounded = in_image.and_then(|known| known.refounded());
        let is_left_out = refounded.is_some_and(|it| it.leaves_out(partition.member));
        if is_left_out
            && is_there
            && let Err(error) = self.keep_left_out(partition, &dir)
        {
            log::warn!(%partition, %error, "cannot move the log aside; will retry at the next start");
            return;
        }
        if is_elsewhere {
            // The next replica here is another member. Before its directory has this name nothing is left of this one.
            let gone = self.context.journal.append(&[(partition.id, Record::GroupRemoved)]);
            if let Err(error) = gone.and_then(|_| self.context.journal.sync()) {
                // The journal may still describe this log after a restart, and would then count its files as lost.
                log::warn!(%partition, %error, "cannot record the replica's removal in the journal; its files stay until the next start");
                return;
            }
        }
        if is_there && !is_left_out && self.is_partitions_own(partition, &dir) {
            let aside = partition_dir::name_aside(&dir, partition.id.topic_id, DELETE_SUFFIX);
            if let Err(error) = disk.rename(&dir, &aside) {
                // As on an overlay filesystem, where it is in a lower layer. Its name is to be free at once.
                log::info!(dir = %dir.display(), reason = %error, "cannot rename the directory of a deleted topic; removing it directly");
                if let Err(error) = disk.remove_dir_all(&dir) {
                    log::warn!(dir = %dir.display(), %error, "cannot remove the directory of a deleted topic");
                }
            }
            self.removals.remove_dir(partition, aside);
        }
        let now = self.context.clock.monotonic_ms();
        if let Err(error) = self
            .context
            .journal
            .append_lazily(&[(partition.id, Record::GroupRemoved)], now)
        {
            log::warn!(%partition, %error, "cannot record the partition's removal in the journal");
        }
    }

    /// Sets the log of a closed partition aside for the operator, with what only the write-ahead ring has of it.
    fn keep_left_out(&self, partition: &Partition, path: &Path) -> io::Result<()> {
        let stop = match partition.is_stand_in() {
            true => self.stop_of(partition.id),
            false => StopKind::Killed,
        };
        let (dir, context) = (partition.dir(), &self.context);
        dir.complete_stray(&context.journal, (partition.id, path), stop, context.clock.wall_ms())?;
        partition_dir::keep_left_out(&*dir.disk, path, path, partition.id.topic_id)
    }

    /// Whether the directory of a partition's name is its own, and not one that was there before and kept it from being made.
    fn is_partitions_own(&self, partition: &Partition, dir: &Path) -> bool {
        match partition_dir::topic_id_of(&*partition.dir().disk, dir) {
            Ok(Some(id)) => id == partition.id.topic_id,
            Ok(None) | Err(_) => {
                let known = self.context.journal.group(partition.id);
                known.is_some_and(|known| known.synced_mark.is_some())
                    || partition_dir::has_no_records(&*partition.dir().disk, dir).is_ok_and(|is_so| is_so)
            }
        }
    }

    /// Closes the replicas that are to be other members from now on: they are opened as those. Whether there are any.
    pub(super) fn make_way(&self, image: &Image) -> bool {
        if self.place.is_none() {
            return false;
        }
        let mut any = false;
        for partition in self.hosted.topics.load_full().partitions() {
            let wanted = image
                .partition(partition.id)
                .and_then(|known| known.member(self.node_id));
            if wanted.is_none_or(|wanted| wanted == partition.member) {
                continue;
            }
            any = true;
            self.has_predecessors.store(true, Ordering::Relaxed);
            if !partition.is_closed() {
                partition.close();
            }
            // While the flusher has it, it is not left alone.
            if !partition.is_queued() {
                if !partition.is_stand_in() {
                    // What was opened in this life is as after a kill.
                    self.tries.lock().note_rebuilt(partition.id);
                }
                self.hosted
                    .topics
                    .update(|topics| topics.remove_partition(partition.id));
            }
        }
        any
    }

    /// Goes on with that, and removes what damaged replicas have left once nobody can need it.
    pub(super) fn continue_member_changes(&self, image: &Image) {
        if !self.has_predecessors.load(Ordering::Relaxed) || self.make_way(image) {
            return;
        }
        let in_dir = |any: bool, dir: &Arc<LogDir>| {
            std::io::Result::Ok(dir.is_stalled() || remove_damaged(&*dir.disk, &dir.path, image)? || any)
        };
        match self.context.dirs.online().try_fold(false, in_dir) {
            Ok(false) if !self.tries.lock().has_unopened() => self.has_predecessors.store(false, Ordering::Relaxed),
            Ok(_) => {}
            Err(error) => log::debug!(%error, "cannot remove the files of corrupt replicas; will retry"),
        }
    }
}
