//! Retention: segments whose records have expired go, and those below a log start that was moved by request. Of a tiered
//! partition only those go that are uploaded or below the log start.
//!
//! Order: the controller [confirms](crate::base::metadata_lease) the settings; the segment that stays is synced, and its name; then the
//! journal is told; then the old ones go.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::journal::{GroupId, Record};
use storage::log::{LocalRetention, LogConfig};

use super::Idle;
use super::segment_changes::Segments;
use crate::base::log;
use crate::config::RemoteRules;
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::LogDir;
use crate::store::flush::Flusher;
use crate::store::partition::{HostedPartitions, Partition};

const LOG_TARGET: &str = "broker::node::upkeep::retention";

/// Removes what has expired.
pub(crate) struct Retention {
    pub(super) context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    pub(super) flusher: Arc<Flusher>,
    removals: Arc<Removals>,
    segments: Arc<Segments>,
    idle: Arc<Idle>,
    /// Decisions whose settings are not confirmed yet.
    unconfirmed: Mutex<BTreeMap<GroupId, Expiry>>,
    /// Partitions with expired segments, and the base offset of the first that stays.
    to_trim: Mutex<BTreeMap<GroupId, (Arc<Partition>, i64)>>,
}

/// The segments below `base` had expired at `decided_ms`, according to `config`.
struct Expiry {
    partition: Arc<Partition>,
    base: i64,
    config: (Arc<LogConfig>, RemoteRules),
    decided_ms: u64,
}

impl Retention {
    pub(crate) fn new(
        hosted: Arc<HostedPartitions>,
        flusher: Arc<Flusher>,
        removals: Arc<Removals>,
        segments: Arc<Segments>,
        idle: Arc<Idle>,
    ) -> Self {
        Retention {
            context: flusher.context().clone(),
            hosted,
            flusher,
            removals,
            segments,
            idle,
            unconfirmed: Mutex::default(),
            to_trim: Mutex::default(),
        }
    }

    /// See [`Segments::expiry_ms`].
    pub(crate) fn expiry_ms(&self) -> Option<i64> {
        self.segments.expiry_ms()
    }

    /// Cancels the scheduled removal of uploaded segments, and returns the first local offset. `None` while segments are being removed
    /// or replaced.
    pub(crate) fn keep_uploaded(&self, partition: &Partition) -> Option<i64> {
        let _no_removal = self.segments.try_change(partition.dir())?;
        let (start, mut to_trim) = (partition.start_offset(), self.to_trim.lock());
        if to_trim.get(&partition.id).is_some_and(|(_, base)| *base > start) {
            to_trim.remove(&partition.id);
        }
        Some(start)
    }

    /// The segments below `base` are to go. What was decided before for the partition is part of that.
    fn trim_later(&self, partition: &Arc<Partition>, base: i64) {
        let mut to_trim = self.to_trim.lock();
        let decided = to_trim.entry(partition.id).or_insert((partition.clone(), base));
        *decided = (partition.clone(), base.max(decided.1));
    }

    /// Schedules the removal of the segments below the log start offset, which must be the base offset of a segment.
    pub(crate) fn remove_below_start(&self, partition: &Arc<Partition>) {
        let (segments, start) = (partition.reader().segments(), partition.reader().start_offset());
        if segments.first().is_some_and(|first| first.base_offset() < start) {
            self.trim_later(partition, start);
        }
    }

    /// Decides which segments have expired in a directory. They go once the log is synced into the segment that stays.
    pub(crate) fn run(&self, dir: &LogDir) {
        let now = self.expiry_ms();
        // The logs were opened before the cluster time was known.
        self.idle.producers_follow_clock();
        self.take_confirmed();
        for partition in self.hosted.topics.load_full().partitions_in(dir) {
            self.decide(partition, now, |local| local);
        }
        self.trim(dir);
    }

    /// Expires the oldest uploaded segments of each tiered partition in a directory, whatever `local.retention.*` says: one, or up to
    /// `wanted_bytes`. Returns whether the directory has such partitions.
    pub(crate) fn expire_uploaded(&self, dir: &LogDir, wanted_bytes: u64) -> bool {
        let mut has_tiered = false;
        for partition in self.hosted.topics.load_full().partitions_in(dir) {
            let rules = partition.remote_rules();
            if partition.remote_pointer().is_none() || !rules.is_enabled || rules.is_table {
                continue;
            }
            has_tiered = true;
            let first_bytes = partition.reader().segments().first().map_or(0, |it| it.size());
            self.decide(partition, self.expiry_ms(), |local| LocalRetention {
                bytes: partition.reader().size().saturating_sub(first_bytes.max(wanted_bytes)) as i64,
                ..local
            });
        }
        has_tiered
    }

    fn decide(
        &self,
        partition: &Arc<Partition>,
        now_ms: Option<i64>,
        limits: impl FnOnce(LocalRetention) -> LocalRetention,
    ) {
        // Settings and the pointer change under the replica's lock.
        let decided = partition.with_replica(|replica| {
            let rules = partition.remote_rules();
            let local = partition.local_retention(&rules).map(limits);
            let now_ms = now_ms.unwrap_or_else(|| match local {
                // Only copies of uploaded segments go.
                Some(_) => self.context.clock.wall_ms(),
                // Nothing is old at this time, so only `retention.bytes` applies.
                None => 0,
            });
            let base = replica.expired_locally_before(now_ms, local)?;
            Ok(base.map(|base| (base, (partition.settings().log.clone(), rules))))
        });
        if let Some((base, config)) = decided.flatten() {
            self.flusher.sync_segments(partition);
            let expiry = Expiry {
                partition: partition.clone(),
                base,
                config,
                decided_ms: self.context.clock.monotonic_ms(),
            };
            // Keep the earlier decision, or frequent checks would always be ahead of their confirmation.
            self.unconfirmed.lock().entry(partition.id).or_insert(expiry);
        }
    }

    /// Schedules the confirmed decisions, and drops those whose settings turned out to have changed.
    fn take_confirmed(&self) {
        let is_confirmed = |_: &GroupId, it: &mut Expiry| self.context.lease.confirms(it.decided_ms);
        let confirmed: Vec<_> = self.unconfirmed.lock().extract_if(.., is_confirmed).collect();
        for (_, expiry) in confirmed {
            if (expiry.partition.settings().log.clone(), expiry.partition.remote_rules()) == expiry.config {
                self.trim_later(&expiry.partition, expiry.base);
            }
        }
    }

    /// Removes expired segments where the successor is durable: one sync of the journal for all.
    pub(crate) fn trim(&self, dir: &LogDir) {
        self.take_confirmed();
        let _no_replacement = self.segments.change(dir);
        let is_there = |_: &GroupId, (it, _): &mut (Arc<Partition>, i64)| it.dir().place == dir.place;
        let waiting: BTreeMap<_, _> = self.to_trim.lock().extract_if(.., is_there).collect();
        let mut noted = Vec::new();
        for (partition, base) in waiting.into_values() {
            match self.note_removal(&partition, base) {
                Ok(Removal::Noted) => noted.push((partition, base)),
                Ok(Removal::Undecided) => {}
                Ok(Removal::Later) if partition.is_closed() || partition.out_of_service().is_some() => {}
                Ok(Removal::Later) => {
                    self.flusher.sync_segments(&partition);
                    self.trim_later(&partition, base);
                }
                Err(error) => {
                    if let Some(repeated) = self.context.may_say("expired segments", &error) {
                        log::error!(%partition, error, repeated, "cannot remove expired segments");
                    }
                }
            }
        }
        if noted.is_empty() {
            return;
        }
        if let Err(error) = self.context.journal.sync() {
            if let Some(repeated) = self.context.may_say("expired segments", &error) {
                log::error!(%error, repeated, "cannot remove expired segments");
            }
            return;
        }
        for (partition, base) in noted {
            self.remove_segments(&partition, base);
        }
    }

    /// The first step of a removal. Order: the segment that stays is synced, and its name;
    /// then the journal has its anchor, a mark in it, and that those before it are dropped, synced; then the old ones go.
    /// Otherwise a crash could leave a mark in a segment that is gone, which is damage, or any of the old ones, and nobody
    /// would know that the others are to go as well.
    fn note_removal(&self, partition: &Arc<Partition>, base: i64) -> Result<Removal, String> {
        let segments = partition.reader().segments();
        let stays = segments.iter().any(|segment| segment.base_offset() == base);
        if !stays {
            // The cleaner has made it part of another: retention decides again.
            return Ok(Removal::Undecided);
        }
        let noted = partition.with_replica(|replica| {
            let Some(synced) = replica.synced_end().filter(|end| end.segment_base >= base) else {
                return Ok(None);
            };
            if !replica.with_log(|log| log.remembers_producers(base, synced.offset))? {
                return Ok(None);
            }
            let Some(anchor) = replica.anchor_for(base) else {
                return Ok(Some(Err(
                    "the journal has no anchor for the new first segment".to_string()
                )));
            };
            let records: Vec<_> = anchor
                .into_iter()
                .chain(replica.take_mark())
                .chain([Record::AnchorsDropped { below: base }])
                .map(|record| (partition.id, record))
                .collect();
            let noted = self.context.journal.append(&records);
            if noted.is_err() {
                replica.mark_refused();
            }
            Ok(Some(noted.map_err(|error| error.to_string())))
        });
        match noted.flatten() {
            Some(noted) => noted.map(|_| Removal::Noted),
            None => Ok(Removal::Later),
        }
    }

    /// The second step: the journal is synced.
    fn remove_segments(&self, partition: &Arc<Partition>, base: i64) {
        let Some(aside) = partition.with_replica(|replica| replica.remove_before(base)) else {
            return;
        };
        self.removals.remove_files(partition, aside);
        match partition.remote_pointer() {
            Some(_) => log::info!(%partition, local_start_offset = base, "removing local segments of a tiered log"),
            None => log::info!(%partition, log_start_offset = base, "removing expired segments"),
        }
    }
}

/// The first step of a removal.
enum Removal {
    /// The journal was told.
    Noted,
    /// It has to wait for a flush.
    Later,
    /// It has to be decided anew.
    Undecided,
}
