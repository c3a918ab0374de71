//! Removes replicas whose topic was deleted, that were reassigned, or that a new Raft member supersedes on this node.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use storage::journal::Record;
use storage::log::StopKind;

use super::Reconciler;
use crate::data_dir::partition_dir::{self, DELETE_SUFFIX};
use crate::metadata::image::Image;
use crate::store::dirs::LogDir;
use crate::store::journal::JournalExt;
use crate::store::partition::member_change::remove_corrupt_dirs;
use crate::store::partition::{Partition, Topics};

impl Reconciler {
    /// Removes the replicas of topics that were deleted.
    pub(super) fn remove_topics(&self, before: &Image, after: &Image) {
        let gone = || before.topics().filter(|topic| after.topic_by_id(topic.id).is_none());
        if gone().next().is_none() {
            return;
        }
        // Record the deletion first, so that a failed partition lookup can tell that the topic was deleted.
        self.metadata.deleted.lock().extend(gone().map(|topic| topic.id));
        let mut removed = BTreeMap::new();
        self.hosted
            .topics
            .update(|topics| removed.extend(gone().filter_map(|topic| Some((topic.id, topics.remove(topic.id)?)))));
        for topic in gone() {
            self.hosted.traffic.remove_topic(topic.id);
            self.peers.leaders().remove_topic(topic.id);
            let local = removed.remove(&topic.id);
            for partition in local.iter().flat_map(|it| it.partitions.values()) {
                partition.close();
                self.remove_directory(partition, after);
            }
            self.backoff.lock().forget_topic(topic.id);
            // Even a node without a replica may coordinate groups that have offsets for the topic.
            if let Some(observer) = self.observer.get() {
                observer.removed(&topic.name, topic.id);
            }
        }
    }

    /// Removes the replicas that were reassigned away; other nodes have all their data. Starts replication for
    /// partitions that gained other replicas.
    pub(crate) fn remove_reassigned_replicas(&self, image: &Image) {
        if image.brokers().nth(1).is_none() {
            return;
        }
        let topics = self.hosted.topics.load_full();
        let mut removed = Vec::new();
        for partition in topics.partitions() {
            let Some(assignment) = image.partition(partition.id) else {
                continue;
            };
            if !assignment.replicas.contains(&self.node_id) {
                removed.push(partition.clone());
            } else if assignment.is_shared() && !partition.may_be_replicated() {
                partition.start_replication(&self.tasks);
            }
        }
        if removed.is_empty() {
            return;
        }
        let remove = |topics: &mut Topics| {
            removed
                .iter()
                .for_each(|partition| topics.remove_partition(partition.id))
        };
        self.hosted.topics.update(remove);
        for partition in removed {
            tracing::info!(%partition, "removing the local replica: the partition was reassigned to other nodes");
            partition.close();
            self.remove_directory(&partition, image);
            if let Some(observer) = self.observer.get() {
                observer.reassigned(&partition);
            }
        }
    }

    fn remove_directory(&self, partition: &Partition, image: &Image) {
        let (disk, dir) = (&*partition.dir().disk, partition.reader().files().dir.clone());
        // An offline directory is cleaned up at the first startup that finds it again.
        let is_online = !partition.dir().is_offline();
        let assignment = image.partition(partition.id);
        let is_elsewhere = assignment.is_some_and(|known| !known.replicas.contains(&self.node_id));
        assert!(
            is_elsewhere || self.metadata.deleted.lock().contains(&partition.id.topic_id),
            "{partition} is being removed, but it was neither deleted nor reassigned"
        );
        let recovery = assignment.and_then(|known| known.last_recovery());
        let is_excluded = recovery.is_some_and(|it| it.leaves_out(partition.member));
        if is_excluded
            && is_online
            && let Err(error) = self.keep_as_stray(partition, &dir)
        {
            tracing::warn!(%partition, %error, "cannot move the log aside; will retry at the next start");
            return;
        }
        if is_elsewhere {
            // A future replica here is a different Raft member, so this one's journal state must be gone before the
            // directory name is reused.
            if let Err(error) = self.context.journal.commit(partition.id, [Record::GroupRemoved]) {
                // The journal may still describe this log after a restart, and would then count its files as lost.
                tracing::warn!(%partition, %error, "cannot record the replica's removal in the journal; its files stay until the next start");
                return;
            }
        }
        if is_online && !is_excluded && self.owns_directory(partition, &dir) {
            let aside = partition_dir::retired_path(&dir, partition.id.topic_id, DELETE_SUFFIX);
            if let Err(error) = disk.rename(&dir, &aside) {
                // Renaming fails in the lower layer of an overlay filesystem, for example. The name must be freed
                // immediately.
                tracing::info!(dir = %dir.display(), reason = %error, "cannot rename the directory of a deleted topic; removing it directly");
                if let Err(error) = disk.remove_dir_all(&dir) {
                    tracing::warn!(dir = %dir.display(), %error, "cannot remove the directory of a deleted topic");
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
            tracing::warn!(%partition, %error, "cannot record the partition's removal in the journal");
        }
    }

    /// Keeps a closed partition's log as a stray directory, after replaying its batches from the write-ahead ring.
    fn keep_as_stray(&self, partition: &Partition, path: &Path) -> io::Result<()> {
        let stop = match partition.is_placeholder() {
            true => self.stop_kind_for(partition.id),
            false => StopKind::Killed,
        };
        let (dir, context) = (partition.dir(), &self.context);
        dir.replay_into_stray(&context.journal, (partition.id, path), stop, context.clock.wall_ms())?;
        partition_dir::keep_as_stray(&*dir.disk, path, path, partition.id.topic_id)
    }

    /// Whether `dir` belongs to the partition, and is not a foreign directory that blocked its creation.
    fn owns_directory(&self, partition: &Partition, dir: &Path) -> bool {
        match partition_dir::topic_id_of(&*partition.dir().disk, dir) {
            Ok(Some(id)) => id == partition.id.topic_id,
            Ok(None) | Err(_) => {
                let known = self.context.journal.group(partition.id);
                known.is_some_and(|known| known.synced_mark.is_some())
                    || partition_dir::has_no_records(&*partition.dir().disk, dir).is_ok_and(|is_empty| is_empty)
            }
        }
    }

    /// Closes the replicas whose Raft member id has changed, so that they are reopened as the new member. Returns
    /// whether there were any.
    pub(super) fn close_superseded_replicas(&self, image: &Image) -> bool {
        if self.identity.is_none() {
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
            self.has_superseded.store(true, Ordering::Relaxed);
            if !partition.is_closed() {
                partition.close();
            }
            // The flusher may still touch the files while the partition is queued.
            if !partition.is_queued() {
                if !partition.is_placeholder() {
                    self.backoff.lock().mark_reopened(partition.id);
                }
                self.hosted.topics.remove(partition.id);
                // The partition may move away before its successor is opened.
                if let Some(observer) = self.observer.get() {
                    observer.reassigned(partition);
                }
            }
        }
        any
    }

    /// Retries closing superseded replicas, and removes the files of corrupt replicas that are no longer needed.
    pub(super) fn continue_member_changes(&self, image: &Image) {
        if !self.has_superseded.load(Ordering::Relaxed) || self.close_superseded_replicas(image) {
            return;
        }
        let in_dir = |any: bool, dir: &Arc<LogDir>| {
            std::io::Result::Ok(dir.is_stalled() || remove_corrupt_dirs(&*dir.disk, &dir.path, image)? || any)
        };
        match self.context.dirs.online().try_fold(false, in_dir) {
            Ok(false) if !self.backoff.lock().has_unopened() => self.has_superseded.store(false, Ordering::Relaxed),
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot remove the files of corrupt replicas; will retry"),
        }
    }
}
