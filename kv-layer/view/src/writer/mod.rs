//! The leader's side of a view partition: folds shares into batches, and decides when the view stops.
//!
//! A writer lives within one leader epoch. Its caller appends each [`Batch`] atomically, only if the epoch and the log's end are unchanged,
//! and applies it to the [`State`] before the next fold. After any failure it discards the writer.

mod derived;
mod output;
mod problem;
mod source_row;
mod upserts;

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

use crate::checkpoint::MAX_RECENT_SKIPS;
use crate::progress::Progress;
use crate::{
    AwaitedSchema, CHECKPOINT_KEY, Change, ChangeKind, Checkpoint, Definition, Loss, Mapper, OnError, Paused, Position,
    Share, Skip, State, Stop, ViewRecord,
};
use output::Output;
use problem::Problem;

/// How often a checkpoint is written if the positions advance but no rows change.
const PROGRESS_CHECKPOINT_INTERVAL_MS: i64 = 1_000;
/// How often an idle view writes its caught-up time.
const IDLE_CHECKPOINT_INTERVAL_MS: i64 = 60_000;

/// The state of a view partition's leader, including progress that is not yet in the log.
#[derive(Debug)]
pub struct Writer {
    draft: Checkpoint,
    /// The last checkpoint in the log, and when this writer appended or found it.
    written: Option<(Checkpoint, i64)>,
    /// Received shares that are not fully applied yet, each with its request time.
    input: VecDeque<(Share, i64)>,
    /// One for each source partition.
    progress: Vec<Progress>,
    view_partition: i32,
    /// The source key at which the truncate at the front of the input continues.
    truncate_cursor: Vec<u8>,
}

type ReadRow<'a> = &'a dyn Fn(&[u8]) -> Result<Option<Bytes>, Paused>;

/// The inputs of [`Writer::fold`].
#[derive(Clone, Copy)]
pub struct FoldContext<'a> {
    /// The view's definition.
    pub mapper: &'a Mapper,
    /// The state after all batches in the log.
    pub state: &'a State,
    /// Reads a view row or a state record as of the end of the log.
    pub read_row: ReadRow<'a>,
    /// The wall clock.
    pub now_ms: i64,
    /// The source's number of partitions.
    pub source_partitions: usize,
    /// The source's `delete.retention.ms`, if it is compacted.
    pub source_tombstone_ms: Option<i64>,
    /// The value of `weir.view.resume`.
    pub resume: i64,
    /// The approximate size limit of a batch. A larger row gets a batch of its own.
    pub max_bytes: usize,
    /// Whether a reader is waiting for the checkpoint to advance.
    pub is_awaited: bool,
}

/// Receives the records to append as one batch. The last is the checkpoint.
type RecordSink<'a> = &'a mut dyn FnMut(ViewRecord<'_>);

/// Describes the records that [`Writer::fold`] emitted.
#[derive(Debug)]
pub struct Batch {
    /// Whether the batch adds keys, and so needs more memory.
    pub grows: bool,
}

impl Writer {
    /// Continues from the last checkpoint in the log, if there is one.
    pub fn new(checkpoint: Option<&Checkpoint>, source_partitions: usize, now_ms: i64) -> Self {
        let draft = checkpoint.cloned();
        let draft = draft.unwrap_or_else(|| Checkpoint::initial(source_partitions, now_ms));
        Writer {
            progress: vec![Progress::default(); draft.positions.len()],
            written: checkpoint.map(|checkpoint| (checkpoint.clone(), now_ms)),
            input: VecDeque::new(),
            draft,
            view_partition: 0,
            truncate_cursor: Vec::new(),
        }
    }

    /// Sets the view partition. In a view that retracts, each one gets every change and keeps only its own rows.
    #[must_use]
    pub fn for_partition(self, view_partition: i32) -> Self {
        Writer { view_partition, ..self }
    }

    /// Reads source partitions without a position from offset 0, so that the view stops instead of being built from only the
    /// remaining records. For a change stream, and for a log that was restored or recovered and may have lost rows.
    pub fn require_whole_source(&mut self) {
        let unread = self.draft.positions.iter_mut().filter(|p| **p == Position::EARLIEST);
        unread.for_each(|position| *position = Position::at(0));
    }

    /// Sets the latest version of the source's subject. The view stops if it uses a field that this version would have added to the
    /// records that were already applied. `added_fields` returns those fields, given the previous version.
    pub fn set_reader_schema(
        &mut self,
        definition: &Definition,
        id: i32,
        added_fields: impl FnOnce(i32) -> Vec<String>,
    ) {
        if self.draft.stop.is_some() {
            return;
        }
        let previous = self.draft.reader_schema.replace(id).filter(|previous| *previous != id);
        let has_records = || self.draft.positions.iter().any(|it| it.next > 0);
        let Some(previous) = previous.filter(|_| definition.on_error == OnError::Stop && has_records()) else {
            return;
        };
        if let Some(field) = added_fields(previous).iter().find(|it| definition.may_use(it)) {
            let reason = format!(
                "schema {id} gives earlier records of {} a value for the field {field:.64}, which they lacked when the view read them",
                definition.source
            );
            // No record has this offset, so a resume accepts neither a record nor a gap.
            self.stop(reason, Some((0, i64::MIN)));
        }
    }

    /// Whether there are shares left to fold.
    pub fn has_input(&self) -> bool {
        !self.input.is_empty()
    }

    /// The source partitions and positions to fetch next. Empty while input is pending or the view is stopped.
    pub fn wanted(&self) -> impl Iterator<Item = (i32, Position)> {
        let is_ready = !self.has_input() && self.draft.stop.is_none();
        (0..)
            .zip(self.draft.positions.iter().copied())
            .filter(move |_| is_ready)
    }

    /// Whether a request for this source partition may wait for new records. The first one must not, because it samples the offsets.
    pub fn may_wait(&self, partition: i32) -> bool {
        self.progress[partition as usize].is_built
    }

    /// Whether this source partition waits for a schema, so that the next request is likely to make no progress either.
    pub fn awaits_schema(&self, partition: i32) -> bool {
        self.draft.awaited_schemas.iter().any(|it| it.partition == partition)
    }

    /// Whether the view runs, and has all that the source had at this time or at the last fetch.
    pub fn has_caught_up(&self, since_ms: i64) -> bool {
        let has_no_lag = || !self.has_input() && self.progress.iter().all(|it| it.is_built) && self.lag_offsets() == 0;
        self.draft.stop.is_none()
            && self.draft.awaited_schemas.is_empty()
            && (self.draft.caught_up_ms >= since_ms || has_no_lag())
    }

    /// The total lag behind the source as of the last fetch.
    pub fn lag_offsets(&self) -> i64 {
        let lag = |(partition, progress): (i32, &Progress)| progress.last_stable - self.draft.next_offset(partition);
        (0..).zip(&self.progress).map(|entry| lag(entry).max(0)).sum()
    }

    /// Queues a fetch response. Duplicate and stale responses are ignored.
    pub fn receive(&mut self, share: Share, requested_ms: i64) {
        let position = usize::try_from(share.partition)
            .ok()
            .and_then(|index| self.draft.positions.get(index));
        let is_queued = self.input.iter().any(|(queued, _)| queued.partition == share.partition);
        if position == Some(&share.from) && !is_queued && self.draft.stop.is_none() {
            self.input.push_back((share, requested_ms));
        }
    }

    /// Applies as much input as fits in one batch, and emits its records. Returns `None`, and emits nothing, if there
    /// is nothing to write yet.
    pub fn fold(&mut self, context: FoldContext<'_>, emit: RecordSink<'_>) -> Result<Option<Batch>, Paused> {
        self.apply_metadata(context);
        let checkpoint_bytes = self.draft.estimated_bytes();
        let changes = Vec::from_iter(self.input.iter().map(|(share, _)| share.changes.clone()));
        let mut output = Output::new(
            context,
            self.view_partition,
            context.max_bytes.saturating_sub(checkpoint_bytes),
        );
        if self.draft.stop.is_none() {
            self.expire_windows(context, &mut output);
            self.apply_queued_changes(context, &changes, &mut output)?;
            self.update_caught_up();
        }
        self.forget_passed_records();
        self.assert_progress(&output);
        if output.is_empty() && !self.is_checkpoint_due(context) {
            return Ok(None);
        }
        let batch = output.finish(emit)?;
        emit(ViewRecord {
            key: CHECKPOINT_KEY,
            value: None,
            header: Some(&self.draft.encode()),
        });
        self.written = Some((self.draft.clone(), context.now_ms));
        Ok(Some(batch))
    }

    fn assert_progress(&self, output: &Output<'_>) {
        let draft = &self.draft;
        if self.has_input() {
            assert!(draft.stop.is_none(), "a stopped view has queued changes");
            assert!(!output.is_empty(), "the input was cut although the batch is empty");
        }
        if let Some((written, _)) = &self.written {
            assert!(draft.horizon_ms >= written.horizon_ms, "the window horizon moved back");
            assert!(
                draft.caught_up_ms >= written.caught_up_ms,
                "the caught-up time moved back"
            );
        }
    }

    fn apply_metadata(&mut self, context: FoldContext<'_>) {
        let draft = &mut self.draft;
        if context.source_partitions > draft.positions.len() {
            draft.positions.resize(context.source_partitions, Position::at(0));
            self.progress.resize_with(context.source_partitions, Progress::default);
        }
        if context.resume > draft.resumed {
            draft.resumed = context.resume;
            let (stop, awaited) = (draft.stop.take(), std::mem::take(&mut draft.awaited_schemas));
            if stop.is_some() || !awaited.is_empty() {
                self.progress.fill(Progress::default());
            }
            // A resume accepts only the problem that the view has reported.
            match stop.map(|it| it.record) {
                Some(Some(record)) => draft.accepted_records.push(record),
                Some(None) => (draft.accepts_loss, draft.started_ms) = (true, context.now_ms),
                None => draft.accepted_schemas.extend(awaited.iter().map(|it| it.id)),
            }
        }
    }

    fn forget_passed_records(&mut self) {
        let draft = &mut self.draft;
        let is_unread = |partition: i32, offset: i64| draft.positions[partition as usize].next <= offset;
        draft.awaited_schemas.retain(|it| is_unread(it.partition, it.offset));
        draft.accepted_records.retain(|it| is_unread(it.0, it.1));
    }

    fn expire_windows(&mut self, context: FoldContext<'_>, output: &mut Output<'_>) {
        let Some(retain_ms) = context.mapper.definition().retain_ms else {
            return;
        };
        // The horizon must not move back if an earlier leader's clock was ahead: a deleted window would restart from
        // zero.
        let horizon_ms = (context.now_ms - retain_ms).max(self.draft.horizon_ms.unwrap_or(i64::MIN));
        self.draft.horizon_ms = Some(horizon_ms);
        output.expire_windows(horizon_ms);
    }

    /// `changes` holds the encoded changes of each queued share, so that the output can borrow from them.
    fn apply_queued_changes<'a>(
        &mut self,
        context: FoldContext<'_>,
        changes: &'a [Bytes],
        output: &mut Output<'a>,
    ) -> Result<(), Paused> {
        'shares: for mut rest in changes.iter().map(|bytes| &bytes[..]) {
            let (mut share, requested_ms) = self
                .input
                .pop_front()
                .expect("`changes` has one entry per queued share");
            let partition = share.partition as usize;
            if let Some(reason) = self
                .data_loss_reason(context, &share)
                .filter(|_| !self.draft.accepts_loss)
            {
                self.stop(reason, None);
                return Ok(());
            }
            if share.loss.is_some() {
                self.draft.awaited_schemas.retain(|it| it.partition != share.partition);
            }
            while !rest.is_empty() {
                let folded = share.changes.len() - rest.len();
                let change = &Change::decode(&mut rest).map_err(undecodable_change_error)?;
                if !output.has_room(change) || !self.truncate(context, (share.partition, change), output)? {
                    share.changes.advance(folded);
                    self.input.push_front((share, requested_ms));
                    return Ok(());
                }
                if change.kind != ChangeKind::UnknownSchema {
                    self.apply_change(context, (share.partition, change), output)?;
                } else if self.await_schema(share.partition, change)? {
                    continue 'shares;
                }
                if self.draft.stop.is_some() {
                    return Ok(());
                }
                self.draft.positions[partition] = Position::from((change.offset + 1, change.epoch));
            }
            self.draft.positions[partition] = share.next;
            self.progress[partition].advance(&share, requested_ms);
        }
        Ok(())
    }

    /// Returns false if the change is a truncate that needs another batch. The position stays before it until then, so
    /// the next leader completes it, and readers that wait do not see a part of it.
    fn truncate(
        &mut self,
        context: FoldContext<'_>,
        change: (i32, &Change<'_>),
        output: &mut Output<'_>,
    ) -> Result<bool, Paused> {
        let Output { upserts, budget, .. } = output;
        match change.1.kind == ChangeKind::Truncate && context.mapper.keeps_entries {
            true => upserts.truncate(change, &mut self.truncate_cursor, &mut self.draft, budget),
            false => Ok(true),
        }
    }

    /// Returns whether the source partition must wait at this record. It is skipped only after a resume.
    fn await_schema(&mut self, partition: i32, change: &Change<'_>) -> Result<bool, Paused> {
        let (id, offset) = (
            change.value.try_into().map_err(undecodable_change_error)?,
            change.offset,
        );
        let id = i32::from_be_bytes(id);
        let is_accepted = self.draft.accepted_schemas.contains(&id);
        let (awaited, record) = (&mut self.draft.awaited_schemas, AwaitedSchema { partition, offset, id });
        match awaited.iter_mut().find(|it| it.partition == partition) {
            _ if is_accepted => {}
            Some(earlier) => *earlier = record,
            None => awaited.push(record),
        }
        if is_accepted && self.view_partition == 0 {
            self.count_skipped_record(partition, offset, format!("schema {id} is not registered"));
        }
        Ok(!is_accepted)
    }

    /// Applies a change, or stops the view.
    fn apply_change<'a>(
        &mut self,
        context: FoldContext<'_>,
        (partition, change): (i32, &Change<'a>),
        output: &mut Output<'a>,
    ) -> Result<(), Paused> {
        let (mapper, row) = (context.mapper, output.evaluate(partition, change)?);
        if let Some(row) = &row {
            self.draft.note_table(row.origin);
        }
        let Some(problem) = Problem::of(mapper, (partition, change), row.as_ref(), output, &self.draft)? else {
            return output.apply(partition, change, row, &mut self.draft);
        };
        let (definition, offset) = (mapper.definition(), change.offset);
        if let Some(cause) = problem.stop_cause(definition.on_error, self.draft.may_skip)
            && !self.draft.accepted_records.contains(&(partition, offset))
        {
            let reason = format!("{}-{partition} at offset {offset}: {cause}", definition.source);
            self.stop(reason, Some((partition, offset)));
            return Ok(());
        }
        self.draft.may_skip |= !matches!(problem, Problem::Incompatible(_));
        // If every partition gets the change, only the first counts it.
        let is_broadcast = mapper.definition().retracts() || (row.is_none() && change.kind != ChangeKind::InvalidRow);
        match &problem {
            _ if is_broadcast && self.view_partition != 0 => {}
            Problem::Unfilled(fields, _) => self.draft.unfilled += *fields as u64,
            _ => self.count_skipped_record(partition, offset, problem.reason().to_owned()),
        }
        match problem {
            Problem::KeyConflict => Ok(()),
            _ => output.apply(partition, change, row, &mut self.draft),
        }
    }

    /// Describes the data loss that would make the view incorrect if it applied this share, if any.
    fn data_loss_reason(&self, context: FoldContext<'_>, share: &Share) -> Option<String> {
        let definition = context.mapper.definition();
        let (source, partition, from) = (&definition.source, share.partition, share.from.next.max(0));
        let compacted = context.source_tombstone_ms.filter(|_| share.has_gaps);
        let lag_ms = context.now_ms - self.draft.complete_until_ms();
        let may_miss_deletes = from > 0 || (share.from != Position::EARLIEST && self.draft.is_built);
        let cause = match (share.loss, compacted) {
            (Some(Loss::Deleted), _) if from == 0 && definition.unwrap.is_some() => format!(
                "offsets 0 to {} were deleted before the view read them, so it would lack rows: have the connector take a new \
                 snapshot before you resume",
                share.next.next - 1
            ),
            (Some(Loss::Deleted), _) => {
                format!(
                    "offsets {from} to {} were deleted before the view read them",
                    share.next.next - 1
                )
            }
            (Some(Loss::Diverged), _) => {
                format!(
                    "the log was truncated or restored, and lacks records below offset {from} that the view has read"
                )
            }
            (None, Some(_)) if context.mapper.definition().check_source(true).is_err() => {
                format!("compaction removed records after offset {from} before the view read them")
            }
            (None, Some(tombstone_ms)) if lag_ms > tombstone_ms && may_miss_deletes => format!(
                "the view lagged by more than the source's delete.retention.ms, so compaction may have removed deletes after offset {from}"
            ),
            (None, _) => return None,
        };
        Some(format!("{source}-{partition}: {cause}"))
    }

    fn stop(&mut self, reason: String, record: Option<(i32, i64)>) {
        self.draft.stop = Some(Stop { reason, record });
        self.input.clear();
        self.truncate_cursor.clear();
    }

    fn count_skipped_record(&mut self, partition: i32, offset: i64, reason: String) {
        self.draft.skipped += 1;
        let recent = &mut self.draft.recent_skips;
        recent.push(Skip {
            partition,
            offset,
            reason,
        });
        recent.drain(..recent.len().saturating_sub(MAX_RECENT_SKIPS));
    }

    fn update_caught_up(&mut self) {
        self.draft.is_built |= self.progress.iter().all(|p| p.is_built);
        if let Some(Some(caught_up_ms)) = self.progress.iter().map(|p| p.caught_up_ms).min() {
            self.draft.caught_up_ms = self.draft.caught_up_ms.max(caught_up_ms);
            self.draft.accepts_loss = false;
            self.draft.accepted_schemas.clear();
        }
    }

    fn is_checkpoint_due(&self, context: FoldContext<'_>) -> bool {
        let Some((written, written_ms)) = &self.written else {
            return true;
        };
        let (draft, age_ms) = (&self.draft, (context.now_ms - written_ms).abs());
        let state = |c: &Checkpoint| {
            (
                c.is_built,
                c.stop.is_some(),
                c.resumed,
                c.accepts_loss,
                c.accepted_schemas.len(),
            )
        };
        // The next leader compares the caught-up time with the source's `delete.retention.ms`.
        let idle_ms = context.source_tombstone_ms.map_or(i64::MAX, |ms| ms / 4);
        let idle_ms = idle_ms.clamp(PROGRESS_CHECKPOINT_INTERVAL_MS, IDLE_CHECKPOINT_INTERVAL_MS);
        state(draft) != state(written)
            || draft.awaited_schemas != written.awaited_schemas
            || (draft.positions != written.positions
                && (context.is_awaited || age_ms >= PROGRESS_CHECKPOINT_INTERVAL_MS))
            || draft.caught_up_ms - written.caught_up_ms >= idle_ms
    }
}

fn undecodable_change_error(error: impl std::fmt::Display) -> Paused {
    Paused(format!("cannot decode a change from the source's leader: {error}"))
}
