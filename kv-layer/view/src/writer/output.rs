//! The rows of the batch being built. Each key is written once, with its final state.

use std::borrow::Cow;
use std::collections::HashMap;

use foldhash::fast::RandomState;

use super::source_row::SourceRow;
use super::upserts::Upserts;
use super::{Batch, FoldContext, RecordSink, undecodable_change_error};
use crate::entry::Member;
use crate::pseudonym::PSEUDONYM_BYTES;
use crate::stamp::Stamp;
use crate::tally::{AggregateInput, Tally};
use crate::varint::get_bytes;
use crate::{Change, ChangeKind, Checkpoint, Paused, ViewRecord};

/// Upper estimates of the overhead per record, and per aggregated field.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 64;
const BYTES_PER_MEASURE: usize = 200;

pub(super) struct Output<'a> {
    context: FoldContext<'a>,
    /// In the order of each key's first change.
    rows: Vec<(&'a [u8], Row<'a>)>,
    positions: HashMap<&'a [u8], usize, RandomState>,
    pub(super) upserts: Upserts<'a>,
    pub(super) budget: Budget,
}

/// The estimated size of a batch, and whether it needs more memory.
pub(super) struct Budget {
    pub(super) bytes: usize,
    max_bytes: usize,
    pub(super) grows: bool,
}

impl Budget {
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= self.max_bytes
    }
}

enum Row<'a> {
    Latest(Stamp, Option<Cow<'a, [u8]>>),
    /// The group's aggregates, and its grouping fields as a JSON object.
    Group(Tally, &'a str),
    Expired,
}

impl<'a> Output<'a> {
    pub(super) fn new(context: FoldContext<'a>, view_partition: i32, max_bytes: usize) -> Self {
        Output {
            context,
            rows: Vec::new(),
            positions: HashMap::default(),
            upserts: Upserts::new(context, view_partition),
            budget: Budget {
                bytes: 0,
                max_bytes,
                grows: false,
            },
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.budget.bytes == 0
    }

    pub(super) fn has_room(&self, change: &Change<'_>) -> bool {
        self.budget
            .fits(self.estimate_record_size(change.key, change.value.len()))
    }

    /// Deletes as many expired windows as fit in the batch.
    pub(super) fn expire_windows(&mut self, horizon_ms: i64) {
        for key in self.context.state.expired_window_keys(horizon_ms) {
            if !self.budget.fits(self.estimate_record_size(key, 0)) {
                return;
            }
            self.put(key, Row::Expired);
        }
    }

    /// The row that a change puts, unless the mapper has already filtered it.
    pub(super) fn evaluate(&self, partition: i32, change: &Change<'a>) -> Result<Option<SourceRow<'a>>, Paused> {
        let mapper = self.context.mapper;
        let previous = || match self.get(change.key) {
            _ if mapper.keeps_entries => self.upserts.row(change.key),
            Some(Row::Latest(_, value)) => Ok(value.as_deref().map(<[u8]>::to_vec)),
            _ => Ok((self.context.read_row)(change.key)?.map(Vec::from)),
        };
        SourceRow::of(mapper, (partition, change), previous)
    }

    /// Whether a record from another source partition overrules this change.
    pub(super) fn is_stale(&self, partition: i32, change: &Change<'_>) -> Result<bool, Paused> {
        let current = match self.context.mapper.keeps_entries {
            true => self.upserts.current(change.key)?.0,
            false => self.stamp(change.key),
        };
        let timestamp = change.timestamp;
        Ok(Stamp { timestamp, partition }.supersede(current).is_none())
    }

    /// Applies a change from a source partition, and updates the counters in `draft`.
    pub(super) fn apply(
        &mut self,
        partition: i32,
        change: &Change<'a>,
        row: Option<SourceRow<'a>>,
        draft: &mut Checkpoint,
    ) -> Result<(), Paused> {
        let (mapper, timestamp) = (self.context.mapper, change.timestamp);
        let stamp = Stamp { timestamp, partition };
        match change.kind {
            ChangeKind::Invalid | ChangeKind::Incompatible | ChangeKind::UnknownSchema | ChangeKind::Truncate => Ok(()),
            ChangeKind::Add if mapper.definition().version < 2 => self.add_to_tally(change, draft),
            ChangeKind::Add => self.add_to_totals(change, draft),
            _ if mapper.keeps_entries => self.upserts.replace((change.key, stamp), row, draft, &mut self.budget),
            _ => {
                self.replace_latest_value(stamp, change, row);
                Ok(())
            }
        }
    }

    pub(super) fn finish(self, emit: RecordSink<'_>) -> Result<Batch, Paused> {
        let FoldContext { mapper, state, .. } = self.context;
        let measures = &mapper.measures;
        for (key, row) in &self.rows {
            let is_excluded = || matches!(row, Row::Latest(_, None)) && !state.shows(key);
            let pseudonym = mapper.pseudonyms.filter(|_| is_excluded()).map(|it| it.state_key(key));
            let key = pseudonym.as_ref().map_or(*key, |it| &it[..]);
            let mut emit = |value: Option<&[u8]>, header: Option<&[u8]>| emit(ViewRecord { key, value, header });
            match row {
                Row::Latest(stamp, value) => emit(value.as_deref(), Some(&stamp.encode())),
                Row::Group(tally, group) => {
                    let header = serde_json::to_vec(tally).expect("a tally has only finite numbers");
                    emit(Some(tally.to_row_json(group, measures).as_bytes()), Some(&header));
                }
                Row::Expired => emit(None, None),
            }
        }
        self.upserts.finish(emit)?;
        Ok(Batch {
            grows: self.budget.grows,
        })
    }

    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        match self.get(key) {
            Some(Row::Latest(stamp, _)) => Some(*stamp),
            _ => self.context.state.stamp(key),
        }
    }

    fn replace_latest_value(&mut self, stamp: Stamp, change: &Change<'a>, filled: Option<SourceRow<'a>>) {
        let current = self.stamp(change.key);
        let Some(stamp) = stamp.supersede(current) else {
            return;
        };
        assert!(Some(stamp) >= current, "a key's highest timestamp moved back");
        let value = match filled {
            Some(row) => matches!(row.contribution, Ok(Some(_))).then_some(row.json),
            None => (change.kind == ChangeKind::Put).then(|| change.value.into()),
        };
        self.budget.grows |= current.is_none();
        self.put(change.key, Row::Latest(stamp, value));
    }

    fn add_to_totals(&mut self, change: &Change<'a>, draft: &mut Checkpoint) -> Result<(), Paused> {
        let mut rest = change.value;
        let (group, member) = (get_bytes(&mut rest)?, Member::decode(rest)?);
        if draft.has_expired(member.window_end_ms) {
            draft.late += 1;
            return Ok(());
        }
        self.upserts.derived.update(member, Some(group), &mut self.budget)
    }

    fn add_to_tally(&mut self, change: &Change<'a>, draft: &mut Checkpoint) -> Result<(), Paused> {
        let measures = &self.context.mapper.measures;
        let event = AggregateInput::decode(change.value, measures.len()).map_err(undecodable_change_error)?;
        if draft.has_expired(event.window_end_ms) {
            draft.late += 1;
            return Ok(());
        }
        if let Some(index) = self.positions.get(change.key)
            && let Row::Group(tally, _) = &mut self.rows[*index].1
        {
            tally.add(&event, measures);
            return Ok(());
        }
        let stored = self.context.state.group(change.key).map(Tally::unpack).transpose()?;
        self.budget.grows |= stored.is_none();
        let mut tally = stored.unwrap_or_default();
        tally.add(&event, measures);
        let group = str::from_utf8(event.group).map_err(undecodable_change_error)?;
        self.put(change.key, Row::Group(tally, group));
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Option<&Row<'a>> {
        self.positions.get(key).map(|index| &self.rows[*index].1)
    }

    fn put(&mut self, key: &'a [u8], row: Row<'a>) {
        let value_len = |row: &Row<'_>| match row {
            Row::Latest(_, value) => value.as_deref().map_or(0, <[u8]>::len),
            Row::Group(_, group) => group.len(),
            Row::Expired => 0,
        };
        self.budget.bytes += self.estimate_record_size(key, value_len(&row));
        let index = *self.positions.entry(key).or_insert(self.rows.len());
        if index == self.rows.len() {
            return self.rows.push((key, row));
        }
        let replaced = std::mem::replace(&mut self.rows[index].1, row);
        self.budget.bytes -= self.estimate_record_size(key, value_len(&replaced));
    }

    fn estimate_record_size(&self, key: &[u8], value_len: usize) -> usize {
        let mapper = self.context.mapper;
        let key_len = key.len().max(mapper.pseudonyms.map_or(0, |_| PSEUDONYM_BYTES));
        key_len + value_len + RECORD_OVERHEAD_BYTES + mapper.measures.len() * BYTES_PER_MEASURE
    }
}
