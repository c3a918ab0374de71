//! Schema inference: the fields of a topic's values and their types, from a sample.

use std::collections::HashMap;
use std::ops::Range;

use futures_util::TryStreamExt;
use model::json::{Scanner, string_lossy};
use model::{Condition, Find, instant};

use crate::{Result, Source, Topic, Wanted, json};

/// Limits on the rows, bytes and partitions of one sample.
pub(super) const SAMPLE_ROWS: usize = 1_000;
const SAMPLE_BYTES: usize = 8 << 20;
const SAMPLE_PARTITIONS: usize = 50;
/// The maximum number of top-level fields in a schema. Nested fields have a separate limit of the same size.
const MAX_FIELDS: usize = 500;
const MAX_DEPTH: usize = 4;
const MAX_NAME_BYTES: usize = 255;

/// The inferred type of a JSON field. Every type is nullable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Bool,
    Int,
    /// Numbers, some of which are fractions or wider than 64 bits.
    Numeric,
    Text,
    /// Strings, some of which are ISO 8601 times. They are `text`, but compare as instants.
    Time,
    /// JSON objects and arrays.
    Nested,
    /// Values of mixed types, exposed as text. They have no order.
    Mixed,
}

impl Kind {
    /// The type of a JSON value.
    pub(crate) fn of(value: &str) -> Self {
        match value.as_bytes().first() {
            Some(b'n') => Kind::Null,
            Some(b't' | b'f') => Kind::Bool,
            Some(b'"') if string_lossy(value).is_some_and(|text| instant::is_instant(&text)) => Kind::Time,
            Some(b'"') => Kind::Text,
            Some(b'[' | b'{') => Kind::Nested,
            _ if value.parse::<i64>().is_ok() => Kind::Int,
            _ => Kind::Numeric,
        }
    }

    /// Returns the narrowest type that can hold both types.
    pub(crate) fn widen(self, other: Kind) -> Self {
        match (self, other) {
            (Kind::Null, kind) | (kind, Kind::Null) => kind,
            (Kind::Int, Kind::Numeric) | (Kind::Numeric, Kind::Int) => Kind::Numeric,
            (Kind::Text, Kind::Time) | (Kind::Time, Kind::Text) => Kind::Time,
            _ if self == other => self,
            _ => Kind::Mixed,
        }
    }

    /// Whether a column of this type can hold a JSON value.
    pub(super) fn holds(self, value: &str) -> bool {
        self.widen(Kind::of(value)) == self
    }

    /// A faster [`Kind::holds`] with false negatives. It takes a time for text, which matters only in the rows that a query uses.
    #[inline]
    pub(super) fn obviously_holds(self, mut value: Scanner<'_>) -> bool {
        match (self, value.peek()) {
            (Kind::Mixed, _) | (_, Some(b'n')) | (Kind::Text | Kind::Time, Some(b'"')) => true,
            (Kind::Bool, Some(b't' | b'f')) | (Kind::Nested, Some(b'[' | b'{')) => true,
            (Kind::Int, _) => value.number().is_some_and(|it| it.int().is_some()),
            (Kind::Numeric, Some(b'-' | b'0'..=b'9')) => true,
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct InferredField {
    pub(super) path: Vec<String>,
    pub(super) kind: Kind,
}

/// Fields by their paths, in the order in which they were first seen.
#[derive(Debug, Default)]
pub(super) struct InferredSchema {
    pub(super) fields: Vec<InferredField>,
    positions: HashMap<Vec<String>, usize>,
    /// The number of top-level fields and of nested fields.
    counts: [usize; 2],
}

impl InferredSchema {
    pub(super) fn get(&self, path: &[String]) -> Option<&InferredField> {
        self.positions.get(path).map(|at| &self.fields[*at])
    }

    fn add_object(&mut self, object: &str, path: &mut Vec<String>) {
        let mut found = Vec::new();
        if !json::for_each_field(object, |name, value| found.push((name.to_vec(), value))) {
            return;
        }
        let is_name = |name: &String| (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains('\0');
        for (name, value) in found {
            let Some(name) = String::from_utf8(name).ok().filter(is_name) else {
                continue;
            };
            path.push(name);
            self.add_field(path, value);
            if path.len() < MAX_DEPTH {
                self.add_object(value, path);
            }
            path.pop();
        }
    }

    fn add_field(&mut self, path: &[String], value: &str) {
        let count = &mut self.counts[usize::from(path.len() > 1)];
        let index = match self.positions.get(path) {
            Some(index) => *index,
            None if *count < MAX_FIELDS => {
                *count += 1;
                self.positions.insert(path.to_vec(), self.fields.len());
                self.fields.push(InferredField {
                    path: path.to_vec(),
                    kind: Kind::Null,
                });
                self.fields.len() - 1
            }
            None => return,
        };
        let field = &mut self.fields[index];
        field.kind = field.kind.widen(Kind::of(value));
    }
}

/// Samples a table, or the newest records of a topic. If those have no fields, for example because they were aborted, it
/// takes the oldest.
pub(super) async fn sample(source: &dyn Source, topic: &Topic, offsets: &[Range<i64>]) -> Result<InferredSchema> {
    if topic.is_table {
        let mut find = Find::all(Condition::All);
        find.limit = Some(SAMPLE_ROWS);
        return infer_schema(source, topic, Wanted::Rows(Box::new(find))).await;
    }
    let non_empty = (0..).zip(offsets.to_vec()).filter(|(_, offsets)| !offsets.is_empty());
    let non_empty: Vec<(i32, Range<i64>)> = non_empty.take(SAMPLE_PARTITIONS).collect();
    let per_partition = (SAMPLE_ROWS / non_empty.len().max(1)) as i64;
    let newest = non_empty
        .iter()
        .map(|(at, all)| (*at, all.start.max(all.end - per_partition)..all.end));
    let newest: Vec<_> = newest.collect();
    let is_all = newest == non_empty;
    let mut schema = infer_schema(source, topic, Wanted::Records(newest)).await?;
    if schema.fields.is_empty() && !is_all {
        schema = infer_schema(source, topic, Wanted::Records(non_empty)).await?;
    }
    Ok(schema)
}

async fn infer_schema(source: &dyn Source, topic: &Topic, wanted: Wanted) -> Result<InferredSchema> {
    let mut chunks = source.read(topic, wanted).await?;
    let (mut records, mut bytes) = (Vec::new(), 0);
    while records.len() < SAMPLE_ROWS
        && bytes < SAMPLE_BYTES
        && let Some(chunk) = chunks.try_next().await?
    {
        let taken = chunk.into_owned().into_iter().take(SAMPLE_ROWS - records.len());
        records.extend(taken.inspect(|record| bytes += record.size()));
    }
    // A table returns its rows in hash order, which would change the order of its columns after a restart.
    if topic.is_table {
        records.sort_by(|one, other| one.key.cmp(&other.key));
    }
    let mut schema = InferredSchema::default();
    records
        .iter()
        .for_each(|record| schema.add_object(record.json().unwrap_or_default(), &mut Vec::new()));
    Ok(schema)
}
