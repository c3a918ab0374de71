//! Scans for duplicates that predate a unique index. The leader of the first partition does it, on its own replicas and on the leaders
//! of the other partitions.
//!
//! Order: every partition checks its writes; the replicas catch up with all earlier writes; their indexes are merged. No check of a
//! write waits for this scan or depends on its result.

use std::sync::Arc;

use futures_util::future::try_join_all;
use model::Result;

use super::scan_source::ScanSource;
use crate::rpc::{DuplicateScanReply, DuplicateScanStep, unexpected_response};
use crate::runtime::yield_now;
use crate::store::{Blob, Constraint, UniqueState, ValueQuery, unavailable};
use crate::table::{Table, value_range};
use crate::write::unique::build::{Duplicates, MAX_REPORTED_DUPLICATES, RESCAN_MS, RETRY_MS};

/// An index entry.
struct Entry {
    value: Blob,
    partition: usize,
    offset: i64,
}

impl Table {
    /// The state of a constraint. Partition 0 reports it for the whole table.
    pub(crate) fn constraint_state(&self, constraint: &Constraint) -> UniqueState {
        let own = constraint.state.borrow().clone();
        match own == UniqueState::Ready && self.runs_duplicate_scan() {
            true => constraint.scan.state.borrow().clone(),
            false => own,
        }
    }

    /// Starts the duplicate scans that are due. The caller must not hold the gate.
    pub(crate) fn start_duplicate_scans(self: &Arc<Self>) {
        let constraints = self.uniques.0.load_full();
        for constraint in constraints.iter().filter(|constraint| self.is_scan_due(constraint)) {
            if std::mem::replace(&mut constraint.scan.task.lock().is_busy, true) {
                continue;
            }
            let has_failed = matches!(*constraint.scan.state.borrow(), UniqueState::Failed(_));
            let must_recheck = has_failed && self.scans_remotely();
            if has_failed && !must_recheck {
                constraint.scan.state.send_replace(UniqueState::Checked);
            }
            let (table, scanned) = (self.clone(), constraint.clone());
            let scan = async move {
                if must_recheck {
                    // `is_scan_due` has seen only the partitions on this node.
                    if table.has_known_duplicate(&scanned).await != Ok(false) {
                        scanned.scan.task.lock().is_busy = false;
                        return;
                    }
                    scanned.scan.state.send_replace(UniqueState::Checked);
                }
                table.finish_scan(&scanned, table.scan_duplicates(&scanned).await);
            };
            if let Err(error) = self.spawn_long_task("weir-unique", Box::pin(scan)) {
                self.finish_scan(constraint, Err(unavailable(error)));
            }
        }
    }

    /// Waits for the result of a duplicate scan, if this table runs it.
    pub(crate) async fn await_duplicate_scan(&self, constraint: &Constraint) {
        if self.runs_duplicate_scan() && constraint.is_enforced() {
            if let Some(own) = self.siblings.get().and_then(|siblings| siblings.this.upgrade()) {
                own.start_duplicate_scans();
            }
            if constraint.scan.task.lock().is_busy {
                // Cannot fail: the sender lives as long as the constraint.
                _ = constraint
                    .scan
                    .state
                    .subscribe()
                    .wait_for(UniqueState::is_finished)
                    .await;
            }
        }
    }

    fn runs_duplicate_scan(&self) -> bool {
        self.is_partitioned() && self.partition.id.partition == 0
    }

    fn is_scan_due(&self, constraint: &Constraint) -> bool {
        if !self.runs_duplicate_scan() || !self.is_ready_leader() || *constraint.state.borrow() != UniqueState::Ready {
            return false;
        }
        let (not_before, duplicates) = {
            let task = constraint.scan.task.lock();
            (task.not_before, task.duplicates.clone())
        };
        let is_duplicate = |value: &Vec<u8>| {
            let tables = self.opened_siblings().into_iter();
            let rows = tables.flat_map(|table| table.next_entries(&constraint.kind, value).0);
            rows.filter(|row| row.value == *value).count() > 1
        };
        let state = constraint.scan.state.borrow().clone();
        let is_needed = match state {
            UniqueState::Ready | UniqueState::Dropped => false,
            UniqueState::Failed(_) => !duplicates.iter().any(is_duplicate),
            UniqueState::Building { .. } | UniqueState::Checked => true,
        };
        is_needed && not_before <= self.node.clock().monotonic_ms()
    }

    fn finish_scan(&self, constraint: &Constraint, found: Result<Duplicates>) {
        let (mut task, now_ms) = (constraint.scan.task.lock(), self.node.clock().monotonic_ms());
        task.is_busy = false;
        constraint.scan.state.send_replace(match found {
            Ok(duplicates) if duplicates.messages.is_empty() => UniqueState::Ready,
            Ok(Duplicates { values, messages }) => {
                if values.is_empty() {
                    // Only a full scan can tell whether the cause is fixed.
                    task.not_before = now_ms + RESCAN_MS;
                }
                task.duplicates = values;
                self.log_duplicates(constraint);
                UniqueState::Failed(messages.join("; ").into())
            }
            Err(error) => {
                task.not_before = now_ms + RETRY_MS;
                UniqueState::Building {
                    writes_wait: false,
                    problem: Some(error.to_string().into()),
                }
            }
        });
    }

    async fn scan_duplicates(&self, constraint: &Constraint) -> Result<Duplicates> {
        let query = ValueQuery(vec![(constraint.id.clone(), Vec::new())]);
        self.query_siblings(&query, None).await?;
        let (mut sources, mut duplicates) = (Vec::new(), Duplicates::default());
        for id in self.partition_ids() {
            let source = self.scan_source(id).await?;
            let DuplicateScanReply::Prepared(unindexable) =
                source.request(constraint, DuplicateScanStep::Prepare).await?
            else {
                return Err(unexpected_response());
            };
            duplicates.messages.extend(unindexable);
            sources.push(source);
        }
        let mut rest = Some(value_range().start);
        while let Some(from) = rest.take()
            && duplicates.messages.len() < MAX_REPORTED_DUPLICATES
        {
            let entries;
            (entries, rest) = merge_entries(&sources, constraint, &from).await?;
            let by_value: Vec<_> = entries.chunk_by(|one, other| *one.value == *other.value).collect();
            for same in by_value {
                if let [one, other, ..] = same
                    && duplicates.messages.len() < MAX_REPORTED_DUPLICATES
                    && !report_if_duplicate(&sources, constraint, [one, other], &mut duplicates).await?
                {
                    rest = Some(one.value.to_vec());
                    break;
                }
            }
            yield_now().await;
        }
        Ok(duplicates)
    }

    /// Whether two rows still have a value that the last scan has reported.
    async fn has_known_duplicate(&self, constraint: &Constraint) -> Result<bool> {
        let sources = try_join_all(self.partition_ids().map(|id| self.scan_source(id))).await?;
        let values = constraint.scan.task.lock().duplicates.clone();
        for value in values {
            let (entries, _) = merge_entries(&sources, constraint, &value).await?;
            if entries.iter().filter(|entry| *entry.value == *value).count() > 1 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Merges the partitions' next entries by value, up to the end of the shortest page. Also returns where to continue.
async fn merge_entries(
    sources: &[ScanSource],
    constraint: &Constraint,
    from: &[u8],
) -> Result<(Vec<Entry>, Option<Vec<u8>>)> {
    let (mut entries, mut rest) = (Vec::new(), None::<Vec<u8>>);
    let pages = sources
        .iter()
        .map(|source| source.request(constraint, DuplicateScanStep::Entries(Blob::of(from))));
    for (partition, page) in try_join_all(pages).await?.into_iter().enumerate() {
        let DuplicateScanReply::Entries(found, next) = page else {
            return Err(unexpected_response());
        };
        entries.extend(found.into_iter().map(|(value, offset)| Entry {
            value,
            partition,
            offset,
        }));
        rest = rest.into_iter().chain(next.map(|next| next.to_vec())).min();
    }
    entries.retain(|entry| rest.as_ref().is_none_or(|rest| *entry.value < **rest));
    entries.sort_by(|one, other| one.value.0.cmp(&other.value.0));
    Ok((entries, rest))
}

/// Reports two rows if they share a value. `false` if one has changed meanwhile: the value may only have moved.
async fn report_if_duplicate(
    sources: &[ScanSource],
    constraint: &Constraint,
    pair: [&Entry; 2],
    duplicates: &mut Duplicates,
) -> Result<bool> {
    let mut rows = Vec::new();
    for entry in pair {
        let step = DuplicateScanStep::Verify(entry.value.clone(), entry.offset);
        match sources[entry.partition].request(constraint, step).await? {
            DuplicateScanReply::Changed => return Ok(false),
            DuplicateScanReply::NoValue => return Ok(true),
            DuplicateScanReply::Row(key, values) => rows.push((key, values)),
            _ => return Err(unexpected_response()),
        }
    }
    let ((one, both), (other, _)) = (&rows[0], &rows[1]);
    duplicates.add(pair[0].value.to_vec(), one, other, both);
    Ok(true)
}
