//! Drops most rows of a chunk after reading only one of their fields, if a condition or a join rejects them.
//!
//! Invariant: a prefilter is only a shortcut. Its condition or join is still applied to the rows that remain.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::buffer::BooleanBuffer;

use super::convert::build_array;
use super::decode::{Decoder, RowFilter, Rows};
use super::fields::FieldLocator;
use super::{FieldType, RecordPart};
use crate::pushdown::BloomFilter;

/// Each prefilter is tried on this many rows of a chunk.
const SAMPLE_ROWS: usize = 32;
const MIN_CHUNK_ROWS: usize = 8 * SAMPLE_ROWS;
const MAX_COLUMN_BYTES: usize = 4 << 20;

/// A test of one column.
#[derive(Debug)]
pub(super) enum ColumnTest {
    Condition(RowFilter),
    JoinKeys(BloomFilter),
}

#[derive(Debug)]
pub(super) struct Prefilter {
    locator: FieldLocator,
    of: FieldType,
    test: ColumnTest,
}

impl Prefilter {
    /// Returns `None` if it would not save `decoder` any work. An inferred type depends on all rows, so none may be dropped.
    pub(super) fn new(decoder: &Decoder, column: usize, test: ColumnTest) -> Option<Arc<Self>> {
        let table = &decoder.relation;
        let RecordPart::Field(path, of) = &table.columns[column].part else {
            return None;
        };
        let is_inferred = |at: &usize| matches!(table.columns[*at].part, RecordPart::Field(_, FieldType::Inferred(_)));
        let applies =
            table.topic.has_json_rows && decoder.columns.len() > 1 && !decoder.columns.iter().any(is_inferred);
        applies.then(|| {
            let locator = FieldLocator::new(&[path], true);
            Arc::new(Prefilter { locator, of: *of, test })
        })
    }

    /// Which rows may pass. Returns `None` if a value does not fit its type, which the decoder then reports.
    fn test(&self, rows: &Rows<'_>) -> Option<BooleanBuffer> {
        let located = self.locator.locate(rows.values());
        let values = (0..rows.len()).map(|row| located.get(row, 0));
        let column = build_array(self.of, values, MAX_COLUMN_BYTES).ok()?;
        match &self.test {
            ColumnTest::JoinKeys(keys) => keys.may_contain(&column),
            ColumnTest::Condition(filter) => {
                let batch = RecordBatch::try_new(filter.schema.clone(), vec![column]).ok()?;
                let passes = filter.condition.evaluate(&batch).ok()?.into_array(rows.len()).ok()?;
                Some(passes.as_boolean().values().clone())
            }
        }
    }
}

/// Applies the prefilter that rejects the most rows of a sample, if that is at least half of them.
pub(super) fn apply_best<'r>(prefilters: &[Arc<Prefilter>], rows: Rows<'r>) -> Rows<'r> {
    if prefilters.is_empty() || rows.len() < MIN_CHUNK_ROWS {
        return rows;
    }
    let sample = rows.select((0..SAMPLE_ROWS).map(|at| at * rows.len() / SAMPLE_ROWS));
    let tried = (prefilters.iter()).filter_map(|it| Some((it.test(&sample)?.count_set_bits(), it)));
    let best = tried.min_by_key(|(passed, _)| *passed);
    match best.and_then(|(passed, it)| (passed <= SAMPLE_ROWS / 2).then(|| it.test(&rows))?) {
        Some(passes) => rows.select(passes.set_indices()),
        None => rows,
    }
}
