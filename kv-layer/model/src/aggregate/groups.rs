//! Computes a [`Summary`] row by row, in a hash table of groups.

use std::cmp::Ordering;
use std::collections::HashMap;

use foldhash::fast::RandomState;

use super::accumulator::{Accumulator, PartialAggregate};
use super::input::Input;
use super::{MAX_RESULT_BYTES, Summary, heap_bytes};
use crate::columns::Columns;
use crate::{Condition, Error, Filter, Found, KvRow, Result, Value};

/// Maximum number of groups. This also limits `distinct`, which makes one group per value.
pub(super) const MAX_GROUPS: usize = 100_000;

/// The running state of an aggregation.
#[derive(Debug)]
pub struct Groups<'s> {
    summary: &'s Summary,
    /// The grouping columns, then the aggregated columns.
    columns: Vec<Input<'s>>,
    /// The positions of the grouping columns in which equal values can have different spellings.
    typed_positions: Vec<usize>,
    /// Also extracts `columns`.
    filter: Filter,
    /// Maps a group's [`Input::encode`]d values to its index in `groups`.
    positions: HashMap<Box<[u8]>, usize, RandomState>,
    groups: Vec<Group>,
    /// The encoded values of the current row.
    encoded: Vec<u8>,
    bytes: usize,
}

#[derive(Debug)]
struct Group {
    values: Box<[Value]>,
    count: u64,
    accumulators: Box<[Accumulator]>,
}

/// A group as nodes send it to each other: its values as JSON text, its count and its accumulators.
type PartialGroup = (Vec<String>, u64, Vec<PartialAggregate>);

impl<'s> Groups<'s> {
    /// Creates an empty aggregation.
    pub fn new(summary: &'s Summary) -> Self {
        Groups::typed(summary, &Condition::All, &Columns::default())
    }

    /// Groups and aggregates by declared types, and ignores rows that do not match `condition`, which must be bound to them.
    /// Each row is parsed once for both.
    pub fn typed(summary: &'s Summary, condition: &Condition, declared: &Columns) -> Self {
        let grouped = summary.group.iter().map(|column| Input::new(column, None, declared));
        let measured = summary.measures();
        let measured = measured.map(|(measure, column)| Input::new(column, Some(measure), declared));
        let columns: Vec<_> = grouped.chain(measured).collect();
        let mut groups = Groups {
            summary,
            filter: Filter::with_extra_fields(condition, columns.iter().map(|column| &column.field)),
            typed_positions: (0..summary.group.len())
                .filter(|at| columns[*at].field.collation().is_some())
                .collect(),
            columns,
            positions: HashMap::default(),
            groups: Vec::new(),
            encoded: Vec::new(),
            bytes: 0,
        };
        if summary.group.is_empty() {
            groups.find_or_create_group(&[]);
        }
        groups
    }

    /// Adds a row to its group.
    pub fn add(&mut self, row: &KvRow) -> Result<()> {
        match self.filter.picker().pick(&row.value) {
            Ok(mut found) => self.accumulate_row(&row.key, &mut found),
            Err(_) if self.summary.skip_invalid => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Adds rows, given as key and value, whose values are known to be valid JSON objects.
    pub fn add_valid<'r>(&mut self, rows: impl IntoIterator<Item = (&'r [u8], &'r [u8])>) -> Result<()>
    where
        's: 'r,
    {
        let mut found = vec![Found::Null; self.filter.picker().field_count()];
        for (key, value) in rows {
            found.iter_mut().for_each(|field| field.set(Found::Null));
            let picked = self.filter.picker().extract_trusted(value, &mut found);
            picked.map_err(|error| error.into_decode_error(key))?;
            self.accumulate_row(key, &mut found)?;
        }
        Ok(())
    }

    #[inline]
    fn accumulate_row<'r>(&mut self, key: &[u8], found: &mut [Found<'r>]) -> Result<()>
    where
        's: 'r,
    {
        match self.filter.matches_fields(found) {
            Ok(true) => {}
            Err(error) if !self.summary.skip_invalid => return Err(error.into_decode_error(key)),
            _ => return Ok(()),
        }
        let first = found.len() - self.columns.len();
        let values = &mut found[first..];
        for (value, column) in values.iter_mut().zip(&self.columns) {
            let Err(needed) = column.prepare(value) else { continue };
            return match self.summary.skip_invalid {
                true => Ok(()),
                false => Err(wrong_type(key, column, needed)),
            };
        }

        let (grouped, measured) = values.split_at(self.summary.group.len());
        let position = self.find_or_create_group(grouped);
        let group = &mut self.groups[position];
        group.count += 1;
        let columns = &self.columns[grouped.len()..];
        for ((accumulator, value), column) in group.accumulators.iter_mut().zip(measured).zip(columns) {
            self.bytes -= accumulator.heap_bytes();
            accumulator.add(value).map_err(|_| mixed_types(column))?;
            self.bytes += accumulator.heap_bytes();
        }
        self.check_size()
    }

    #[inline]
    fn check_size(&self) -> Result<()> {
        if self.groups.len() > MAX_GROUPS || self.bytes > MAX_RESULT_BYTES {
            bail!(
                "the result exceeds {MAX_GROUPS} groups or distinct values, or {} MiB: narrow the condition, or page through the \
                 rows with select",
                MAX_RESULT_BYTES >> 20
            );
        }
        Ok(())
    }

    /// The position of the group with these scalar values, which is created if needed.
    #[inline]
    fn find_or_create_group(&mut self, values: &[Found<'_>]) -> usize {
        self.encoded.clear();
        for (value, column) in values.iter().zip(&self.columns) {
            column.encode(value, &mut self.encoded);
        }
        if let Some(position) = self.positions.get(&self.encoded[..]) {
            // Show the least spelling, so that the result does not depend on the order of the rows.
            for at in &self.typed_positions {
                if let (Found::Text(json), Value::Text(shown)) = (&values[*at], &mut self.groups[*position].values[*at])
                    && **json < **shown
                {
                    self.bytes = self.bytes + json.len() - shown.len();
                    *shown = json.to_string();
                }
            }
            return *position;
        }
        let measures = self.summary.measures().zip(&self.columns[values.len()..]);
        let group = Group {
            values: values
                .iter()
                .flat_map(|value| Value::try_from_scalar(value.clone()))
                .collect(),
            count: 0,
            accumulators: measures
                .map(|((measure, _), column)| Accumulator::new(measure, column.field.collation()))
                .collect(),
        };
        self.bytes += size_of_val(&*group.values) + size_of_val(&*group.accumulators);
        self.bytes += group.values.iter().map(heap_bytes).sum::<usize>();
        self.bytes += group.accumulators.iter().map(Accumulator::heap_bytes).sum::<usize>();
        self.positions.insert(self.encoded[..].into(), self.groups.len());
        self.groups.push(group);
        self.groups.len() - 1
    }

    /// The exact state as a JSON list, for [`Groups::merge`]. Results cannot be merged: averages lack their weights.
    pub fn into_partial(self) -> String {
        let groups = self.groups.iter().map(|group| -> PartialGroup {
            let accumulators = group.accumulators.iter().map(Accumulator::to_partial);
            (
                group.values.iter().map(Value::to_json_text).collect(),
                group.count,
                accumulators.collect(),
            )
        });
        serde_json::to_string(&groups.collect::<Vec<_>>()).expect("partial groups contain no map")
    }

    /// Adds the [state](Groups::into_partial) of the same summary over other rows.
    pub fn merge(&mut self, partial: &str) -> Result<()> {
        let malformed = || Error::Unavailable("another node's groups do not match the query".to_owned());
        let groups: Vec<PartialGroup> = serde_json::from_str(partial).map_err(|_| malformed())?;
        for (values, count, partials) in groups {
            if values.len() != self.summary.group.len() || values.len() + partials.len() != self.columns.len() {
                return Err(malformed());
            }
            let values = values
                .iter()
                .map(|json| Value::from_json(json))
                .collect::<Result<Vec<_>>>()?;
            let position = self.find_or_create_group(&values.iter().map(Found::from).collect::<Vec<_>>());
            let group = &mut self.groups[position];
            group.count += count;
            let columns = &self.columns[values.len()..];
            for ((accumulator, partial), column) in group.accumulators.iter_mut().zip(&partials).zip(columns) {
                self.bytes -= accumulator.heap_bytes();
                accumulator
                    .merge(partial)
                    .ok_or_else(malformed)?
                    .map_err(|_| mixed_types(column))?;
                self.bytes += accumulator.heap_bytes();
            }
            self.check_size()?;
        }
        Ok(())
    }

    /// Returns the sorted groups as a JSON array. Each group is an array of the values of [`Summary::columns`].
    pub fn into_json(mut self) -> Result<String> {
        self.groups.sort_unstable_by(|one, other| {
            let values = one.values.iter().zip(&other.values).zip(&self.columns);
            let by_key = values
                .clone()
                .map(|((one, other), column)| column.sort_key(one).order(&column.sort_key(other)));
            // A number that does not fit its type can tie with a key, and so can two spellings of a time.
            let by_text = values.map(|((one, other), _)| Found::from(one).order_by_bytes(&other.into()));
            by_key
                .chain(by_text)
                .find(|order| order.is_ne())
                .unwrap_or(Ordering::Equal)
        });
        let mut text = String::from("[");
        for (index, group) in self.groups.iter().enumerate() {
            let values = group.values.iter().zip(&self.columns);
            let mut columns: Vec<_> = values
                .map(|(value, column)| column.to_json(value).into_owned())
                .collect();
            columns.push(group.count.to_string());
            columns.extend(group.accumulators.iter().map(Accumulator::result_json));
            text += &format!("{}[{}]", if index > 0 { "," } else { "" }, columns.join(","));
        }
        Ok(text + "]")
    }
}

#[cold]
fn wrong_type(key: &[u8], column: &Input<'_>, needed: &str) -> Error {
    Error::Invalid {
        field: Some(column.field.to_string()),
        reason: format!(
            "row '{}' does not have a {needed} in field {}: rewrite the row, or query with skip_invalid",
            String::from_utf8_lossy(key),
            column.field
        ),
    }
}

#[cold]
fn mixed_types(column: &Input<'_>) -> Error {
    Error::Invalid {
        field: Some(column.field.to_string()),
        reason: format!(
            "field {} has values of several types, and so no minimum or maximum: declare its type with `weir kv columns`, or \
             rewrite the rows",
            column.field
        ),
    }
}
