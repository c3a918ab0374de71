//! The source rows that a batch replaces or deletes, in a view that keeps an [`Entry`] for each.
//!
//! Invariant: the derived rows consist of exactly the members of the entries, except those of expired windows.

use std::borrow::Cow;
use std::collections::HashMap;

use foldhash::fast::RandomState;

use super::derived::DerivedRows;
use super::output::{Budget, RECORD_OVERHEAD_BYTES};
use super::source_row::{SourceRow, split_origin};
use super::{FoldContext, RecordSink};
use crate::entry::{Entry, Member, decode_claim, encode_claim};
use crate::mapper::Contribution;
use crate::pseudonym::PSEUDONYM_BYTES;
use crate::stamp::Stamp;
use crate::state::state_key;
use crate::varint::put_bytes;
use crate::{Change, Checkpoint, FormatError, Paused, State, ViewRecord};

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

    /// A source key's stamp, and its entry if it has a row.
    pub(super) fn current(&self, key: &[u8]) -> Result<(Option<Stamp>, Option<Entry<'_>>), Paused> {
        current(
            self.context.state,
            key,
            self.positions.get(key).map(|index| &self.changed[*index]),
        )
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
        let (current, old) = current(state, key, position.map(|index| &self.changed[index]))?;
        let Some(highest) = stamp.supersede(current) else {
            return Ok(());
        };
        let row = row.filter(|row| !draft.is_truncated(row.origin));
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
        budget.bytes += self.context.mapper.pseudonyms.map_or(0, |_| PSEUDONYM_BYTES);
        match position {
            Some(index) => self.changed[index] = changed,
            None => {
                self.positions.insert(key, self.changed.len());
                self.changed.push(changed);
            }
        }
        Ok(())
    }

    /// Deletes as many of the rows that a truncate removes as fit in the batch, from the source key `cursor` on.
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
        let latest = draft.add_truncation(origin);
        let (state, start) = (self.context.state, std::mem::take(cursor));
        for (key, entry) in state
            .entries_from(&start)
            .filter(|it| it.1.origin.is_removed_by(latest))
        {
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
        if !mapper.definition().retracts() || mapper.partition(&contribution.key) != self.view_partition {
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
    /// other record comes first, because the last one decides the state. A key that is not shown gets no tombstone.
    fn emit_entry(&self, changed: &Changed<'_>, emit: RecordSink<'_>) {
        let (FoldContext { mapper, state, .. }, header) = (self.context, Some(&changed.header[..]));
        let mut emit = |key: &[u8], value: Option<&[u8]>| emit(ViewRecord { key, value, header });
        let (definition, key, row) = (mapper.definition(), changed.key, changed.row.as_deref());
        // A JSON array is not a row, so no table shows it, not even a copy of the view.
        let hidden = || row.map(|row| [b"[", row, b"]"].concat());
        if definition.retracts() {
            emit(&state_key(key), hidden().as_deref());
        } else if changed.is_match {
            if definition.has_state_records() && state.state_record_offset(&state_key(key)).is_some() {
                emit(&state_key(key), None);
            }
            emit(key, row);
        } else if definition.has_state_records() {
            if state.shows(key) {
                emit(key, None);
            }
            emit(&state_key(key), hidden().as_deref());
        } else {
            match mapper.pseudonyms.filter(|_| !state.shows(key)) {
                Some(pseudonyms) => emit(&pseudonyms.state_key(key), None),
                None => emit(key, None),
            }
        }
    }

    /// A source key's current row.
    pub(super) fn row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Paused> {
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
        } else if mapper.definition().retracts() {
            Ok(None)
        } else {
            Ok(read_row(key)?.map(Vec::from))
        }
    }
}

fn current<'s>(
    state: &'s State,
    key: &[u8],
    changed: Option<&'s Changed<'_>>,
) -> Result<(Option<Stamp>, Option<Entry<'s>>), Paused> {
    let entry = match changed {
        Some(Changed { header, row: None, .. }) => return Ok((Some(Stamp::decode(header)?), None)),
        Some(Changed { header, .. }) => Some(Entry::decode(header)?),
        None => state.entry(key),
    };
    Ok((entry.map(|it| it.stamp).or_else(|| state.stamp(key)), entry))
}
