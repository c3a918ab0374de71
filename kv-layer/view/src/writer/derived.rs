//! The rows of a version-2 batch that depend on several source rows: groups, and rows under a `--key`.

use std::collections::BTreeMap;

use model::Measure as AggregateFunction;

use super::output::{Budget, RECORD_OVERHEAD_BYTES};
use super::{FoldContext, RecordSink};
use crate::entry::{Member, decode_claim};
use crate::ranks::RankChanges;
use crate::totals::Totals;
use crate::{FormatError, Paused, ViewRecord};

/// An estimate for the name, the result and the state of a measure.
const BYTES_PER_MEASURE: usize = 100;

pub(super) struct DerivedRows<'a> {
    context: FoldContext<'a>,
    /// Each row's totals, and its grouping fields as a JSON object unless the batch only retracts from it.
    groups: BTreeMap<Vec<u8>, (Totals, Option<Vec<u8>>)>,
    /// The keys that a source row has claimed or released.
    claimed: Vec<Vec<u8>>,
    ranks: RankChanges,
}

impl<'a> DerivedRows<'a> {
    pub(super) fn new(context: FoldContext<'a>) -> Self {
        DerivedRows {
            context,
            groups: BTreeMap::new(),
            claimed: Vec::new(),
            ranks: RankChanges::new(),
        }
    }

    /// Adds a member with its grouping fields, or retracts it if there are none.
    pub(super) fn update(
        &mut self,
        member: Member<'_>,
        group: Option<&[u8]>,
        budget: &mut Budget,
    ) -> Result<(), Paused> {
        let FoldContext { mapper, state, .. } = self.context;
        let (sign, retracts) = (if group.is_some() { 1 } else { -1 }, mapper.definition().retracts());
        if retracts {
            state.ranks.stage(member, sign, &mut self.ranks);
        }
        if !mapper.definition().is_aggregate() {
            // The successor of a retracted row is assumed to be as long.
            let (row_bytes, _) = decode_claim(member.each_input().next().unwrap_or_default())?;
            budget.bytes += RECORD_OVERHEAD_BYTES + member.key.len() + row_bytes;
            self.claimed.push(member.key.to_vec());
            return Ok(());
        }
        let measures = &mapper.measures;
        let (totals, fields) = match self.groups.get_mut(member.key) {
            Some(row) => row,
            None => {
                let stored = state.group(member.key).map(|it| Totals::decode(it, measures));
                let content = member.key.len() + group.unwrap_or(member.key).len() + 2 * member.inputs.len();
                budget.bytes += RECORD_OVERHEAD_BYTES + content + measures.len() * BYTES_PER_MEASURE;
                budget.grows |= stored.is_none();
                let totals = stored.unwrap_or_else(|| Ok(Totals::new(member.window_end_ms, measures)))?;
                self.groups.entry(member.key.to_vec()).or_insert((totals, None))
            }
        };
        if fields.is_none() {
            *fields = group.map(<[u8]>::to_vec);
        }
        if !retracts {
            totals.keep_extremes(member, measures);
        }
        Ok(totals.add(member, sign)?)
    }

    /// `claimant` returns the source row that made a claim.
    pub(super) fn finish(
        mut self,
        claimant: impl Fn(&[u8]) -> Result<Vec<u8>, Paused>,
        emit: RecordSink<'_>,
    ) -> Result<(), Paused> {
        let (measures, ranks) = (&self.context.mapper.measures, &self.context.state.ranks);
        let mut emit =
            |key: &[u8], value: Option<&[u8]>, header: Option<&[u8]>| emit(ViewRecord { key, value, header });
        self.claimed.sort_unstable();
        self.claimed.dedup();
        for key in &self.claimed {
            let winner = ranks.extreme(key, 0, true, &self.ranks);
            if winner != ranks.extreme(key, 0, true, &RankChanges::new()) {
                emit(key, winner.map(&claimant).transpose()?.as_deref(), None);
            }
        }
        for (key, (totals, fields)) in std::mem::take(&mut self.groups) {
            if totals.count == 0 {
                emit(&key, None, None);
                continue;
            }
            let fields = fields.map_or_else(|| self.stored_grouping_fields(&key), Ok)?;
            let is_max = |slot: usize| measures[slot].function == AggregateFunction::Max;
            let ranked = |slot| ranks.extreme(&key, slot, is_max(slot), &self.ranks);
            let row = totals.to_row_json(&fields, measures, ranked);
            emit(&key, Some(&row), Some(&totals.encode()));
        }
        Ok(())
    }

    /// The fields before `count` in a group's current row.
    fn stored_grouping_fields(&self, key: &[u8]) -> Result<Vec<u8>, Paused> {
        let (row, mut is_grouping) = ((self.context.read_row)(key)?, true);
        let is_kept = |name: &str| {
            is_grouping &= name != "count";
            is_grouping
        };
        let fields = row.and_then(|row| crate::mapper::project(&row, is_kept));
        Ok(fields.ok_or_else(|| FormatError("a group has no row".to_owned()))?)
    }
}
