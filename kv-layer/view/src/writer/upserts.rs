//! The source rows that a batch replaces or deletes, in a view that keeps an [`Entry`] for each.
//!
//! Invariant: the derived rows consist of exactly the members of the entries, except those of expired windows.

use std::borrow::Cow;
use std::collections::HashMap;

use foldhash::fast::RandomState;

use super::derived::DerivedRows;
use super::output::{Budget, RECORD_OVERHEAD_BYTES};
use super::{FoldContext, RecordSink};
use crate::entry::{Entry, Member, Origin, decode_claim, encode_claim};
use crate::mapper::Contribution;
use crate::stamp::Stamp;
use crate::state::state_key;
use crate::unwrap::{fill_unavailable, has_placeholder};
use crate::varint::{get_bytes, put_bytes};
use crate::{Change, ChangeKind, Checkpoint, FormatError, Paused, ViewRecord};

pub(super) struct Upserts<'a> {
    context: FoldContext<'a>,
    view_partition: i32,
    /// In the order of each source key's first change.
    changed: Vec<Changed<'a>>,
    positions: HashMap<&'a [u8], usize, RandomState>,
    pub(super) derived: DerivedRows<'a>,
}

/// A source key's state after the batch.
struct Changed<'a> {
    key: &'a [u8],
    /// An entry, or only a stamp if there is no row.
    header: Vec<u8>,
    row: Option<Cow<'a, [u8]>>,
    /// Whether the row meets the condition.
    is_match: bool,
}

/// A source row whose placeholders are filled, and what it contributes.
pub(super) struct SourceRow<'a> {
    origin: Origin,
    json: Cow<'a, [u8]>,
    pub(super) unfilled: usize,
    /// `None` if it does not meet the condition. The error says why the row is invalid.
    pub(super) contribution: Result<Option<Contribution>, String>,
}

impl<'a> Upserts<'a> {
    pub(super) fn new(context: FoldContext<'a>, view_partition: i32) -> Self {
        Upserts {
            context,
            view_partition,
            changed: Vec::new(),
            positions: HashMap::default(),
            derived: DerivedRows::new(context),
        }
    }

    /// The row that a change puts, if the view keeps entries.
    pub(super) fn evaluate(&self, partition: i32, change: &Change<'a>) -> Result<Option<SourceRow<'a>>, Paused> {
        let mapper = self.context.mapper;
        if !mapper.keeps_entries || !matches!(change.kind, ChangeKind::Put | ChangeKind::PutPartial) {
            return Ok(None);
        }
        let (origin, mut row) = split_origin(partition, change)?;
        let types = mapper.types.get(get_bytes(&mut row)?)?;
        let (mut json, mut unfilled) = (Cow::Borrowed(row), 0);
        // An aggregate may not use the field that was omitted.
        if change.kind == ChangeKind::PutPartial && str::from_utf8(row).is_ok_and(has_placeholder) {
            let filled = fill_unavailable(row, self.row(change.key)?.as_deref());
            (json, unfilled) = (filled.0.into(), filled.1);
        }
        Ok(Some(SourceRow {
            contribution: mapper.contribution(change.timestamp, &json, &types),
            origin,
            json,
            unfilled,
        }))
    }

    /// Replaces a source key's row, or deletes it if there is no `row`, unless a record stamped so is stale.
    pub(super) fn replace(
        &mut self,
        (key, stamp): (&'a [u8], Stamp),
        row: Option<SourceRow<'a>>,
        draft: &mut Checkpoint,
        budget: &mut Budget,
    ) -> Result<(), Paused> {
        let (state, position) = (self.context.state, self.positions.get(key).copied());
        let (current, old) = match position.map(|index| &self.changed[index]) {
            Some(Changed { header, row: None, .. }) => (Some(Stamp::decode(header)?), None),
            Some(Changed { header, .. }) => (None, Some(Entry::decode(header)?)),
            None => (state.stamp(key), state.entry(key)),
        };
        let current = current.or(old.map(|entry| entry.stamp));
        let Some(highest) = stamp.supersede(current) else {
            return Ok(());
        };
        let row = row.filter(|row| !draft.truncation.is_some_and(|at| row.origin.precedes(at)));
        budget.grows |= current.is_none() || (old.is_none() && row.is_some());
        if let Some(member) = old
            .and_then(|it| it.member)
            .filter(|it| !draft.has_expired(it.window_end_ms))
        {
            self.derived.update(member, None, budget)?;
        }
        let mut changed = Changed {
            key,
            header: highest.encode().into(),
            row: None,
            is_match: false,
        };
        if let Some(SourceRow {
            origin,
            json,
            contribution,
            ..
        }) = row
        {
            let mut contribution = contribution.unwrap_or_default();
            changed.is_match = contribution.is_some();
            let claim = || encode_claim(stamp.timestamp, origin, json.len(), key);
            let member = match &mut contribution {
                Some(contribution) => self.contribute(contribution, claim, draft, budget)?,
                None => None,
            };
            let stamp = highest;
            changed.header = Entry { stamp, origin, member }.encode();
            changed.row = Some(if self.context.mapper.keeps_rows {
                json
            } else {
                Cow::default()
            });
        }
        let row_bytes = changed.row.as_deref().map_or(0, <[u8]>::len);
        budget.bytes += RECORD_OVERHEAD_BYTES + 2 * key.len() + changed.header.len() + row_bytes;
        match position {
            Some(index) => self.changed[index] = changed,
            None => {
                self.positions.insert(key, self.changed.len());
                self.changed.push(changed);
            }
        }
        Ok(())
    }

    /// Deletes as many of the rows that precede a truncate as fit in the batch, from the source key `cursor` on.
    /// Returns whether none remain.
    pub(super) fn truncate(
        &mut self,
        (partition, change): (i32, &Change<'_>),
        cursor: &mut Vec<u8>,
        draft: &mut Checkpoint,
        budget: &mut Budget,
    ) -> Result<bool, Paused> {
        // Only committed entries are searched.
        if !self.changed.is_empty() {
            return Ok(false);
        }
        let (origin, _) = split_origin(partition, change)?;
        let latest = draft.truncation.filter(|it| origin.precedes(*it)).unwrap_or(origin);
        draft.truncation = Some(latest);
        let (state, start) = (self.context.state, std::mem::take(cursor));
        for (key, entry) in state.entries_from(&start).filter(|it| it.1.origin.precedes(latest)) {
            if !budget.fits(RECORD_OVERHEAD_BYTES + key.len()) {
                *cursor = key.to_vec();
                return Ok(false);
            }
            self.replace((key, entry.stamp), None, draft, budget)?;
        }
        Ok(true)
    }

    pub(super) fn finish(mut self, emit: RecordSink<'_>) -> Result<(), Paused> {
        self.changed.iter().for_each(|changed| self.emit_entry(changed, emit));
        let derived = std::mem::replace(&mut self.derived, DerivedRows::new(self.context));
        let claimant = |claim: &[u8]| {
            let row = self.row(decode_claim(claim)?.1)?;
            Ok(row.ok_or_else(|| FormatError("a claim to a key has no row".to_owned()))?)
        };
        derived.finish(claimant, emit)
    }

    /// Adds a contribution to its derived row, unless that is in another partition or has expired.
    fn contribute<'c>(
        &mut self,
        contribution: &'c mut Contribution,
        claim: impl Fn() -> Vec<u8>,
        draft: &mut Checkpoint,
        budget: &mut Budget,
    ) -> Result<Option<Member<'c>>, Paused> {
        let mapper = self.context.mapper;
        if !mapper.spec().retracts() || mapper.partition(&contribution.key) != self.view_partition {
            return Ok(None);
        }
        if draft.has_expired(contribution.window_end_ms) {
            draft.late += 1;
            return Ok(None);
        }
        if !mapper.definition().is_aggregate() {
            put_bytes(&mut contribution.inputs, &claim());
        }
        let member = contribution.member();
        self.derived.update(member, Some(&contribution.group), budget)?;
        Ok(Some(member))
    }

    /// An entry is on its key's row if the view shows that, and otherwise on a state record. The tombstone of the
    /// other record comes first, because the last one decides the state.
    fn emit_entry(&self, changed: &Changed<'_>, emit: RecordSink<'_>) {
        let (spec, header) = (self.context.mapper.spec(), Some(&changed.header[..]));
        let mut emit = |key: &[u8], value: Option<&[u8]>| emit(ViewRecord { key, value, header });
        let (key, row) = (changed.key, changed.row.as_deref());
        // A JSON array is not a row, so no table shows it, not even a copy of the view.
        let hidden = || row.map(|row| [b"[", row, b"]"].concat());
        if spec.retracts() {
            emit(&state_key(key), hidden().as_deref());
        } else if spec.has_state_records() && row.is_some() && !changed.is_match {
            emit(key, None);
            emit(&state_key(key), hidden().as_deref());
        } else {
            if spec.has_state_records() && self.context.state.state_record_offset(&state_key(key)).is_some() {
                emit(&state_key(key), None);
            }
            emit(key, row.filter(|_| changed.is_match));
        }
    }

    /// A source key's current row.
    fn row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Paused> {
        if let Some(index) = self.positions.get(key) {
            return Ok(self.changed[*index].row.as_deref().map(<[u8]>::to_vec));
        }
        let (
            FoldContext {
                mapper,
                state,
                read_row,
                ..
            },
            hidden,
        ) = (self.context, state_key(key));
        if state.state_record_offset(&hidden).is_some() {
            let value = read_row(&hidden)?.unwrap_or_default();
            let [b'[', row @ .., b']'] = &value[..] else {
                return Err(FormatError("a state record is missing".to_owned()).into());
            };
            Ok(Some(row.to_vec()))
        } else if mapper.spec().retracts() {
            Ok(None)
        } else {
            Ok(read_row(key)?.map(Vec::from))
        }
    }
}

fn split_origin<'a>(partition: i32, change: &Change<'a>) -> Result<(Origin, &'a [u8]), FormatError> {
    let mut rest = change.value;
    let origin = Origin::decode(&mut rest)?;
    Ok((Origin { partition, ..origin }, rest))
}
