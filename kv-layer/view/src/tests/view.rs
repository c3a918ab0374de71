//! A simulated view partition: its replicated log, its cleaner, and a leader that does what the broker's loop does.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{CHECKPOINT_KEY, Checkpoint, FoldContext, Mapper, Share, State, ViewRecord, Writer};

/// The view's `delete.retention.ms`.
pub(super) const TOMBSTONE_MS: i64 = 1_000;

/// Bugs injected into the simulated broker loop that drives the view logic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DriverBug {
    CheckpointInOwnBatch,
    /// A writer is used in a later epoch than its own.
    NoEpochCheck,
    /// A batch is appended although the log has changed since the fold.
    NoEndCheck,
    /// A new leader reads the checkpoint before the batches that it has inherited are committed.
    CheckpointReadTooEarly,
    /// The next fold begins before the previous batch is applied.
    FoldOverCommittedRows,
    AbortedApplied,
    MinOffsetOnUncommitted,
}

pub(super) struct OwnedRecord {
    pub(super) key: Bytes,
    pub(super) value: Option<Bytes>,
    header: Option<Bytes>,
}

impl OwnedRecord {
    pub(super) fn borrowed(&self) -> ViewRecord<'_> {
        ViewRecord {
            key: &self.key,
            value: self.value.as_deref(),
            header: self.header.as_deref(),
        }
    }
}

/// The records of the next batch, if there is one.
pub(super) fn fold(writer: &mut Writer, context: FoldContext<'_>) -> Option<Vec<OwnedRecord>> {
    let mut records = Vec::new();
    let mut keep = |record: ViewRecord<'_>| {
        records.push(OwnedRecord {
            key: Bytes::copy_from_slice(record.key),
            value: record.value.map(Bytes::copy_from_slice),
            header: record.header.map(Bytes::copy_from_slice),
        });
    };
    let batch = writer.fold(context, &mut keep).unwrap();
    assert_eq!(batch.is_none(), records.is_empty());
    batch.map(|_| records)
}

struct LogRecord {
    record: OwnedRecord,
    appended_ms: i64,
    /// A tombstone's delete horizon, set when the cleaner first sees it.
    horizon_ms: Option<i64>,
}

pub(super) struct Leader {
    pub(super) writer: Writer,
    /// In-flight responses, with their request times.
    pub(super) responses: Vec<(Share, i64)>,
    state: State,
    /// The number of batches applied to `state`.
    applied: usize,
    /// The log's length after this leader's last append.
    appended: usize,
}

pub(super) struct ViewLog {
    bug: Option<DriverBug>,
    batches: Vec<Vec<LogRecord>>,
    committed: usize,
    /// The committed rows and checkpoint, as a table has them.
    pub(super) rows: BTreeMap<Bytes, Bytes>,
    pub(super) checkpoint: Option<Checkpoint>,
    pub(super) leader: Option<Leader>,
    /// The value of `weir.view.resume`.
    pub(super) resume: i64,
    /// The committed tombstones of keys that had no row.
    pub(super) needless_tombstones: Vec<Bytes>,
    /// How far the leader's clock is ahead.
    pub(super) skew_ms: i64,
    /// The time of the replica's last `advance_tombstone_clock`, and the number of batches committed then.
    last_check: (i64, usize),
    tombstone_clock_ms: i64,
}

fn checkpoint_of(batch: &[LogRecord]) -> Option<Checkpoint> {
    let last = batch.last().filter(|it| it.record.key == CHECKPOINT_KEY)?;
    Some(Checkpoint::decode(last.record.header.as_ref()?).unwrap())
}

impl ViewLog {
    pub(super) fn new(bug: Option<DriverBug>) -> Self {
        ViewLog {
            bug,
            batches: Vec::new(),
            committed: 0,
            rows: BTreeMap::new(),
            checkpoint: None,
            leader: None,
            resume: 0,
            needless_tombstones: Vec::new(),
            skew_ms: 0,
            last_check: (0, 0),
            tombstone_clock_ms: 0,
        }
    }

    pub(super) fn uncommitted(&self) -> usize {
        self.batches.len() - self.committed
    }

    /// Commits one batch. Returns whether it had a checkpoint.
    pub(super) fn commit(&mut self) -> bool {
        let Some(batch) = self.batches.get(self.committed) else {
            return false;
        };
        self.committed += 1;
        for LogRecord { record, .. } in batch {
            let old = match &record.value {
                Some(value) => self.rows.insert(record.key.clone(), value.clone()),
                None => self.rows.remove(&record.key),
            };
            if old.is_none() && record.value.is_none() && !crate::is_reserved_key(&record.key) {
                self.needless_tombstones.push(record.key.clone());
            }
        }
        checkpoint_of(batch).map(|it| self.checkpoint = Some(it)).is_some()
    }

    /// Ends the epoch. The next leader has only `kept` of the uncommitted batches.
    pub(super) fn fail_over(&mut self, kept: usize, skew_ms: i64) {
        self.batches.truncate(self.committed + kept);
        self.skew_ms = skew_ms;
        match &mut self.leader {
            Some(leader) if self.bug == Some(DriverBug::NoEpochCheck) => leader.appended = self.batches.len(),
            _ => self.leader = None,
        }
    }

    /// Starts a writer from the cleaned log, as after a restart. A new leader calls this only after it has committed its log.
    pub(super) fn become_leader(
        &mut self,
        (mapper, index): (&Mapper, usize),
        source_partitions: usize,
        now_ms: i64,
    ) -> Result<(), String> {
        let mut leader = Leader {
            writer: Writer::new(None, source_partitions, now_ms + self.skew_ms),
            responses: Vec::new(),
            state: State::for_view(mapper, 7),
            applied: 0,
            appended: self.committed,
        };
        leader.catch_up(&self.batches[..self.committed]);
        let checkpoint = leader.state.checkpoint().map_err(|it| it.to_string())?;
        leader.writer = Writer::new(checkpoint, source_partitions, now_ms + self.skew_ms).for_partition(index as i32);
        if self.bug == Some(DriverBug::CheckpointReadTooEarly) {
            leader.appended = self.batches.len();
        }
        self.leader = Some(leader);
        Ok(())
    }

    pub(super) fn fold(&mut self, mapper: &Mapper, source: (usize, Option<i64>), now_ms: i64, max_bytes: usize) {
        let Some(leader) = &mut self.leader else { return };
        if self.committed < leader.appended && self.bug != Some(DriverBug::FoldOverCommittedRows) {
            return;
        }
        leader.catch_up(&self.batches[..self.committed.min(leader.appended)]);
        let now_ms = now_ms + self.skew_ms;
        let applied = self.batches[..leader.applied].iter().flatten().map(|it| &it.record);
        let context = FoldContext {
            mapper,
            state: &leader.state,
            read_row: &|key| {
                Ok(applied
                    .clone()
                    .rfind(|it| it.key == key)
                    .and_then(|it| it.value.clone()))
            },
            now_ms,
            source_partitions: source.0,
            source_tombstone_ms: source.1,
            resume: self.resume,
            max_bytes,
            is_awaited: now_ms % 2 == 0,
        };
        let Some(batch) = fold(&mut leader.writer, context) else {
            return;
        };
        if self.batches.len() != leader.appended && self.bug != Some(DriverBug::NoEndCheck) {
            self.leader = None;
            return;
        }
        let stored = |record| LogRecord {
            record,
            appended_ms: now_ms,
            horizon_ms: None,
        };
        let mut records: Vec<_> = batch.into_iter().map(stored).collect();
        if self.bug == Some(DriverBug::CheckpointInOwnBatch) && records.len() > 1 {
            self.batches.push(records.drain(..records.len() - 1).collect());
        }
        self.batches.push(records);
        leader.appended = self.batches.len();
    }

    /// The checkpoint that releases a waiting reader.
    pub(super) fn published(&self) -> Option<Checkpoint> {
        match self.bug == Some(DriverBug::MinOffsetOnUncommitted) {
            true => checkpoint_of(self.batches.last()?),
            false => self.checkpoint.clone(),
        }
    }

    /// Updates the time by which tombstones expire, as a replica does when it follows the log.
    pub(super) fn advance_tombstone_clock(&mut self, now_ms: i64) {
        let (absent_ms, seen) = std::mem::replace(&mut self.last_check, (now_ms, self.committed));
        if let Some(checkpoint) = self.checkpoint.as_ref().filter(|_| seen < self.committed) {
            self.tombstone_clock_ms = checkpoint.tombstone_clock_ms(absent_ms);
        }
        if let Some(leader) = &mut self.leader {
            leader.state.forget_tombstones(self.tombstone_clock_ms - TOMBSTONE_MS);
        }
    }

    /// Compacts as the broker's cleaner does. Returns how many tombstones have expired.
    pub(super) fn clean(&mut self, now_ms: i64) -> u64 {
        let (mut seen, mut dropped) = (Vec::new(), 0);
        // Clean only applied batches: a real replica applies a tombstone long before the cleaner can drop it.
        let end = self.leader.as_ref().map_or(self.committed, |it| it.applied);
        for batch in self.batches[..end].iter_mut().rev() {
            batch.retain_mut(|stored| {
                if seen.contains(&stored.record.key) {
                    return false;
                }
                seen.push(stored.record.key.clone());
                let has_expired = stored
                    .horizon_ms
                    .is_some_and(|it| it <= now_ms.min(self.tombstone_clock_ms));
                if stored.record.value.is_none() {
                    stored.horizon_ms.get_or_insert(now_ms + TOMBSTONE_MS);
                }
                dropped += u64::from(has_expired);
                !has_expired
            });
        }
        dropped
    }
}

impl Leader {
    fn catch_up(&mut self, committed: &[Vec<LogRecord>]) {
        for stored in committed[self.applied..].iter().flatten() {
            self.state.apply(stored.record.borrowed(), stored.appended_ms).unwrap();
        }
        self.applied = committed.len();
    }
}
