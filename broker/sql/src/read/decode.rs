//! Decodes records into the projected columns. With a filter, the other columns are decoded only for the rows that pass it.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, RecordBatchOptions, StringArray};
use datafusion::arrow::compute::{FilterBuilder, prep_null_mask_filter};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::physical_expr::PhysicalExpr;
use model::json::Scanner;
use serde_json::{Map, Value};

use super::convert::{Failure, build_array, build_value, json_text};
use super::fields::{FieldLocator, Located};
use super::prefilter::{self, Prefilter};
use super::{FieldType, Kind, RecordPart, TopicTable};
use crate::pushdown::SkippedRows;
use crate::{Fault, Record, Records, Result, json};

/// How much larger than its records a decoded chunk may be.
const MAX_GROWTH_FACTOR: usize = 8;
const MAX_GROWTH_BYTES: usize = 64 << 20;
/// How many matching rows of a chunk a debug build checks against the pushed-down form of the filter.
const ASSERTED_ROWS: usize = 32;

/// Decodes records into Arrow batches for one projection of a relation.
#[derive(Debug)]
pub(crate) struct Decoder {
    pub(super) relation: TopicTable,
    pub(super) schema: SchemaRef,
    pub(super) filter: Option<RowFilter>,
    /// The part of the filter that reads no field, and so can exclude a record that cannot be decoded.
    pub(super) record_filter: Option<RowFilter>,
    projection: Vec<usize>,
    /// The indexes of the projected and the filtered columns, sorted.
    pub(super) columns: Vec<usize>,
    /// Those of them that are JSON fields, in the order of the locator's slots.
    fields: Vec<usize>,
    locator: FieldLocator,
    /// The quoted names of the built-in columns among them, unless a field is known to have that name.
    builtin_names: Vec<String>,
}

/// A condition that cannot fail, and the columns that it reads.
#[derive(Debug)]
pub(super) struct RowFilter {
    pub(super) condition: Arc<dyn PhysicalExpr>,
    /// `condition` rejects these rows. An index would not return them, so they must not cost a column its declared type.
    pub(super) skipped: SkippedRows,
    pub(super) columns: Vec<usize>,
    pub(super) schema: SchemaRef,
}

/// Some of the records of a chunk. One of the lists is empty.
#[derive(Default)]
pub(super) struct Rows<'r> {
    records: Vec<&'r Record>,
    shared: Vec<(&'r [u8], &'r [u8])>,
}

/// The records of a chunk, with their fields located.
struct Chunk<'r> {
    rows: Rows<'r>,
    fields: Located<'r>,
    max_column_bytes: usize,
}

impl Decoder {
    /// `projection` has the indexes of the columns to return.
    pub(super) fn new(relation: TopicTable, projection: &[usize], filter: Option<RowFilter>) -> Self {
        let mut columns = [projection, filter.as_ref().map_or(&[], |it| &it.columns)].concat();
        columns.sort_unstable();
        columns.dedup();
        let fields = columns.iter().filter_map(|at| match &relation.columns[*at].part {
            RecordPart::Field(path, _) => Some((*at, path.as_slice())),
            _ => None,
        });
        let (fields, paths): (Vec<_>, Vec<_>) = fields.unzip();
        let builtins = columns.iter().map(|at| &relation.columns[*at]).filter(|it| {
            let is_taken = it.name.starts_with('_') || relation.fields.has_undeclared_field(&it.name);
            !matches!(it.part, RecordPart::Field(..)) && !is_taken && !relation.fields.is_strict()
        });
        let builtin_names = builtins.map(|it| format!("\"{}\"", it.name)).collect();
        Decoder {
            builtin_names,
            locator: FieldLocator::new(&paths, relation.topic.has_json_rows),
            schema: relation.schema_of(projection),
            projection: projection.to_vec(),
            relation,
            filter,
            record_filter: None,
            columns,
            fields,
        }
    }

    pub(super) fn decode(&self, records: &Records, prefilters: &[Arc<Prefilter>]) -> Result<RecordBatch> {
        let max_column_bytes = MAX_GROWTH_FACTOR * records.size() + MAX_GROWTH_BYTES / self.fields.len().max(1);
        let mut rows = Rows::default();
        match records {
            Records::Owned(records) => rows.records.extend(records),
            Records::Shared(shared) => rows.shared = shared.rows(),
        }
        self.check_builtin_names(rows.values())?;
        let rows = prefilter::apply_best(prefilters, rows);
        let all = Vec::from_iter(0..rows.len());
        let chunk = Chunk {
            fields: self.locator.locate(rows.values()),
            rows,
            max_column_bytes,
        };
        self.check_decodable(&chunk)?;
        let decode_all = |schema, columns: &[usize]| {
            batch(
                schema,
                all.len(),
                columns.iter().map(|at| self.array(&chunk, *at, &all)),
            )
        };
        let Some(filter) = &self.filter else {
            return decode_all(&self.schema, &self.projection);
        };
        let tested = decode_all(&filter.schema, &filter.columns)?;
        let passes = filter.condition.evaluate(&tested)?.into_array(all.len())?;
        let passes = match passes.null_count() {
            0 => passes.as_boolean().clone(),
            _ => prep_null_mask_filter(passes.as_boolean()),
        };
        let (kept, selection): (Vec<_>, _) = (
            passes.values().set_indices().collect(),
            FilterBuilder::new(&passes).build(),
        );
        debug_assert!(
            !kept
                .iter()
                .take(ASSERTED_ROWS)
                .any(|row| filter.skipped.contains(chunk.rows.value(*row).unwrap_or_default())),
            "an index would skip a row that satisfies the filter"
        );
        let arrays = self
            .projection
            .iter()
            .map(|at| match filter.columns.iter().position(|it| it == at) {
                Some(position) => Ok(selection.filter(tested.column(position))?),
                None => {
                    self.check_inferred_type(&chunk, *at, (!passes.values()).set_indices())?;
                    self.array(&chunk, *at, &kept)
                }
            });
        batch(&self.schema, kept.len(), arrays)
    }

    /// Decodes a few rows of a table without the filter. Returns `None` if a value grows much or does not fit its column.
    pub(crate) fn try_decode_values(&self, records: &[Record]) -> Option<Vec<Vec<values::Value>>> {
        let fields = (self.locator).locate(records.iter().map(|it| it.value.as_deref().unwrap_or_default()));
        let stored = records.iter().filter_map(|it| it.value.as_deref());
        if !fields.undecodable.is_empty() || self.check_builtin_names(stored).is_err() {
            return None;
        }
        let text =
            |bytes: Option<&[u8]>| bytes.map_or(values::Value::Null, |it| json::text_or_hex(it).into_owned().into());
        let mut rows = Vec::with_capacity(records.len());
        for (at, record) in records.iter().enumerate() {
            let mut row = Vec::with_capacity(self.projection.len());
            for column in &self.projection {
                row.push(match &self.relation.columns[*column].part {
                    RecordPart::Key => text(record.key.as_deref()),
                    RecordPart::Value => text(record.value.as_deref()),
                    RecordPart::Field(_, of) => {
                        let slot = self.fields.partition_point(|it| it < column);
                        build_value(*of, fields.get(at, slot), MAX_GROWTH_FACTOR * record.size())?
                    }
                    _ => return None,
                });
            }
            rows.push(row);
        }
        Some(rows)
    }

    /// Restarts the query if a row has a field that the sample lacks, and that a built-in column would hide.
    fn check_builtin_names<'r>(&self, rows: impl Iterator<Item = &'r [u8]>) -> Result<()> {
        if self.builtin_names.is_empty() {
            return Ok(());
        }
        for row in rows.filter(|row| row.trim_ascii_start().starts_with(b"{")) {
            let text = str::from_utf8(row).unwrap_or_default();
            for quoted in self.builtin_names.iter().filter(|it| text.contains(it.as_str())) {
                let name = quoted.trim_matches('"');
                if let Some(value) = json::get_field(text, name) {
                    let of = FieldType::Inferred(Kind::Null);
                    return Err(self.relation.report_mismatch(&[name.to_owned()], of, value, None));
                }
            }
        }
        Ok(())
    }

    /// Reading the fields of an undecodable record as NULL would leave it out of sums and conditions.
    fn check_decodable(&self, chunk: &Chunk<'_>) -> Result<()> {
        let rows = &chunk.fields.undecodable;
        let first = match self.record_filter.as_ref().filter(|_| !rows.is_empty()) {
            None => rows.first(),
            Some(filter) => {
                let columns = filter.columns.iter().map(|at| self.array(chunk, *at, rows));
                let passes = filter
                    .condition
                    .evaluate(&batch(&filter.schema, rows.len(), columns)?)?;
                let passes = passes.into_array(rows.len())?;
                (passes.as_boolean().iter().position(|it| it == Some(true))).map(|at| &rows[at])
            }
        };
        let Some(&row) = first else { return Ok(()) };
        let (record, columns) = match self.relation.topic.is_table {
            true => {
                let key = json::text_or_hex(chunk.rows.key(row).unwrap_or_default());
                (format!("row '{key:.100}'"), "key")
            }
            false => {
                let Record { partition, offset, .. } = chunk.rows.records[row];
                (
                    format!("the record at offset {offset} of partition {partition}"),
                    "offset",
                )
            }
        };
        let cause = match chunk.rows.value(row).and_then(<[u8]>::first_chunk::<5>) {
            Some(&[0, id @ ..]) => format!("the registry has no schema {} that fits it", i32::from_be_bytes(id)),
            _ => "it is not JSON".to_owned(),
        };
        Err(Fault::Data.because(format!(
            "cannot read the fields of {record} in {}, because {cause}: exclude it by a condition on {columns} or value, such as \
             value like '{{%'",
            self.relation.topic.name
        )))
    }

    fn array(&self, chunk: &Chunk<'_>, column: usize, rows: &[usize]) -> Result<ArrayRef> {
        let records = rows.iter().map(|row| chunk.rows.records[*row]);
        Ok(match &self.relation.columns[column].part {
            RecordPart::Partition => Arc::new(Int64Array::from_iter_values(records.map(|it| it.partition.into()))),
            RecordPart::Offset => Arc::new(Int64Array::from_iter_values(records.map(|it| it.offset))),
            RecordPart::Timestamp => {
                let times = records.map(|it| (it.timestamp >= 0).then(|| it.timestamp.saturating_mul(1_000)));
                Arc::new(Int64Array::from_iter(times))
            }
            RecordPart::Key => Arc::new(StringArray::from_iter(
                rows.iter().map(|row| chunk.rows.key(*row).map(json::text_or_hex)),
            )),
            RecordPart::Value => Arc::new(StringArray::from_iter(
                rows.iter().map(|row| chunk.rows.value(*row).map(json::text_or_hex)),
            )),
            RecordPart::Headers => Arc::new(StringArray::from_iter_values(records.map(headers_as_json))),
            RecordPart::Field(path, of) => {
                let slot = self.fields.partition_point(|it| *it < column);
                let values = rows.iter().map(|row| chunk.fields.get(*row, slot));
                let mut built = build_array(*of, values, chunk.max_column_bytes);
                if let (Err(Failure::Mismatch(_)), FieldType::Declared(_), Some(filter)) = (&built, of, &self.filter) {
                    let values =
                        rows.iter().map(
                            |row| match chunk.rows.value(*row).map(|it| filter.skipped.contains(it)) {
                                Some(true) => Scanner::new(b"null"),
                                _ => chunk.fields.get(*row, slot),
                            },
                        );
                    built = build_array(*of, values, chunk.max_column_bytes);
                }
                built.map_err(|failure| match failure {
                    Failure::Mismatch(at) => {
                        let value = json_text(chunk.fields.get(rows[at], slot));
                        self.relation
                            .report_mismatch(path, *of, value, chunk.rows.key(rows[at]))
                    }
                    Failure::TooLarge => Fault::TooLarge.because(format!(
                        "the values of column \"{}\" are too large as {}",
                        path.join("."),
                        of.column_type()
                    )),
                })?
            }
        })
    }

    /// Rows that the filter rejects still decide an inferred type, and with it the meaning of `n / 2` in the other rows.
    fn check_inferred_type(&self, chunk: &Chunk<'_>, column: usize, rows: impl Iterator<Item = usize>) -> Result<()> {
        let RecordPart::Field(path, of @ FieldType::Inferred(kind)) = &self.relation.columns[column].part else {
            return Ok(());
        };
        let slot = self.fields.partition_point(|it| *it < column);
        let doubtful = rows
            .map(|row| chunk.fields.get(row, slot))
            .filter(|value| !kind.obviously_holds(value.clone()));
        let mismatch = doubtful.map(json_text).find(|value| !kind.holds(value));
        mismatch.map_or(Ok(()), |value| {
            Err(self.relation.report_mismatch(path, *of, value, None))
        })
    }
}

impl<'r> Rows<'r> {
    pub(super) fn len(&self) -> usize {
        self.records.len() + self.shared.len()
    }

    pub(super) fn values(&self) -> impl ExactSizeIterator<Item = &'r [u8]> {
        (0..self.len()).map(|row| self.value(row).unwrap_or_default())
    }

    pub(super) fn select(&self, rows: impl Iterator<Item = usize>) -> Self {
        let mut selected = Rows::default();
        match self.shared.is_empty() {
            true => selected.records.extend(rows.map(|row| self.records[row])),
            false => selected.shared.extend(rows.map(|row| self.shared[row])),
        }
        selected
    }

    fn key(&self, row: usize) -> Option<&'r [u8]> {
        self.shared
            .get(row)
            .map_or_else(|| self.records[row].key.as_deref(), |it| Some(it.0))
    }

    fn value(&self, row: usize) -> Option<&'r [u8]> {
        self.shared
            .get(row)
            .map_or_else(|| self.records[row].value.as_deref(), |it| Some(it.1))
    }
}

fn batch(schema: &SchemaRef, rows: usize, arrays: impl Iterator<Item = Result<ArrayRef>>) -> Result<RecordBatch> {
    // Decode every column before failing, so that one restart widens all that need it.
    let arrays: Vec<_> = arrays.collect();
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(
        schema.clone(),
        arrays.into_iter().collect::<Result<_>>()?,
        &options,
    )?)
}

/// Formats a record's headers as a JSON object. Of duplicate names, the last wins.
fn headers_as_json(record: &Record) -> String {
    let each = record.headers.iter().map(|(name, value)| {
        let value = value
            .as_deref()
            .map_or(Value::Null, |value| json::text_or_hex(value).into());
        (json::text_or_hex(name).into_owned(), value)
    });
    Value::Object(each.collect::<Map<_, _>>()).to_string()
}
