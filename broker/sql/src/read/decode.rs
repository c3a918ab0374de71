//! Decodes records into the projected columns. A JSON value is scanned once, and only if a field is projected.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Float64Array, Int64Array, Int64Builder, RecordBatch, RecordBatchOptions, StringArray,
    StringBuilder,
};
use datafusion::arrow::datatypes::SchemaRef;
use model::json::{FieldFinder, Scanner};
use serde_json::{Map, Value};

use super::{Kind, RecordPart, TopicTable};
use crate::{Fault, Record, Records, Result, json};

/// Decodes records into Arrow batches for one projection of a relation.
#[derive(Debug)]
pub(super) struct Decoder {
    pub(super) relation: TopicTable,
    pub(super) schema: SchemaRef,
    parts: Vec<RecordPart>,
    projected: FieldNode,
    /// A fast search for the projected top-level fields. Only set if all values are known to be valid JSON.
    finder: Option<FieldFinder>,
    /// The number of `parts` that are JSON fields.
    field_count: usize,
}

/// A node in the tree of projected JSON fields.
#[derive(Debug, Default)]
struct FieldNode {
    /// The field's index among the projected fields, if it is projected itself.
    slot: Option<usize>,
    /// Nested fields, sorted by name.
    children: Vec<(String, FieldNode)>,
}

impl Decoder {
    /// `projection` has the indexes of the columns to decode, and `schema` describes those columns.
    pub(super) fn new(relation: TopicTable, projection: &[usize], schema: SchemaRef) -> Self {
        let parts: Vec<_> = projection.iter().map(|at| relation.columns[*at].part.clone()).collect();
        let (mut projected, mut field_count) = (FieldNode::default(), 0);
        for part in &parts {
            if let RecordPart::Field(path, _) = part {
                path.iter().fold(&mut projected, |node, name| node.child(name)).slot = Some(field_count);
                field_count += 1;
            }
        }
        let names = projected.children.iter().map(|(name, _)| name.as_str());
        Decoder {
            finder: FieldFinder::new(names).filter(|_| relation.topic.has_json_rows),
            relation,
            schema,
            parts,
            projected,
            field_count,
        }
    }

    pub(super) fn decode(&self, chunk: &Records) -> Result<RecordBatch> {
        match chunk {
            Records::Owned(records) => {
                self.build_batch(records, records, |it| (it.key.as_deref(), it.value.as_deref()))
            }
            Records::Shared(rows) => self.build_batch(&rows.rows(), &[], |(key, value)| (Some(key), Some(value))),
        }
    }

    /// `parts` returns a row's key and value; `records` supplies partition, offset, timestamp and headers.
    fn build_batch<'r, R>(
        &self,
        rows: &'r [R],
        records: &[Record],
        parts: impl Fn(&'r R) -> (Option<&'r [u8]>, Option<&'r [u8]>),
    ) -> Result<RecordBatch> {
        let mut found = vec!["null"; rows.len() * self.field_count];
        if self.field_count > 0 {
            for (row, found) in rows.iter().zip(found.chunks_mut(self.field_count)) {
                let value = parts(row).1.unwrap_or_default();
                let text = || str::from_utf8(value).unwrap_or_default();
                if !self.try_extract_fields_fast(value, found) && !self.projected.extract_fields(text(), found) {
                    found.fill("null");
                }
            }
        }
        let (mut columns, mut slot) = (Vec::<ArrayRef>::with_capacity(self.parts.len()), 0);
        for part in &self.parts {
            let each = records.iter();
            columns.push(match part {
                RecordPart::Partition => Arc::new(Int64Array::from_iter_values(each.map(|it| it.partition.into()))),
                RecordPart::Offset => Arc::new(Int64Array::from_iter_values(each.map(|it| it.offset))),
                RecordPart::Timestamp => {
                    let times = each.map(|it| (it.timestamp >= 0).then(|| it.timestamp.saturating_mul(1_000)));
                    Arc::new(Int64Array::from_iter(times))
                }
                RecordPart::Key => Arc::new(StringArray::from_iter(
                    rows.iter().map(|it| parts(it).0.map(json::text_or_hex)),
                )),
                RecordPart::Value => Arc::new(StringArray::from_iter(
                    rows.iter().map(|it| parts(it).1.map(json::text_or_hex)),
                )),
                RecordPart::Headers => Arc::new(StringArray::from_iter_values(each.map(headers_as_json))),
                RecordPart::Field(path, kind) => {
                    let values = found.chunks_exact(self.field_count).map(move |row| row[slot]);
                    slot += 1;
                    self.field_array(path, *kind, values)?
                }
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(
            self.schema.clone(),
            columns,
            &options,
        )?)
    }

    /// Extracts the projected fields without validating the value. Returns `false` if this fast path does not apply.
    fn try_extract_fields_fast<'j>(&self, row: &'j [u8], found: &mut [&'j str]) -> bool {
        let take = |number: usize, mut value: Scanner<'j>| {
            let Some(Ok(value)) = value.value().map(str::from_utf8) else {
                return;
            };
            match &self.projected.children[number].1 {
                FieldNode {
                    slot: Some(slot),
                    children,
                } if children.is_empty() => found[*slot] = value,
                node => node.extract(value, found),
            }
        };
        self.finder.as_ref().is_some_and(|finder| finder.find(row, take))
    }

    fn field_array<'j>(
        &self,
        path: &[String],
        kind: Kind,
        values: impl ExactSizeIterator<Item = &'j str>,
    ) -> Result<ArrayRef> {
        let check = |value: &str| self.check_type(path, kind, value);
        // As in the table engine, clamp out-of-range numbers to the finite range and normalize negative zero.
        let float = |number: f64| number.clamp(f64::MIN, f64::MAX) + 0.0;
        Ok(match kind {
            Kind::Bool => {
                let values = values.map(|it| check(it).map(|()| it.parse::<bool>().ok()));
                Arc::new(values.collect::<Result<BooleanArray>>()?)
            }
            Kind::Int => {
                let mut column = Int64Builder::with_capacity(values.len());
                for value in values {
                    match value.parse() {
                        Ok(integer) => column.append_value(integer),
                        Err(_) => check(value).map(|()| column.append_null())?,
                    }
                }
                Arc::new(column.finish())
            }
            Kind::Float => {
                let values = values.map(|it| check(it).map(|()| it.parse().ok().map(float)));
                Arc::new(values.collect::<Result<Float64Array>>()?)
            }
            _ => {
                let mut column = StringBuilder::with_capacity(values.len(), 16 * values.len());
                for value in values {
                    if kind != Kind::Text || !value.starts_with('"') {
                        check(value)?;
                    }
                    column.append_option(json::text(value));
                }
                Arc::new(column.finish())
            }
        })
    }

    /// If `value` does not fit its column's type, widens the cached type and fails with [`Fault::Changed`].
    pub(super) fn check_type(&self, path: &[String], kind: Kind, value: &str) -> Result<()> {
        let wider = kind.widen(Kind::of(value));
        if wider == kind {
            return Ok(());
        }
        let TopicTable { schemas, topic, .. } = &self.relation;
        schemas.widen_field_type(topic, path, wider);
        Err(Fault::Changed.because(format!(
            "the column type of field {} in {} was widened to fit the value {value:.60}; run the query again",
            path.join("."),
            topic.name
        )))
    }
}

impl FieldNode {
    fn child(&mut self, name: &str) -> &mut FieldNode {
        let index = self.find(name.as_bytes()).unwrap_or_else(|index| {
            self.children.insert(index, (name.to_owned(), FieldNode::default()));
            index
        });
        &mut self.children[index].1
    }

    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        self.children.binary_search_by(|(inner, _)| inner.as_bytes().cmp(name))
    }

    /// Returns `false` if `object` is not a JSON object. Of duplicate fields, the last wins.
    fn extract_fields<'j>(&self, object: &'j str, found: &mut [&'j str]) -> bool {
        json::for_each_field(object, |name, value| {
            if let Ok(index) = self.find(name) {
                self.children[index].1.extract(value, found);
            }
        })
    }

    /// Stores this field's value and extracts its projected nested fields.
    fn extract<'j>(&self, value: &'j str, found: &mut [&'j str]) {
        self.store_value(value, found);
        if !self.children.is_empty() {
            self.extract_fields(value, found);
        }
    }

    /// Stores this field's value and resets its nested fields to `null`.
    fn store_value<'j>(&self, value: &'j str, found: &mut [&'j str]) {
        if let Some(slot) = self.slot {
            found[slot] = value;
        }
        self.children
            .iter()
            .for_each(|(_, node)| node.store_value("null", found));
    }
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
