//! The rows of the batch that is being folded. Each key is written once, with its last state.

use std::collections::HashMap;

use bytes::Bytes;

use super::{Batch, FoldContext};
use crate::planted::PlantedBug;
use crate::stamp::Stamp;
use crate::tally::{Event, Tally};
use crate::unwrap::fill_unavailable;
use crate::{Change, ChangeKind, Checkpoint, Paused, ViewRecord};

/// Bytes of a record beyond its key and value, and those that each measure adds. Both are upper estimates.
const RECORD_BYTES: usize = 64;
const MEASURE_BYTES: usize = 200;

pub(super) struct Output<'a> {
    context: FoldContext<'a>,
    /// In the order of each key's first change.
    rows: Vec<(Bytes, Row)>,
    places: HashMap<Bytes, usize>,
    bytes: usize,
    max_bytes: usize,
    grows: bool,
}

enum Row {
    Latest(Stamp, Option<Bytes>),
    /// With the JSON object of the group's fields.
    Group(Tally, String),
    Expired,
}

impl<'a> Output<'a> {
    pub(super) fn new(context: FoldContext<'a>, max_bytes: usize) -> Self {
        Output {
            context,
            rows: Vec::new(),
            places: HashMap::new(),
            bytes: 0,
            max_bytes,
            grows: false,
        }
    }

    pub(super) fn has_room(&self, change: &Change) -> bool {
        self.fits(self.size(&change.key, change.value.len()))
    }

    /// Deletes as many expired windows as fit.
    pub(super) fn expire(&mut self, horizon_ms: i64) {
        for key in self.context.state.expired(horizon_ms) {
            if !self.fits(self.size(key, 0)) {
                return;
            }
            self.put(key, Row::Expired);
        }
    }

    /// Applies a change from a source partition, and updates the counters in `draft`.
    pub(super) fn apply(&mut self, partition: i32, change: &Change, draft: &mut Checkpoint) -> Result<(), Paused> {
        match change.kind {
            ChangeKind::Invalid | ChangeKind::Truncate => Ok(()),
            ChangeKind::Add => self.add(change, draft),
            _ => self.replace(partition, change, draft),
        }
    }

    pub(super) fn finish(self) -> Batch {
        let measures = &self.context.mapper.measures;
        let record = |(key, row)| {
            let (value, header) = match row {
                Row::Latest(stamp, value) => (value, Some(stamp.encode())),
                Row::Group(tally, group) => {
                    let header = serde_json::to_vec(&tally).expect("a tally has only finite numbers");
                    (Some(tally.row(&group, measures).into()), Some(header))
                }
                Row::Expired => (None, None),
            };
            let header = header.map(Bytes::from);
            ViewRecord { key, value, header }
        };
        Batch {
            records: self.rows.into_iter().map(record).collect(),
            grows: self.grows,
        }
    }

    fn replace(&mut self, partition: i32, change: &Change, draft: &mut Checkpoint) -> Result<(), Paused> {
        let current = match self.get(&change.key) {
            Some(Row::Latest(stamp, _)) => Some(*stamp),
            _ => self.context.state.stamp(&change.key),
        };
        let timestamp = change.timestamp;
        let Some(stamp) = Stamp { timestamp, partition }.replacing(current) else {
            return Ok(());
        };
        let value = match change.kind {
            ChangeKind::Put => Some(change.value.clone()),
            ChangeKind::PutPartial => self.complete(change, draft)?,
            _ => None,
        };
        if value.is_none() && current.is_none() && PlantedBug::NoTombstoneForAbsentRow.is_planted() {
            return Ok(());
        }
        self.grows |= current.is_none();
        self.put(&change.key, Row::Latest(stamp, value));
        Ok(())
    }

    /// Replaces Debezium's placeholders from the current row, and then applies the filter.
    fn complete(&self, change: &Change, draft: &mut Checkpoint) -> Result<Option<Bytes>, Paused> {
        let old = match self.get(&change.key) {
            Some(Row::Latest(_, value)) => value.clone(),
            _ => (self.context.read_row)(&change.key)?,
        };
        let (row, unfilled) = fill_unavailable(&change.value, old.as_deref());
        draft.unfilled += unfilled as u64;
        match self.context.mapper.passes(&row) {
            Ok(passes) => Ok(passes.then(|| row.into())),
            Err(_) => {
                draft.skipped += 1;
                Ok(None)
            }
        }
    }

    fn add(&mut self, change: &Change, draft: &mut Checkpoint) -> Result<(), Paused> {
        let event: Event<'_> = serde_json::from_slice(&change.value)
            .map_err(|error| Paused(format!("cannot decode a change from the source's leader: {error}")))?;
        if event
            .window_end_ms
            .zip(draft.horizon_ms)
            .is_some_and(|(end, horizon)| end <= horizon)
        {
            draft.late += 1;
            return Ok(());
        }
        let measures = &self.context.mapper.measures;
        if let Some(place) = self.places.get(&change.key)
            && let Row::Group(tally, _) = &mut self.rows[*place].1
        {
            tally.add(&event, measures);
            return Ok(());
        }
        let known = self.context.state.tally(&change.key);
        self.grows |= known.is_none();
        let mut tally = known.cloned().unwrap_or_default();
        tally.add(&event, measures);
        self.put(&change.key, Row::Group(tally, event.group.get().to_owned()));
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Option<&Row> {
        self.places.get(key).map(|place| &self.rows[*place].1)
    }

    fn put(&mut self, key: &Bytes, row: Row) {
        let value_len = |row: &Row| match row {
            Row::Latest(_, value) => value.as_ref().map_or(0, Bytes::len),
            Row::Group(_, group) => group.len(),
            Row::Expired => 0,
        };
        self.bytes += self.size(key, value_len(&row));
        let place = *self.places.entry(key.clone()).or_insert(self.rows.len());
        if place == self.rows.len() {
            return self.rows.push((key.clone(), row));
        }
        let replaced = std::mem::replace(&mut self.rows[place].1, row);
        self.bytes -= self.size(key, value_len(&replaced));
    }

    fn size(&self, key: &[u8], value_len: usize) -> usize {
        key.len() + value_len + RECORD_BYTES + self.context.mapper.measures.len() * MEASURE_BYTES
    }

    fn fits(&self, bytes: usize) -> bool {
        self.rows.is_empty() || self.bytes + bytes <= self.max_bytes
    }
}
