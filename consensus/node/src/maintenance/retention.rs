//! Retention: removes expired segments, and segments below a log start set by DeleteRecords. A tiered partition only
//! loses segments that are uploaded or below the log start.
//!
//! Order: the controller [confirms](crate::base::metadata_lease) the settings; the first retained segment and its
//! directory entry are synced; the journal records the removal; the old segments are removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::journal::{GroupId, Record};
use storage::log::{LocalRetention, LogConfig};
use weir_settings::RemoteRules;

use super::IdleCleanup;
use super::segment_changes::SegmentChanges;
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::LogDir;
use crate::store::flush::Flusher;
use crate::store::journal::JournalExt;
use crate::store::partition::{HostedPartitions, Partition};

/// Removes expired segments.
pub(crate) struct Retention {
    pub(super) context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    pub(super) flusher: Arc<Flusher>,
    removals: Arc<Removals>,
    segments: Arc<SegmentChanges>,
    idle: Arc<IdleCleanup>,
    /// Decisions whose settings are not confirmed yet.
    unconfirmed: Mutex<BTreeMap<GroupId, PendingExpiry>>,
    /// Partitions with expired segments, and the base offset of the first retained segment.
    to_trim: Mutex<BTreeMap<GroupId, (Arc<Partition>, i64)>>,
}

/// The segments below `base` had expired at `decided_ms`, according to `config`.
struct PendingExpiry {
    partition: Arc<Partition>,
    base: i64,
    config: (Arc<LogConfig>, RemoteRules),
    decided_ms: u64,
}

impl Retention {
    pub(crate) fn new(
        flusher: Arc<Flusher>,
        removals: Arc<Removals>,
        segments: Arc<SegmentChanges>,
        idle: Arc<IdleCleanup>,
    ) -> Self {
        Retention {
            context: flusher.context.clone(),
            hosted: flusher.hosted.clone(),
            flusher,
            removals,
            segments,
            idle,
            unconfirmed: Mutex::default(),
            to_trim: Mutex::default(),
        }
    }

    /// Cancels the scheduled removal of uploaded segments, and returns the first local offset. `None` while segments are being removed
    /// or replaced.
    pub(crate) fn keep_uploaded_segments(&self, partition: &Partition) -> Option<i64> {
        let _no_removal = self.segments.try_lock(partition.dir())?;
        let (start, mut to_trim) = (partition.start_offset(), self.to_trim.lock());
        if to_trim.get(&partition.id).is_some_and(|(_, base)| *base > start) {
            to_trim.remove(&partition.id);
        }
        Some(start)
    }

    /// Schedules the removal of the segments below `base`, merged with any removal already scheduled for the partition.
    fn schedule_segment_removal(&self, partition: &Arc<Partition>, base: i64) {
        let mut to_trim = self.to_trim.lock();
        let decided = to_trim.entry(partition.id).or_insert((partition.clone(), base));
        *decided = (partition.clone(), base.max(decided.1));
    }

    /// Schedules the removal of the segments below the log start offset, which must be the base offset of a segment.
    pub(crate) fn remove_below_start(&self, partition: &Arc<Partition>) {
        let (segments, start) = (partition.reader().segments(), partition.reader().start_offset());
        if segments.first().is_some_and(|first| first.base_offset() < start) {
            self.schedule_segment_removal(partition, start);
        }
    }

    /// Finds the expired segments in a directory. They are removed after syncing reaches the first retained segment.
    pub(crate) fn run(&self, dir: &LogDir) {
        let now = self.segments.expiry_clock_ms();
        // The logs were opened before the cluster time was known.
        self.idle.adjust_for_clock_jump();
        self.schedule_confirmed_expiries();
        for partition in self.hosted.topics.load_full().partitions_in(dir) {
            self.plan_expiry(partition, now, |local| local);
        }
        self.remove_scheduled_segments(dir);
    }

    /// Expires the oldest uploaded segments of each tiered partition in a directory, regardless of `local.retention.*`.
    /// Each partition loses its first segment, or more if they fit in `wanted_bytes`. Returns whether the directory has
    /// such partitions.
    pub(crate) fn expire_uploaded_segments(&self, dir: &LogDir, wanted_bytes: u64) -> bool {
        let mut has_tiered = false;
        for partition in self.hosted.topics.load_full().partitions_in(dir) {
            let rules = partition.remote_rules();
            if partition.remote_pointer().is_none() || !rules.is_enabled || rules.is_table {
                continue;
            }
            has_tiered = true;
            let first_bytes = partition.reader().segments().first().map_or(0, |it| it.size());
            self.plan_expiry(partition, self.segments.expiry_clock_ms(), |local| LocalRetention {
                bytes: partition.reader().size().saturating_sub(first_bytes.max(wanted_bytes)) as i64,
                ..local
            });
        }
        has_tiered
    }

    fn plan_expiry(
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
                // Only local copies of uploaded segments are removed, so the time need not be agreed.
                Some(_) => self.context.clock.wall_ms(),
                // At time 0 nothing has expired, so only `retention.bytes` applies.
                None => 0,
            });
            let base = replica.expired_before(now_ms, local)?;
            if let Some((base, local)) = base.zip(local) {
                assert!(
                    base <= local.uploaded_end.max(replica.reader().start_offset()),
                    "{partition} would lose records below {base} that are neither uploaded nor deleted"
                );
            }
            Ok(base.map(|base| (base, (partition.settings().log.clone(), rules))))
        });
        if let Some((base, config)) = decided.flatten() {
            self.flusher.sync_segments(partition);
            let expiry = PendingExpiry {
                partition: partition.clone(),
                base,
                config,
                decided_ms: self.context.clock.monotonic_ms(),
            };
            // Keep a pending decision. If each check replaced it, frequent checks would keep it from ever being
            // confirmed.
            self.unconfirmed.lock().entry(partition.id).or_insert(expiry);
        }
    }

    /// Schedules the confirmed decisions, and drops those whose settings turned out to have changed.
    fn schedule_confirmed_expiries(&self) {
        let is_confirmed = |_: &GroupId, it: &mut PendingExpiry| self.context.lease.poll_confirmed_after(it.decided_ms);
        let confirmed: Vec<_> = self.unconfirmed.lock().extract_if(.., is_confirmed).collect();
        for (_, expiry) in confirmed {
            if (expiry.partition.settings().log.clone(), expiry.partition.remote_rules()) == expiry.config {
                self.schedule_segment_removal(&expiry.partition, expiry.base);
            }
        }
    }

    /// Removes the expired segments whose successor is durable, with a single journal sync.
    pub(crate) fn remove_scheduled_segments(&self, dir: &LogDir) {
        self.schedule_confirmed_expiries();
        let _no_replacement = self.segments.lock(dir);
        let is_in_dir = |_: &GroupId, (it, _): &mut (Arc<Partition>, i64)| it.dir().index == dir.index;
        let waiting: BTreeMap<_, _> = self.to_trim.lock().extract_if(.., is_in_dir).collect();
        let mut recorded = Vec::new();
        for (partition, base) in waiting.into_values() {
            match self.record_removal(&partition, base) {
                Ok(RemovalOutcome::Recorded) => recorded.push((partition, base)),
                Ok(RemovalOutcome::Stale) => {}
                Ok(RemovalOutcome::NeedsFlush) if partition.is_closed() || partition.out_of_service().is_some() => {}
                Ok(RemovalOutcome::NeedsFlush) => {
                    self.flusher.sync_segments(&partition);
                    self.schedule_segment_removal(&partition, base);
                }
                Err(error) => {
                    if let Some(repeated) = self.context.rate_limit_log("expired segments", &error) {
                        tracing::error!(%partition, error, repeated, "cannot remove expired segments");
                    }
                }
            }
        }
        if recorded.is_empty() {
            return;
        }
        if let Err(error) = self.context.journal.sync() {
            if let Some(repeated) = self.context.rate_limit_log("expired segments", &error) {
                tracing::error!(%error, repeated, "cannot remove expired segments");
            }
            return;
        }
        for (partition, base) in recorded {
            self.remove_segments(&partition, base);
        }
    }

    /// Step one of a removal: after the first retained segment and its directory entry are synced, appends its anchor,
    /// a progress mark within it, and the removal to the journal. Files are removed only after the journal is synced.
    /// Otherwise a crash could leave a mark in a deleted segment, which counts as corruption, or an arbitrary subset of
    /// the old segments with no record of the removal.
    fn record_removal(&self, partition: &Arc<Partition>, base: i64) -> Result<RemovalOutcome, String> {
        let segments = partition.reader().segments();
        let exists = segments.iter().any(|segment| segment.base_offset() == base);
        if !exists {
            // Compaction merged the segment into another, so retention must be re-evaluated.
            return Ok(RemovalOutcome::Stale);
        }
        let recorded = partition.with_replica(|replica| {
            // The decision may be older than the hold.
            if partition.holds_segments() && base > partition.start_offset() {
                return Ok(Ok(RemovalOutcome::Stale));
            }
            let Some(synced) = replica.synced_end().filter(|end| end.segment_base >= base) else {
                return Ok(Ok(RemovalOutcome::NeedsFlush));
            };
            if !replica.with_log(|log| log.remembers_producers(base, synced.offset))? {
                return Ok(Ok(RemovalOutcome::NeedsFlush));
            }
            let Some(mut records) = replica.anchor_for(base) else {
                return Ok(Err("the journal has no anchor for the new first segment".to_string()));
            };
            records.extend(replica.take_mark());
            records.push(Record::AnchorsDropped { below: base });
            let recorded = self.context.journal.append_with_mark(replica, records);
            Ok(recorded.map(|()| RemovalOutcome::Recorded).map_err(|it| it.to_string()))
        });
        recorded.unwrap_or(Ok(RemovalOutcome::NeedsFlush))
    }

    /// Step two of a removal. The journal must have been synced.
    fn remove_segments(&self, partition: &Arc<Partition>, base: i64) {
        let Some(old_files) = partition.with_replica(|replica| replica.remove_before(base)) else {
            return;
        };
        self.removals.remove_files(partition, old_files);
        match partition.remote_pointer() {
            Some(_) => tracing::info!(%partition, local_start_offset = base, "removing local segments of a tiered log"),
            None => tracing::info!(%partition, log_start_offset = base, "removing expired segments"),
        }
    }
}

/// The outcome of `record_removal`.
enum RemovalOutcome {
    Recorded,
    NeedsFlush,
    /// The segments or the remote log's pointer have changed, so retention must be re-evaluated.
    Stale,
}
