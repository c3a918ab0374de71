//! Schema inference: the fields of a topic's values and their types, from a sample and from the rows that queries have read since.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use model::{Condition, Find};
use parking_lot::Mutex;

use crate::{At, Result, Source, Topic, Wanted, json};

/// Limits on the rows, bytes and partitions of one sample.
const SAMPLE_ROWS: usize = 1_000;
const SAMPLE_BYTES: usize = 8 << 20;
const SAMPLE_PARTITIONS: usize = 50;
/// The maximum number of top-level fields in a schema. Nested fields have a separate limit of the same size.
const MAX_FIELDS: usize = 500;
const MAX_DEPTH: usize = 4;
const MAX_NAME_BYTES: usize = 255;
/// How long catalog queries reuse a sample.
const SAMPLE_TTL: Duration = Duration::from_secs(60);
/// How long a column stays widened after a query found a value that did not fit.
const WIDENED_TYPE_TTL: Duration = Duration::from_secs(3_600);
const MAX_CACHED_TOPICS: usize = 4_096;

/// The inferred type of a JSON field. Every type is nullable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Bool,
    Int,
    Float,
    Text,
    /// JSON objects and arrays.
    Nested,
    /// Values of mixed types, exposed as text.
    Mixed,
}

impl Kind {
    /// The type of a JSON value. An integer beyond 64 bits is usually an id, so it becomes text to keep all digits.
    pub(crate) fn of(value: &str) -> Self {
        match value.as_bytes().first() {
            Some(b'n') => Kind::Null,
            Some(b't' | b'f') => Kind::Bool,
            Some(b'"') => Kind::Text,
            Some(b'[' | b'{') => Kind::Nested,
            _ if value.parse::<i64>().is_ok() => Kind::Int,
            _ if value.contains(['.', 'e', 'E']) => Kind::Float,
            _ => Kind::Mixed,
        }
    }

    /// Returns the narrowest type that can hold both types.
    pub(crate) fn widen(self, other: Kind) -> Self {
        match (self, other) {
            (Kind::Null, kind) | (kind, Kind::Null) => kind,
            (Kind::Int, Kind::Float) | (Kind::Float, Kind::Int) => Kind::Float,
            _ if self == other => self,
            _ => Kind::Mixed,
        }
    }
}

/// Fields by their paths, in the order in which they were first seen.
#[derive(Debug, Clone, Default)]
pub(crate) struct InferredSchema {
    pub(crate) fields: Vec<(Vec<String>, Kind)>,
    positions: HashMap<Vec<String>, usize>,
    /// The number of top-level fields and of nested fields.
    counts: [usize; 2],
}

impl InferredSchema {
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
            self.add_field(path, Kind::of(value));
            if path.len() < MAX_DEPTH {
                self.add_object(value, path);
            }
            path.pop();
        }
    }

    fn add_field(&mut self, path: &[String], kind: Kind) {
        let count = &mut self.counts[usize::from(path.len() > 1)];
        match self.positions.get(path) {
            Some(index) => self.fields[*index].1 = self.fields[*index].1.widen(kind),
            None if *count < MAX_FIELDS => {
                *count += 1;
                self.positions.insert(path.to_vec(), self.fields.len());
                self.fields.push((path.to_vec(), kind));
            }
            None => {}
        }
    }
}

/// The inferred schemas, by topic ID.
#[derive(Debug, Default)]
pub(crate) struct SchemaCache {
    sampled: SchemasByTopic,
    widened: SchemasByTopic,
}

type SchemasByTopic = Mutex<HashMap<u128, (Instant, Arc<InferredSchema>)>>;

impl SchemaCache {
    /// Infers a schema from a new sample. Also returns each partition's offset range, unless the topic is a table.
    pub(crate) async fn sample(
        &self,
        source: &dyn Source,
        topic: &Topic,
    ) -> Result<(Arc<InferredSchema>, Vec<Range<i64>>)> {
        let (mut schema, ranges) = match topic.is_table {
            true => {
                let mut find = Find::all(Condition::All);
                find.limit = Some(SAMPLE_ROWS);
                (
                    infer_schema(source, topic, Wanted::Rows(Box::new(find))).await?,
                    Vec::new(),
                )
            }
            false => sample_log(source, topic).await?,
        };
        for (path, kind) in cache_get(&self.widened, topic, WIDENED_TYPE_TTL)
            .iter()
            .flat_map(|widened| &widened.fields)
        {
            schema.add_field(path, *kind);
        }
        let schema = Arc::new(schema);
        cache_insert(&mut self.sampled.lock(), topic, schema.clone());
        Ok((schema, ranges))
    }

    /// Returns the cached schema, unless it has expired.
    pub(crate) fn cached(&self, topic: &Topic) -> Option<Arc<InferredSchema>> {
        cache_get(&self.sampled, topic, SAMPLE_TTL)
    }

    /// Widens a field to `kind`, after a query found a value that did not fit its type.
    pub(crate) fn widen_field_type(&self, topic: &Topic, path: &[String], kind: Kind) {
        let mut widened = self.widened.lock();
        let before = widened
            .remove(&topic.id)
            .filter(|(at, _)| at.elapsed() < WIDENED_TYPE_TTL);
        let mut schema = before.map(|(_, schema)| schema).unwrap_or_default();
        Arc::make_mut(&mut schema).add_field(path, kind);
        cache_insert(&mut widened, topic, schema);
    }
}

fn cache_get(cache: &SchemasByTopic, topic: &Topic, ttl: Duration) -> Option<Arc<InferredSchema>> {
    let (at, schema) = cache.lock().get(&topic.id).cloned()?;
    (at.elapsed() < ttl).then_some(schema)
}

fn cache_insert(cache: &mut HashMap<u128, (Instant, Arc<InferredSchema>)>, topic: &Topic, schema: Arc<InferredSchema>) {
    if cache.len() >= MAX_CACHED_TOPICS {
        cache.clear();
    }
    cache.insert(topic.id, (Instant::now(), schema));
}

/// Samples the newest records, or the oldest if the newest have no fields, for example because they were aborted.
async fn sample_log(source: &dyn Source, topic: &Topic) -> Result<(InferredSchema, Vec<Range<i64>>)> {
    let beginnings = source.offsets(topic, At::Beginning).await?;
    let ends = source.offsets(topic, At::End).await?;
    let ranges: Vec<_> = beginnings.into_iter().zip(ends).map(|(from, to)| from..to).collect();
    let non_empty = (0..).zip(ranges.clone()).filter(|(_, offsets)| !offsets.is_empty());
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
    Ok((schema, ranges))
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
