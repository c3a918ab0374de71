//! Lists the pending work of tiered partitions for the [watchdog](crate::base::watchdog), from their committed pointers.

use std::sync::atomic::Ordering::Relaxed;

use tiered_storage::{CompactionOptions, Pointer};

use super::RemoteStatus;
use crate::base::watchdog::{Pending, Work};
use crate::node::Node;
use crate::node::pending_work::can_inspect_log;
use crate::store::partition::Partition;

const STALL_ADVICE: &str = "run `weir remote status`, and check the broker's log";
const TIERING_TOGGLE_STALLED: Work = Work {
    kind: "tiering_stalled",
    symptom: "the change of remote.storage.enable is not taking effect",
    advice: "check the broker's log; to disable tiering, every replica must be running and have disk space for all records; \
        if the only replica that had them all was lost, enable tiering again",
};
const UPLOAD_STALLED: Work = Work {
    kind: "upload_stalled",
    symptom: "segments are due but are not being uploaded",
    advice: STALL_ADVICE,
};
const COMPACTION_STALLED: Work = Work {
    kind: "compaction_stalled",
    symptom: "compaction of the remote log is due but is not advancing",
    advice: STALL_ADVICE,
};
const RETENTION_STALLED: Work = Work {
    kind: "retention_stalled",
    symptom: "expired remote segments are not being deleted",
    advice: STALL_ADVICE,
};

/// An outage of the store has its own warning, and may end by itself. It is a stall only after this time.
const STORE_OUTAGE_GRACE_MS: u64 = 600_000;
/// An idle log expires in steps that are shorter than `retention.ms` divided by this.
const IDLE_EXPIRY_GRACE_DIVISOR: i64 = 128;

impl Node {
    pub(in crate::node) fn pending_tiering(&self, wall_ms: i64) -> Vec<Pending> {
        let Some(tiering) = self.tiering.get() else {
            return Vec::new();
        };
        let (settings, topics) = (tiering.settings(), self.hosted.topics.load_full());
        let is_busy = tiering.slots.available() < settings.max_uploads
            || tiering.rounds.available_permits() == 0
            || tiering.compaction.available_permits() == 0
            || tiering.sweep.available_permits() == 0;
        let activity = if is_busy { tiering.runtime.monotonic_ms() } else { 0 };
        let led = topics
            .partitions()
            .filter(|it| it.leader_epoch().is_some() && can_inspect_log(it));
        let led = Vec::from_iter(led.filter_map(|it| Some((it, self.remote_status(it)?))));
        // In the worst case, one partition gets its turn to compact in each interval.
        let compacted = led.iter().filter(|(it, _)| it.settings().log.compact).count() as u64;
        let mut all = Vec::new();
        for (partition, status) in led {
            let rules = partition.remote_rules();
            let pending = match &status.pointer {
                Some(pointer) if rules.is_enabled => [
                    pending_upload(partition, pointer, &status),
                    pending_compaction(partition, pointer, wall_ms)
                        .map(|it| it.after(settings.interval_ms.saturating_mul(compacted.saturating_sub(1)))),
                    pending_retention(partition, pointer, wall_ms),
                ],
                _ if self.has_follower_catching_up(partition) => continue,
                _ => [Some(TIERING_TOGGLE_STALLED.at(rules.is_enabled.into())), None, None],
            };
            all.extend(pending.into_iter().flatten().map(|pending| {
                let pending = pending
                    .of(&partition.topic, partition.id.partition)
                    .after(settings.interval_ms);
                match status.upload_error {
                    Some(_) => pending.after(STORE_OUTAGE_GRACE_MS),
                    None if rules.is_enabled => pending.queued(activity),
                    // Replicas first copy the records that they lack.
                    None => pending.queued(activity + self.installs.activity.load(Relaxed)),
                }
            }));
        }
        all
    }
}

/// A closed segment is due after `remote.copy.lag.ms` at the latest, whatever its timestamps say.
fn pending_upload(partition: &Partition, pointer: &Pointer, status: &RemoteStatus) -> Option<Pending> {
    let rules = Some(partition.remote_rules()).filter(|it| !it.is_copy_disabled)?;
    let (marks, segments) = (partition.reader().watermarks(), partition.reader().segments());
    let from = pointer.end().max(status.local_start);
    let later = &segments[segments.partition_point(|it| it.base_offset() <= from)..];
    let delay_ms = match later.first() {
        Some(next) if next.base_offset() > marks.stable.offset => return None,
        Some(_) if rules.is_upload_due(0, later.iter().map(|it| it.size()).sum()) => 0,
        _ if status.lag_bytes > 0 => 0,
        Some(_) => u64::try_from(rules.copy_lag_ms).ok()?,
        None => return None,
    };
    Some(UPLOAD_STALLED.at(pointer.end()).after(delay_ms))
}

fn pending_compaction(partition: &Partition, pointer: &Pointer, now_ms: i64) -> Option<Pending> {
    let log = &partition.settings().log;
    let options = CompactionOptions {
        config: log.compaction,
        now_ms,
        map_bytes: 0,
        max_decompressed: 0,
    };
    // The pointer does not tell how much of the dirty part is old enough, so wait until all of it is.
    let min_lag_ms = log.compaction.min_lag_ms.max(0) as u64;
    let clean_bytes = pointer.all.bytes.saturating_sub(pointer.all.dirty_bytes);
    let position = pointer.all.dirty_since_ms.wrapping_add(clean_bytes as i64);
    (log.compact && options.is_due(pointer)).then(|| COMPACTION_STALLED.at(position).after(min_lag_ms))
}

fn pending_retention(partition: &Partition, pointer: &Pointer, now_ms: i64) -> Option<Pending> {
    let (log, first) = (&partition.settings().log, pointer.first);
    let is_too_old = log.retention_ms >= 0 && first.newest_ms < now_ms.saturating_sub(log.retention_ms);
    let is_too_large =
        u64::try_from(log.retention_bytes).is_ok_and(|max| pointer.all.bytes.saturating_sub(first.bytes) >= max);
    let delay_ms = match () {
        () if first.start == first.end => return None,
        () if first.end <= partition.committed_start()?.0 || (log.delete && is_too_large) => 0,
        () if log.delete && is_too_old => log.retention_ms / IDLE_EXPIRY_GRACE_DIVISOR,
        () => return None,
    };
    Some(RETENTION_STALLED.at(first.end).after(delay_ms as u64))
}
