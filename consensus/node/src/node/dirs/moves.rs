//! A partition moves to another directory of its node while it serves (AlterReplicaLogDirs).
//!
//! Order: the journal has the wish, synced, before it is answered. The log is copied to `<partition>.<topic id>-future`. When little is
//! left the partition is closed, and the rest is copied; files and names are synced. Then the journal says that the log lies there; that
//! is synced, and decides. Who opens the partition does what is left ([`crate::store::partition::finish_move`]). A start before the decision removes
//! the copy, and begins again.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::journal::{GroupId, Home, Moving, Record, RecoveredJournal};

use super::copy::Copy;
use crate::base::log;
use crate::data_dir::partition_dir::{move_aside, topic_id_of};
use crate::metadata::image::Image;
use crate::node::Node;
use crate::store::dirs::{Dirs, LogDir};
use crate::store::partition::Partition;
use crate::store::partition::finish_move::future_of;

const LOG_TARGET: &str = "broker::node::dirs::moves";
/// The property that bounds the bytes a second of all moves of a node.
const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Bytes that are copied and synced in one step, at most; about so many are left for when the partition is closed.
const STEP_BYTES: u64 = 4 << 20;
/// Into how many steps the rate is cut.
const STEPS_PER_SECOND: u64 = 10;
/// No step is paid for with a longer pause: the rate may be raised meanwhile.
const MAX_PAUSE_US: u64 = 10_000_000;
/// So long a partition that is about to be closed may take to give its lead away, and to commit what it has taken.
const DRAIN: Duration = Duration::from_secs(2);

/// How far a move has come.
#[derive(Clone)]
pub struct Move {
    /// Where it goes.
    pub to: Arc<LogDir>,
    /// Bytes of batches that are there.
    pub bytes: u64,
    /// All below this offset is.
    pub offset: i64,
}

/// Why a partition does not move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveError {
    /// The node has no replica of it. One that comes is put there.
    NotHere,
    /// The directory is to get no partitions.
    Cordoned,
    /// The partition or the directory is out of service, there is no room, or the journal refuses.
    Storage,
}

/// The moves of a node.
#[derive(Default)]
pub(crate) struct Moves {
    wished: Mutex<BTreeMap<GroupId, Move>>,
    /// The rate allows no more before this, in microseconds of the monotonic clock.
    paid_until: AtomicU64,
}

/// What the one has at hand who brings partitions to a directory, one after the other.
#[derive(Default)]
pub(crate) struct Mover(Option<(GroupId, Copy)>);

impl Moves {
    /// Those that the life before has left.
    pub(crate) fn recall(&self, dirs: &Dirs, journal: &RecoveredJournal) {
        for (group, state) in &journal.groups {
            if let Moving::To(id) = state.home.moving
                && let Some(to) = dirs.online().find(|dir| dir.id == id)
            {
                self.wish(*group, to);
            }
        }
    }

    /// What was copied so far is paid for.
    #[cfg(test)]
    pub(super) fn forget_rate(&self) {
        self.paid_until.store(0, Ordering::Relaxed);
    }

    fn wish(&self, group: GroupId, to: &Arc<LogDir>) {
        let mut wished = self.wished.lock();
        if wished.get(&group).is_none_or(|known| known.to.id != to.id) {
            let (to, bytes, offset) = (to.clone(), 0, 0);
            wished.insert(group, Move { to, bytes, offset });
        }
    }
}

impl Node {
    /// Has each partition move to a directory. One that lies there stays, wherever it was to go. It waits for one sync of the journal.
    pub fn move_partitions(&self, wishes: &[(GroupId, Arc<LogDir>)]) -> Vec<Result<(), MoveError>> {
        let _nothing_changes = self.reconciler.applying.lock();
        let noted: Vec<_> = wishes.iter().map(|(group, to)| self.note_wish(*group, to)).collect();
        let synced = self.context.journal.sync().map(drop).map_err(|_| MoveError::Storage);
        noted.into_iter().map(|noted| noted.and(synced)).collect()
    }

    /// The partitions that are on their way.
    pub fn moves(&self) -> BTreeMap<GroupId, Move> {
        let mut moves = self.moves.wished.lock().clone();
        moves.retain(|_, it| !it.to.is_offline());
        moves
    }

    fn note_wish(&self, group: GroupId, to: &Arc<LogDir>) -> Result<(), MoveError> {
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
            preferred.insert(group, to.place);
            // Now and then, so that there are never many more than partitions.
            if preferred.len() > 2 * image.partition_count() {
                preferred.retain(|group, _| image.partition(*group).is_some());
            }
            return Err(MoveError::NotHere);
        };
        let (home, moving) = (self.context.journal.home(group), Moving::To(to.id));
        if stays {
            return self.call_off(group, home);
        }
        let is_on_its_way = home.moving == moving;
        let has_room = is_on_its_way
            || to
                .free_and_total()
                .is_ok_and(|(free, _)| free > partition.reader().size());
        if !has_room || home.moving == Moving::Arriving || partition.out_of_service().is_some() {
            return Err(MoveError::Storage);
        }
        let noted = self
            .context
            .journal
            .append(&[(group, Record::Home(Home { moving, ..home }))]);
        noted.map_err(|_| MoveError::Storage)?;
        self.moves.wish(group, to);
        if !is_on_its_way {
            log::info!(%partition, to = %to.path.display(), "moving the partition to another log directory");
        }
        Ok(())
    }

    /// The caller keeps the node's partitions from changing.
    fn call_off(&self, group: GroupId, home: Home) -> Result<(), MoveError> {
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
        self.moves.wished.lock().remove(&group);
        Ok(())
    }

    /// One step of the moves to a directory; whether there was one to take.
    pub(crate) fn move_on(&self, to: &Arc<LogDir>, Mover(at_hand): &mut Mover) -> bool {
        if let Some((_, copy)) = at_hand.take_if(|(group, _)| self.to_be_moved(*group, to).is_none()) {
            discard(to, &copy);
        }
        let next = match at_hand {
            Some((group, _)) => self.to_be_moved(*group, to),
            None => self.next_to_move(to),
        };
        let now_us = self.context.clock.monotonic_ms() * 1_000;
        let is_paid = self.moves.paid_until.load(Ordering::Relaxed) <= now_us;
        let Some(partition) = next.filter(|it| is_paid && !it.is_closed()) else {
            return false;
        };
        if let Err(error) = self.step(&partition, to, at_hand, now_us) {
            let is_worthless = self.give_up(&partition, to, &error);
            if let Some((_, copy)) = at_hand.take().filter(|_| is_worthless) {
                discard(to, &copy);
            }
        }
        true
    }

    /// A step has failed. Whether the copy may go: a decision that the journal has refused may be on its disk until it takes more.
    fn give_up(&self, partition: &Partition, to: &LogDir, error: &io::Error) -> bool {
        let _nothing_changes = self.reconciler.applying.lock();
        let home = self.context.journal.home(partition.id);
        // Of a partition that was deleted or opened anew meanwhile it is no failure.
        if home.moving != Moving::To(to.id) || (partition.is_closed() && !partition.is_leaving()) {
            return true;
        }
        log::error!(%partition, to = %to.path.display(), %error, "cannot move the partition; it stays in its current log directory");
        self.moves.wished.lock().remove(&partition.id);
        self.call_off(partition.id, home).is_ok()
    }

    fn next_to_move(&self, to: &LogDir) -> Option<Arc<Partition>> {
        let wished = self.moves.wished.lock();
        let groups: Vec<_> = wished
            .iter()
            .filter(|(_, it)| it.to.id == to.id)
            .map(|(group, _)| *group)
            .collect();
        drop(wished);
        groups.into_iter().find_map(|group| self.to_be_moved(group, to))
    }

    /// A partition that is to go there, and can. One that is out of service waits.
    fn to_be_moved(&self, group: GroupId, to: &LogDir) -> Option<Arc<Partition>> {
        let mut wished = self.moves.wished.lock();
        if self.context.journal.home(group).moving != Moving::To(to.id) {
            if wished.get(&group).is_some_and(|it| it.to.id == to.id) {
                wished.remove(&group);
            }
            return None;
        }
        wished.get(&group)?;
        drop(wished);
        let partition = self.hosted.topics.partition_by_id(group.topic_id, group.partition);
        partition.filter(|it| it.out_of_service().is_none())
    }

    fn step(
        &self,
        partition: &Arc<Partition>,
        to: &Arc<LogDir>,
        at_hand: &mut Option<(GroupId, Copy)>,
        now_us: u64,
    ) -> io::Result<()> {
        let (group, log) = (partition.id, partition.reader());
        let (_, copy) = match at_hand {
            Some(at_hand) => at_hand,
            None => {
                let dir = future_of(&to.of_partition(&partition.topic, group), group);
                at_hand.insert((group, Copy::begin(to.clone(), dir)?))
            }
        };
        let room = self.space.at(to);
        if !room.has_for(log.size().saturating_sub(copy.size())) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let rate = self.move_rate(&self.image());
        let budget = (rate / STEPS_PER_SECOND).clamp(1, STEP_BYTES);
        let bytes = copy.advance(log, budget)?;
        room.take(bytes as usize);
        self.moves.paid_until.fetch_max(now_us, Ordering::Relaxed);
        self.moves.paid_until.fetch_add(
            (bytes.saturating_mul(1_000_000) / rate).min(MAX_PAUSE_US),
            Ordering::Relaxed,
        );
        if let Some(known) = self.moves.wished.lock().get_mut(&group).filter(|it| it.to.id == to.id) {
            (known.bytes, known.offset) = (copy.size(), copy.reaches());
        }
        if bytes < budget && self.switch(partition, to, copy)? {
            *at_hand = None;
        }
        Ok(())
    }

    fn move_rate(&self, image: &Image) -> u64 {
        let rate = self
            .broker_overrides(image)
            .get(RATE)
            .and_then(|it| it.trim().parse().ok());
        rate.unwrap_or(u64::MAX).max(1)
    }

    /// Closes the partition, ends the copy, and opens the partition again: there, if all went well. Whether it did.
    pub(super) fn switch(&self, partition: &Arc<Partition>, to: &Arc<LogDir>, copy: &mut Copy) -> io::Result<bool> {
        let (group, journal) = (partition.id, &self.context.journal);
        if !self.clear_name(partition, to)? || !partition.begin_leaving() {
            return Ok(false);
        }
        let end = Instant::now() + DRAIN;
        let is_led_away = partition.leader_epoch().is_some()
            && partition.has_company()
            && partition.hand_over(None, self.context.clock.monotonic_ms());
        partition.sync_soon();
        self.flush_until(partition, || {
            let leads = partition.leader_epoch().is_some();
            let is_awaited = partition.uncommitted_end().is_some() && (leads || is_led_away);
            !(is_awaited || (leads && is_led_away) || (leads && partition.is_queued())) || Instant::now() >= end
        });
        // So that little is read when it is opened.
        self.flusher.of(partition.dir()).write_marks();
        partition.close();
        // While the flusher has it, it is not left alone.
        self.flush_until(partition, || !partition.is_queued());
        let copied = match partition.out_of_service() {
            Some(reason) => Err(io::Error::other(reason)),
            None => copy.end(partition.reader(), journal.is_replacing(group)),
        };
        let _nothing_changes = self.reconciler.applying.lock();
        if !self.still_has(partition) {
            // It was deleted, or has made way for another replica.
            return Ok(false);
        }
        let decided = copied.and_then(|()| match journal.home(group).moving == Moving::To(to.id) {
            true => {
                let (dir, moving) = (to.id, Moving::Arriving);
                let noted = journal.append(&[(group, Record::Home(Home { dir, moving }))]);
                noted.map(|_| true).map_err(io::Error::other)
            }
            false => Err(io::Error::other("the move was cancelled")),
        });
        self.reconciler.open_again(partition);
        if decided.is_ok() {
            self.moves.wished.lock().remove(&group);
            log::info!(%partition, to = %to.path.display(), "moved the partition to another log directory");
        }
        decided
    }

    /// Whether it is still the one that is found.
    fn still_has(&self, partition: &Arc<Partition>) -> bool {
        let found = self
            .hosted
            .topics
            .partition_by_id(partition.id.topic_id, partition.id.partition);
        found.is_some_and(|found| Arc::ptr_eq(&found, partition))
    }

    /// Puts aside what has the partition's name in the directory that it goes to. The end of the copy syncs that. `false`: the
    /// partition is gone, and the name may be that of one which serves, as of a topic that was made anew.
    fn clear_name(&self, partition: &Arc<Partition>, to: &LogDir) -> io::Result<bool> {
        let dir = to.of_partition(&partition.topic, partition.id);
        match to.disk.list(&dir) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
            Err(error) => return Err(error),
        }
        let _nothing_changes = self.reconciler.applying.lock();
        if !self.still_has(partition) {
            return Ok(false);
        }
        move_aside(&*to.disk, &dir, topic_id_of(&*to.disk, &dir)?, false).map(|()| true)
    }

    /// Waits, and does the partition's flushes where no thread does.
    fn flush_until(&self, partition: &Partition, is_done: impl Fn() -> bool) {
        let flusher = self.flusher.of(partition.dir());
        while !is_done() && !partition.dir().is_offline() {
            if flusher.has_threads() || !flusher.pass() {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }
}

fn discard(to: &LogDir, copy: &Copy) {
    if let Err(error) = to.disk.remove_dir_all(&copy.dir) {
        log::warn!(dir = %copy.dir.display(), %error, "cannot remove an unused partition copy; it stays until the next start");
    }
}
