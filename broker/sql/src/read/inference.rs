//! Schema inference: the fields of a topic's values and their types, from a sample and from the rows that queries have read since.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use model::{Condition, Find};
use parking_lot::Mutex;

use crate::{At, Result, Source, Topic, Wanted, json};

/// Rows and bytes of a sample, and the partitions that it is taken from.
const SAMPLE: usize = 1_000;
const SAMPLE_BYTES: usize = 8 << 20;
const SAMPLE_PARTITIONS: usize = 50;
/// So many fields of a value become columns, and as many of those inside them.
const MAX_FIELDS: usize = 500;
const DEEPEST: usize = 4;
const LONGEST_NAME: usize = 255;
/// So long a sample serves the catalogs, and so long a column stays wider for a value that a query has met.
const SAMPLE_KEPT: Duration = Duration::from_secs(60);
const MET_KEPT: Duration = Duration::from_secs(3_600);
/// Of so many topics either is kept.
const MAX_KEPT: usize = 4_096;

/// What the values of a field are. Each kind but the last also has `null`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Bool,
    Int,
    Float,
    Text,
    /// Objects and lists.
    Nested,
    /// Anything, as text.
    Mixed,
}

impl Kind {
    /// That of a value. A whole number beyond 64 bits is most often an id, and keeps its digits as text.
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

    /// The narrowest kind that has both.
    pub(crate) fn with(self, other: Kind) -> Self {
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
    places: HashMap<Vec<String>, usize>,
    /// How many are the value's own, and how many lie inside these.
    counts: [usize; 2],
}

impl InferredSchema {
    fn look_at(&mut self, object: &str, path: &mut Vec<String>) {
        let mut found = Vec::new();
        if !json::fields(object, |name, value| found.push((name.to_vec(), value))) {
            return;
        }
        let is_name = |name: &String| (1..=LONGEST_NAME).contains(&name.len()) && !name.contains('\0');
        for (name, value) in found {
            let Some(name) = String::from_utf8(name).ok().filter(is_name) else {
                continue;
            };
            path.push(name);
            self.note(path, Kind::of(value));
            if path.len() < DEEPEST {
                self.look_at(value, path);
            }
            path.pop();
        }
    }

    fn note(&mut self, path: &[String], kind: Kind) {
        let count = &mut self.counts[usize::from(path.len() > 1)];
        match self.places.get(path) {
            Some(place) => self.fields[*place].1 = self.fields[*place].1.with(kind),
            None if *count < MAX_FIELDS => {
                *count += 1;
                self.places.insert(path.to_vec(), self.fields.len());
                self.fields.push((path.to_vec(), kind));
            }
            None => {}
        }
    }
}

/// The inferred schemas, by topic ID.
#[derive(Debug, Default)]
pub(crate) struct SchemaCache {
    sampled: Kept,
    met: Kept,
}

type Kept = Mutex<HashMap<u128, (Instant, Arc<InferredSchema>)>>;

impl SchemaCache {
    /// Looks at a topic. Also says which offsets each partition has now, unless it is a table.
    pub(crate) async fn sample(
        &self,
        source: &dyn Source,
        topic: &Topic,
    ) -> Result<(Arc<InferredSchema>, Vec<Range<i64>>)> {
        let (mut shape, held) = match topic.is_table {
            true => {
                let mut find = Find::all(Condition::All);
                find.limit = Some(SAMPLE);
                (look(source, topic, Wanted::Rows(Box::new(find))).await?, Vec::new())
            }
            false => of_log(source, topic).await?,
        };
        for (path, kind) in kept(&self.met, topic, MET_KEPT).iter().flat_map(|met| &met.fields) {
            shape.note(path, *kind);
        }
        let shape = Arc::new(shape);
        keep(&mut self.sampled.lock(), topic, shape.clone());
        Ok((shape, held))
    }

    /// What a sample has shown a short while ago.
    pub(crate) fn recent(&self, topic: &Topic) -> Option<Arc<InferredSchema>> {
        kept(&self.sampled, topic, SAMPLE_KEPT)
    }

    /// A query has met a value that makes a field's kind this.
    pub(crate) fn widen(&self, topic: &Topic, path: &[String], kind: Kind) {
        let mut met = self.met.lock();
        let before = met.remove(&topic.id).filter(|(at, _)| at.elapsed() < MET_KEPT);
        let mut shape = before.map(|(_, shape)| shape).unwrap_or_default();
        Arc::make_mut(&mut shape).note(path, kind);
        keep(&mut met, topic, shape);
    }
}

fn kept(all: &Kept, topic: &Topic, within: Duration) -> Option<Arc<InferredSchema>> {
    let (at, shape) = all.lock().get(&topic.id).cloned()?;
    (at.elapsed() < within).then_some(shape)
}

fn keep(all: &mut HashMap<u128, (Instant, Arc<InferredSchema>)>, topic: &Topic, shape: Arc<InferredSchema>) {
    if all.len() >= MAX_KEPT {
        all.clear();
    }
    all.insert(topic.id, (Instant::now(), shape));
}

/// Looks at the newest records; at the oldest where those show nothing, as when they were aborted.
async fn of_log(source: &dyn Source, topic: &Topic) -> Result<(InferredSchema, Vec<Range<i64>>)> {
    let beginnings = source.offsets(topic, At::Beginning).await?;
    let ends = source.offsets(topic, At::End).await?;
    let held: Vec<_> = beginnings.into_iter().zip(ends).map(|(from, to)| from..to).collect();
    let filled = (0..).zip(held.clone()).filter(|(_, offsets)| !offsets.is_empty());
    let filled: Vec<(i32, Range<i64>)> = filled.take(SAMPLE_PARTITIONS).collect();
    let each = (SAMPLE / filled.len().max(1)) as i64;
    let newest = filled
        .iter()
        .map(|(at, all)| (*at, all.start.max(all.end - each)..all.end));
    let newest: Vec<_> = newest.collect();
    let is_all = newest == filled;
    let mut shape = look(source, topic, Wanted::Records(newest)).await?;
    if shape.fields.is_empty() && !is_all {
        shape = look(source, topic, Wanted::Records(filled)).await?;
    }
    Ok((shape, held))
}

async fn look(source: &dyn Source, topic: &Topic, wanted: Wanted) -> Result<InferredSchema> {
    let mut chunks = source.read(topic, wanted).await?;
    let (mut records, mut bytes) = (Vec::new(), 0);
    while records.len() < SAMPLE
        && bytes < SAMPLE_BYTES
        && let Some(chunk) = chunks.try_next().await?
    {
        let taken = chunk.into_owned().into_iter().take(SAMPLE - records.len());
        records.extend(taken.inspect(|record| bytes += record.size()));
    }
    // A table returns its rows in hash order, which would change the order of its columns after a restart.
    if topic.is_table {
        records.sort_by(|one, other| one.key.cmp(&other.key));
    }
    let mut shape = InferredSchema::default();
    records
        .iter()
        .for_each(|record| shape.look_at(record.json().unwrap_or_default(), &mut Vec::new()));
    Ok(shape)
}
