//! Moves an online partition to another log directory of its node (AlterReplicaLogDirs).
//!
//! Order: the request is synced to the journal before the response. The log is copied to
//! `<partition>.<topic id>-future`. When little is left, the partition is closed, the rest is copied, and files and
//! directories are synced. Syncing the new location to the journal is the commit point. Reopening the partition
//! completes the move ([`crate::store::partition::finish_move`]). A restart before the commit point removes the copy
//! and starts over.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::journal::{GroupId, Home, Moving, Record, RecoveredJournal};

use super::copy::LogCopy;
use crate::data_dir::partition_dir::{dir_exists, remove_or_mark_stray, topic_id_of};
use crate::metadata::image::Image;
use crate::node::Node;
use crate::store::dirs::{Dirs, LogDir};
use crate::store::partition::Partition;
use crate::store::partition::finish_move::future_of;

/// Limits the combined bytes per second of all moves on a node.
const RATE_PROPERTY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The maximum bytes copied and synced per step. Also about the most that is copied while the partition is closed.
const STEP_BYTES: u64 = 4 << 20;
/// A throttled move copies one second's quota in this many steps.
const STEPS_PER_SECOND: u64 = 10;
/// Caps the throttle delay after a step, so that a raised rate takes effect soon.
const MAX_THROTTLE_DELAY_US: u64 = 10_000_000;
/// How long a partition may take to transfer leadership and commit pending writes before it is closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The progress of a move.
#[derive(Clone)]
pub struct Move {
    /// The target directory.
    pub to: Arc<LogDir>,
    /// Bytes copied so far.
    pub bytes: u64,
    /// All records below this offset have been copied.
    pub offset: i64,
}

/// Why a move was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveError {
    /// The node has no replica of the partition. A future replica will be created in the requested directory.
    NotHere,
    /// The directory accepts no new partitions.
    Cordoned,
    /// The partition or directory is out of service, the disk lacks space, or the journal write failed.
    Storage,
}

/// A node's pending moves between log directories.
#[derive(Default)]
pub(crate) struct PendingMoves {
    pending: Mutex<BTreeMap<GroupId, Move>>,
    /// Monotonic time before which the rate limit allows no copying.
    resume_at_us: AtomicU64,
}

/// The copy in progress to one directory. Partitions are moved there one at a time.
#[derive(Default)]
pub(crate) struct ActiveMove(Option<(GroupId, LogCopy)>);

impl PendingMoves {
    /// Resumes the unfinished moves recorded in the journal.
    pub(crate) fn restore(&self, dirs: &Dirs, journal: &RecoveredJournal) {
        for (group, state) in &journal.groups {
            if let Moving::To(id) = state.home.moving
                && let Some(to) = dirs.online().find(|dir| dir.id == id)
            {
                self.add(*group, to);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn reset_throttle(&self) {
        self.resume_at_us.store(0, Ordering::Relaxed);
    }

    fn add(&self, group: GroupId, to: &Arc<LogDir>) {
        let mut pending = self.pending.lock();
        if pending.get(&group).is_none_or(|entry| entry.to.id != to.id) {
            let (to, bytes, offset) = (to.clone(), 0, 0);
            pending.insert(group, Move { to, bytes, offset });
        }
    }
}

impl Node {
    /// Starts moving each partition to the given directory. Naming its current directory cancels a pending move. Blocks
    /// for one journal sync.
    pub fn move_partitions(&self, requests: &[(GroupId, Arc<LogDir>)]) -> Vec<Result<(), MoveError>> {
        let _apply_guard = self.reconciler.applying.lock();
        let recorded: Vec<_> = requests
            .iter()
            .map(|(group, to)| self.request_move(*group, to))
            .collect();
        let synced = self.context.journal.sync().map(drop).map_err(|_| MoveError::Storage);
        recorded.into_iter().map(|recorded| recorded.and(synced)).collect()
    }

    /// The moves in progress.
    pub fn moves(&self) -> BTreeMap<GroupId, Move> {
        let mut moves = self.moves.pending.lock().clone();
        moves.retain(|_, it| !it.to.is_offline());
        moves
    }

    fn request_move(&self, group: GroupId, to: &Arc<LogDir>) -> Result<(), MoveError> {
        let partition = self.hosted.topics.partition_by_id(group.topic_id, group.partition);
        let stays = partition.as_ref().is_some_and(|it| it.dir().id == to.id);
        if to.is_offline() {
            return Err(MoveError::Storage);
        }
        if !stays && self.is_cordoned(to) {
            return Err(MoveError::Cordoned);
        }
        let Some(partition) = partition else {
            let (mut preferred, image) = (self.reconciler.preferred.lock(), self.image());
            preferred.insert(group, to.index);
            // Prune deleted partitions occasionally, to bound the map.
            if preferred.len() > 2 * image.partition_count() {
                preferred.retain(|group, _| image.partition(*group).is_some());
            }
            return Err(MoveError::NotHere);
        };
        let (home, moving) = (self.context.journal.home(group), Moving::To(to.id));
        if stays {
            return self.cancel_move(group, home);
        }
        let is_moving = home.moving == moving;
        let has_space = is_moving
            || to
                .free_and_total()
                .is_ok_and(|(free, _)| free > partition.reader().size());
        if !has_space || home.moving == Moving::Arriving || partition.out_of_service().is_some() {
            return Err(MoveError::Storage);
        }
        let recorded = self
            .context
            .journal
            .append(&[(group, Record::Home(Home { moving, ..home }))]);
        recorded.map_err(|_| MoveError::Storage)?;
        self.moves.add(group, to);
        if !is_moving {
            tracing::info!(%partition, to = %to.path.display(), "moving the partition to another log directory");
        }
        Ok(())
    }

    /// The caller must hold the reconciler's `applying` lock.
    fn cancel_move(&self, group: GroupId, home: Home) -> Result<(), MoveError> {
        if matches!(home.moving, Moving::To(_)) {
            let stays = Record::Home(Home {
                moving: Moving::No,
                ..home
            });
            self.context
                .journal
                .append(&[(group, stays)])
                .map_err(|_| MoveError::Storage)?;
        }
        self.moves.pending.lock().remove(&group);
        Ok(())
    }

    /// Runs one step of the moves to a directory. Returns whether there was work.
    pub(crate) fn advance_moves(&self, to: &Arc<LogDir>, ActiveMove(current): &mut ActiveMove) -> bool {
        if let Some((_, copy)) = current.take_if(|(group, _)| self.movable_partition(*group, to).is_none()) {
            discard_copy(to, &copy);
        }
        let next = match current {
            Some((group, _)) => self.movable_partition(*group, to),
            None => self.next_to_move(to),
        };
        let now_us = self.context.clock.monotonic_ms() * 1_000;
        let has_quota = self.moves.resume_at_us.load(Ordering::Relaxed) <= now_us;
        let Some(partition) = next.filter(|it| has_quota && !it.is_closed()) else {
            return false;
        };
        if let Err(error) = self.copy_step(&partition, to, current, now_us) {
            let can_discard = self.abort_move(&partition, to, &error);
            if let Some((_, copy)) = current.take().filter(|_| can_discard) {
                discard_copy(to, &copy);
            }
        }
        true
    }

    /// Aborts a move after a failed step. Returns whether the copy can be removed: a commit record whose write failed
    /// may still be on disk until a later journal write succeeds.
    fn abort_move(&self, partition: &Partition, to: &LogDir, error: &io::Error) -> bool {
        let _apply_guard = self.reconciler.applying.lock();
        let home = self.context.journal.home(partition.id);
        // Not a failure if the partition was deleted or reopened meanwhile.
        if home.moving != Moving::To(to.id) || (partition.is_closed() && !partition.is_moving()) {
            return true;
        }
        tracing::error!(%partition, to = %to.path.display(), %error, "cannot move the partition; it stays in its current log directory");
        self.moves.pending.lock().remove(&partition.id);
        self.cancel_move(partition.id, home).is_ok()
    }

    fn next_to_move(&self, to: &LogDir) -> Option<Arc<Partition>> {
        let pending = self.moves.pending.lock();
        let groups: Vec<_> = pending
            .iter()
            .filter(|(_, it)| it.to.id == to.id)
            .map(|(group, _)| *group)
            .collect();
        drop(pending);
        groups.into_iter().find_map(|group| self.movable_partition(group, to))
    }

    /// Returns the partition if it has a pending move to `to` and is in service.
    fn movable_partition(&self, group: GroupId, to: &LogDir) -> Option<Arc<Partition>> {
        let mut pending = self.moves.pending.lock();
        if self.context.journal.home(group).moving != Moving::To(to.id) {
            if pending.get(&group).is_some_and(|it| it.to.id == to.id) {
                pending.remove(&group);
            }
            return None;
        }
        pending.get(&group)?;
        drop(pending);
        let partition = self.hosted.topics.partition_by_id(group.topic_id, group.partition);
        partition.filter(|it| it.out_of_service().is_none())
    }

    fn copy_step(
        &self,
        partition: &Arc<Partition>,
        to: &Arc<LogDir>,
        current: &mut Option<(GroupId, LogCopy)>,
        now_us: u64,
    ) -> io::Result<()> {
        let (group, log) = (partition.id, partition.reader());
        let (_, copy) = match current {
            Some(current) => current,
            None => {
                let dir = future_of(&to.partition_path(&partition.topic, group), group);
                current.insert((group, LogCopy::begin(to.clone(), dir)?))
            }
        };
        let space = self.space.of_dir(to);
        if !space.can_fit(log.size().saturating_sub(copy.size())) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let rate = self.move_rate(&self.image());
        let budget = (rate / STEPS_PER_SECOND).clamp(1, STEP_BYTES);
        let bytes = copy.advance(log, budget)?;
        space.consume(bytes as usize);
        self.moves.resume_at_us.fetch_max(now_us, Ordering::Relaxed);
        self.moves.resume_at_us.fetch_add(
            (bytes.saturating_mul(1_000_000) / rate).min(MAX_THROTTLE_DELAY_US),
            Ordering::Relaxed,
        );
        if let Some(entry) = self.moves.pending.lock().get_mut(&group).filter(|it| it.to.id == to.id) {
            (entry.bytes, entry.offset) = (copy.size(), copy.copied_offset());
        }
        if bytes < budget && self.switch_dir(partition, to, copy)? {
            *current = None;
        }
        Ok(())
    }

    fn move_rate(&self, image: &Image) -> u64 {
        let rate = self
            .broker_overrides(image)
            .get(RATE_PROPERTY)
            .and_then(|it| it.trim().parse().ok());
        rate.unwrap_or(u64::MAX).max(1)
    }

    /// Closes the partition, finishes the copy, and reopens the partition, on success in the new directory. Returns
    /// whether it moved.
    pub(super) fn switch_dir(
        &self,
        partition: &Arc<Partition>,
        to: &Arc<LogDir>,
        copy: &mut LogCopy,
    ) -> io::Result<bool> {
        let (group, journal) = (partition.id, &self.context.journal);
        if !self.clear_target_path(partition, to)? || !partition.begin_move() {
            return Ok(false);
        }
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let is_transferring = partition.leader_epoch().is_some()
            && partition.may_be_replicated()
            && partition.transfer_leader(None, self.context.clock.monotonic_ms());
        partition.sync_soon();
        self.flush_until(partition, || {
            let leads = partition.leader_epoch().is_some();
            let is_awaited = partition.uncommitted_end().is_some() && (leads || is_transferring);
            !(is_awaited || (leads && is_transferring) || (leads && partition.is_queued()))
                || Instant::now() >= deadline
        });
        // Record progress, so that reopening has little to recover.
        self.flusher.for_dir(partition.dir()).write_recovery_points();
        partition.close();
        // The flusher may still touch the files while the partition is queued.
        self.flush_until(partition, || !partition.is_queued());
        let copied = match partition.out_of_service() {
            Some(reason) => Err(io::Error::other(reason)),
            None => copy.finish(partition.reader(), journal.is_replacing(group)),
        };
        let _apply_guard = self.reconciler.applying.lock();
        if !self.still_hosts(partition) {
            // The replica was deleted or replaced.
            return Ok(false);
        }
        let committed = copied.and_then(|()| match journal.home(group).moving == Moving::To(to.id) {
            true => {
                let (dir, moving) = (to.id, Moving::Arriving);
                let recorded = journal.append(&[(group, Record::Home(Home { dir, moving }))]);
                recorded.map(|_| true).map_err(io::Error::other)
            }
            false => Err(io::Error::other("the move was cancelled")),
        });
        self.reconciler.reopen_moved_partition(partition);
        if committed.is_ok() {
            self.moves.pending.lock().remove(&group);
            tracing::info!(%partition, to = %to.path.display(), "moved the partition to another log directory");
        }
        committed
    }

    /// Whether this instance of the partition is still in the topic map.
    fn still_hosts(&self, partition: &Arc<Partition>) -> bool {
        let topics = self.hosted.topics.load();
        topics
            .partition(partition.id)
            .is_some_and(|it| Arc::ptr_eq(it, partition))
    }

    /// Renames any directory that has the partition's name in the target; finishing the copy syncs the rename. Returns
    /// `false` if the partition is gone, since the name may then belong to a live partition of a recreated topic.
    fn clear_target_path(&self, partition: &Arc<Partition>, to: &LogDir) -> io::Result<bool> {
        let dir = to.partition_path(&partition.topic, partition.id);
        if !dir_exists(&*to.disk, &dir)? {
            return Ok(true);
        }
        let _apply_guard = self.reconciler.applying.lock();
        if !self.still_hosts(partition) {
            return Ok(false);
        }
        remove_or_mark_stray(&*to.disk, &dir, topic_id_of(&*to.disk, &dir)?, false).map(|()| true)
    }

    /// Waits for `is_done`, running flush passes itself if there are no flusher threads.
    fn flush_until(&self, partition: &Partition, is_done: impl Fn() -> bool) {
        let flusher = self.flusher.for_dir(partition.dir());
        while !is_done() && !partition.dir().is_offline() {
            if flusher.has_threads() || !flusher.pass() {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }
}

fn discard_copy(to: &LogDir, copy: &LogCopy) {
    if let Err(error) = to.disk.remove_dir_all(&copy.dir) {
        tracing::warn!(dir = %copy.dir.display(), %error, "cannot remove an unused partition copy; it stays until the next start");
    }
}
