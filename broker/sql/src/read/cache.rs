//! What earlier queries have learned about each topic: its latest sample, and the values that did not fit their columns.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::columns::ColumnType;
use parking_lot::Mutex;

use super::Kind;
use super::inference::{InferredSchema, SAMPLE_ROWS};
use crate::Topic;

const SAMPLE_TTL: Duration = Duration::from_secs(60);
/// How long a column stays widened after a query found a value that did not fit.
const MISMATCH_TTL: Duration = Duration::from_secs(3_600);
const MAX_CACHED_TOPICS: usize = 4_096;
const MAX_MISMATCHES: usize = 4_096;

/// The cached state of each topic, by topic ID.
#[derive(Debug, Default)]
pub(crate) struct SchemaCache(Mutex<HashMap<u128, Entry>>);

#[derive(Debug, Default)]
struct Entry {
    sample: Option<Arc<Sample>>,
    mismatches: Vec<Arc<Mismatch>>,
}

#[derive(Debug)]
pub(super) struct Sample {
    pub(super) schema: InferredSchema,
    pub(super) taken: Instant,
    /// The topic's version from before the sample was read.
    pub(super) version: Option<u64>,
    /// The size of the table, or 0 for other topics, whose sample has their newest records.
    pub(super) table_rows: u64,
}

/// A value that did not fit its column.
#[derive(Debug, PartialEq)]
pub(super) struct Mismatch {
    pub(super) path: Vec<String>,
    /// A type that holds the value.
    pub(super) kind: Kind,
    /// The column's type, unless it was inferred.
    pub(super) declared: Option<ColumnType>,
    /// The key of the row, in a table.
    pub(super) key: Option<Bytes>,
    pub(super) found: Instant,
}

impl Sample {
    /// Whether the topic is unchanged, or is a table so large that a new sample would probably miss all changed rows.
    pub(super) fn is_valid_at(&self, version: Option<u64>) -> bool {
        let writes = version.zip(self.version).and_then(|(now, then)| now.checked_sub(then));
        self.taken.elapsed() < SAMPLE_TTL && writes.is_some_and(|it| it <= self.table_rows / (2 * SAMPLE_ROWS as u64))
    }
}

impl SchemaCache {
    pub(super) fn sample(&self, topic: &Topic) -> Option<Arc<Sample>> {
        let sample = self.0.lock().get(&topic.id)?.sample.clone();
        sample.filter(|sample| sample.taken.elapsed() < SAMPLE_TTL)
    }

    pub(super) fn set_sample(&self, topic: &Topic, sample: Arc<Sample>) {
        self.update(topic, |entry| entry.sample = Some(sample));
    }

    pub(super) fn mismatches(&self, topic: &Topic) -> Vec<Arc<Mismatch>> {
        let entries = self.0.lock();
        let all = entries.get(&topic.id).into_iter().flat_map(|entry| &entry.mismatches);
        all.filter(|it| it.found.elapsed() < MISMATCH_TTL).cloned().collect()
    }

    pub(super) fn add_mismatch(&self, topic: &Topic, new: Mismatch) {
        self.update(topic, |Entry { mismatches, .. }| {
            mismatches.retain(|it| (&it.path, it.kind, it.declared) != (&new.path, new.kind, new.declared));
            if mismatches.len() == MAX_MISMATCHES {
                mismatches.remove(0);
            }
            mismatches.push(Arc::new(new));
        });
    }

    pub(super) fn remove_mismatch(&self, topic: &Topic, mismatch: &Arc<Mismatch>) {
        self.update(topic, |entry| entry.mismatches.retain(|it| it != mismatch));
    }

    fn update(&self, topic: &Topic, change: impl FnOnce(&mut Entry)) {
        let mut entries = self.0.lock();
        if entries.len() >= MAX_CACHED_TOPICS {
            entries.retain(|id, _| *id == topic.id);
        }
        change(entries.entry(topic.id).or_default());
    }
}
