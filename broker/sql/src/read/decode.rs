//! Fills the columns that were asked for. Each value is gone through once, and not at all where none of its fields is wanted.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Float64Array, Int64Array, Int64Builder, RecordBatch, RecordBatchOptions, StringArray,
    StringBuilder,
};
use datafusion::arrow::datatypes::SchemaRef;
use model::json::{FieldFinder, Scanner};
use serde_json::{Map, Value};

use super::{Kind, RecordPart, Relation};
use crate::{Fault, Record, Records, Result, json};

/// Makes batches of some columns of a relation.
#[derive(Debug)]
pub(super) struct Decoder {
    pub(super) relation: Relation,
    pub(super) schema: SchemaRef,
    parts: Vec<RecordPart>,
    wanted: Node,
    /// For the names of `wanted.inner`, if the values are known to be valid.
    finder: Option<FieldFinder>,
    /// How many of the parts are fields.
    fields: usize,
}

/// The wanted fields of an object.
#[derive(Debug, Default)]
struct Node {
    /// Which of the wanted fields it is itself.
    slot: Option<usize>,
    /// Sorted by their names.
    inner: Vec<(String, Node)>,
}

impl Decoder {
    /// Of the columns at these places, which the schema has.
    pub(super) fn new(relation: Relation, places: &[usize], schema: SchemaRef) -> Self {
        let parts: Vec<_> = places.iter().map(|at| relation.columns[*at].part.clone()).collect();
        let (mut wanted, mut fields) = (Node::default(), 0);
        for part in &parts {
            if let RecordPart::Field(path, _) = part {
                path.iter().fold(&mut wanted, |node, name| node.child(name)).slot = Some(fields);
                fields += 1;
            }
        }
        let names = wanted.inner.iter().map(|(name, _)| name.as_str());
        Decoder {
            finder: FieldFinder::new(names).filter(|_| relation.topic.has_json_rows),
            relation,
            schema,
            parts,
            wanted,
            fields,
        }
    }

    pub(super) fn decode(&self, chunk: &Records) -> Result<RecordBatch> {
        match chunk {
            Records::Owned(records) => self.batch(records, records, |it| (it.key.as_deref(), it.value.as_deref())),
            Records::Shared(rows) => self.batch(&rows.rows(), &[], |(key, value)| (Some(key), Some(value))),
        }
    }

    /// `records` has the columns that only logs have. `parts` returns a row's key and value.
    fn batch<'r, R>(
        &self,
        rows: &'r [R],
        records: &[Record],
        parts: impl Fn(&'r R) -> (Option<&'r [u8]>, Option<&'r [u8]>),
    ) -> Result<RecordBatch> {
        let mut found = vec!["null"; rows.len() * self.fields];
        if self.fields > 0 {
            for (row, found) in rows.iter().zip(found.chunks_mut(self.fields)) {
                let value = parts(row).1.unwrap_or_default();
                let text = || str::from_utf8(value).unwrap_or_default();
                if !self.pick_valid(value, found) && !self.wanted.pick(text(), found) {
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
                    rows.iter().map(|it| parts(it).0.map(json::shown)),
                )),
                RecordPart::Value => Arc::new(StringArray::from_iter(
                    rows.iter().map(|it| parts(it).1.map(json::shown)),
                )),
                RecordPart::Headers => Arc::new(StringArray::from_iter_values(each.map(headers))),
                RecordPart::Field(path, kind) => {
                    let values = found.chunks_exact(self.fields).map(move |row| row[slot]);
                    slot += 1;
                    self.field(path, *kind, values)?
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

    /// Takes the wanted fields without validating the rest of the value. Returns false if that is not possible.
    fn pick_valid<'j>(&self, row: &'j [u8], found: &mut [&'j str]) -> bool {
        let take = |number: usize, mut value: Scanner<'j>| {
            let Some(Ok(value)) = value.value().map(str::from_utf8) else {
                return;
            };
            match &self.wanted.inner[number].1 {
                Node {
                    slot: Some(slot),
                    inner,
                } if inner.is_empty() => found[*slot] = value,
                node => node.take(value, found),
            }
        };
        self.finder.as_ref().is_some_and(|finder| finder.find(row, take))
    }

    fn field<'j>(
        &self,
        path: &[String],
        kind: Kind,
        values: impl ExactSizeIterator<Item = &'j str>,
    ) -> Result<ArrayRef> {
        let check = |value: &str| self.check(path, kind, value);
        // As in conditions on rows: the last number that there is stands for those beyond, and there is one zero.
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

    /// Refuses a value that its column cannot hold, and has the column be wider from now on.
    pub(super) fn check(&self, path: &[String], kind: Kind, value: &str) -> Result<()> {
        let wider = kind.with(Kind::of(value));
        if wider == kind {
            return Ok(());
        }
        let Relation { shapes, topic, .. } = &self.relation;
        shapes.widen(topic, path, wider);
        Err(Fault::Changed.because(format!(
            "the column type of field {} in {} was widened to fit the value {value:.60}; run the query again",
            path.join("."),
            topic.name
        )))
    }
}

impl Node {
    fn child(&mut self, name: &str) -> &mut Node {
        let place = self.find(name.as_bytes()).unwrap_or_else(|place| {
            self.inner.insert(place, (name.to_owned(), Node::default()));
            place
        });
        &mut self.inner[place].1
    }

    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        self.inner.binary_search_by(|(inner, _)| inner.as_bytes().cmp(name))
    }

    /// Takes what is wanted of an object; whether it is one. Of several fields with one name the last counts.
    fn pick<'j>(&self, object: &'j str, found: &mut [&'j str]) -> bool {
        json::fields(object, |name, value| {
            if let Ok(place) = self.find(name) {
                self.inner[place].1.take(value, found);
            }
        })
    }

    /// Takes the value of this node, and what is wanted inside it.
    fn take<'j>(&self, value: &'j str, found: &mut [&'j str]) {
        self.set(value, found);
        if !self.inner.is_empty() {
            self.pick(value, found);
        }
    }

    /// Notes the value of this node, and forgets what was inside it.
    fn set<'j>(&self, value: &'j str, found: &mut [&'j str]) {
        if let Some(slot) = self.slot {
            found[slot] = value;
        }
        self.inner.iter().for_each(|(_, node)| node.set("null", found));
    }
}

/// The headers as an object. Of several with one name the last counts.
fn headers(record: &Record) -> String {
    let each = record.headers.iter().map(|(name, value)| {
        let value = value.as_deref().map_or(Value::Null, |value| json::shown(value).into());
        (json::shown(name).into_owned(), value)
    });
    Value::Object(each.collect::<Map<_, _>>()).to_string()
}
