//! The access path of a kept lookup whose equalities fix the key, the primary key or the first fields of an index. It is chosen
//! once, so that an execution only converts its values.

use std::cmp::Reverse;

use futures_util::FutureExt;
use model::{FieldPath, Index};
use parking_lot::Mutex;
use values::Value;

use super::shape::TableRead;
use super::{MAX_READ_BYTES, MAX_ROWS};
use crate::execute::OuterColumnValues;
use crate::pushdown::IndexField;
use crate::read::{Column, RecordPart};
use crate::tree::{ColumnId, Comparison, Kind, Scalar, is_noop_cast};
use crate::{PointReader, Record, json};

pub(super) struct PointAccess {
    path: Path,
    reader: Mutex<Box<dyn PointReader>>,
}

/// Each scalar is a constant or a variable.
enum Path {
    Key(Scalar),
    Index(Vec<(IndexField, Scalar)>),
}

impl PointAccess {
    pub(super) fn choose(read: &TableRead) -> Option<Self> {
        let (table, declared) = (&read.table, read.table.fields.declared.clone());
        if declared.is_some() && table.fields.is_from_registry {
            return None;
        }
        let (index, path) = match equalities(read).find(|(column, _)| column.part == RecordPart::Key) {
            Some((_, key)) => (None, Path::Key(key.clone())),
            None => best_index(read).map(|(index, fields)| (Some(index), Path::Index(fields)))?,
        };
        let reader = Mutex::new(table.source.clone().point_reader(&table.topic, declared, index)?);
        Some(PointAccess { path, reader })
    }

    /// The rows that may meet the conditions, if the table is unchanged and they are available at once.
    pub(super) fn read(&self, read: &TableRead, variables: &OuterColumnValues) -> Option<Vec<Vec<Value>>> {
        let records = match &self.path {
            Path::Key(key) => self
                .reader
                .lock()
                .get(&json::bytes_of(value_of(key, variables)?.text()))?,
            Path::Index(fields) => {
                let operands = fields
                    .iter()
                    .map(|(field, it)| field.only_operand(value_of(it, variables)?));
                self.reader.lock().candidates(&operands.collect::<Option<Vec<_>>>()?)?
            }
        };
        let table = &read.table;
        let is_small = records.len() <= MAX_ROWS && records.iter().map(Record::size).sum::<usize>() <= MAX_READ_BYTES;
        let is_current = table
            .fields
            .is_inference_current(&*table.source, &table.schemas, &table.topic);
        (is_small && is_current.now_or_never()?).then(|| read.decoder.try_decode_values(&records))?
    }
}

fn best_index(read: &TableRead) -> Option<(Index, Vec<(IndexField, Scalar)>)> {
    let declared = read.table.fields.declared.clone().unwrap_or_default();
    let fixed = |path: &FieldPath| {
        equalities(read).find_map(|(column, value)| Some((IndexField::new(&read.table, column, path)?, value.clone())))
    };
    let listed = read.table.topic.indexes.iter().filter(|it| !it.is_text());
    let all = listed
        .map(|it| it.typed(&declared))
        .chain(Index::primary_key(&declared));
    let usable = all.filter_map(|index| {
        let fields: Vec<_> = index.fields().iter().map_while(fixed).collect();
        let required = if index.is_primary_key() {
            index.fields().len()
        } else {
            1
        };
        (fields.len() >= required).then_some((index, fields))
    });
    usable.max_by_key(|(index, fields)| {
        let is_unique = index.is_unique() && fields.len() == index.fields().len();
        (
            index.is_primary_key(),
            is_unique,
            fields.len(),
            Reverse(index.fields().len()),
        )
    })
}

/// The columns that must equal a constant or a variable.
fn equalities(read: &TableRead) -> impl Iterator<Item = (&Column, &Scalar)> {
    read.conditions.iter().filter_map(|(condition, at)| {
        let (Kind::Compare(Comparison::Equal), [left, right]) = (&condition.kind, &condition.operands[..]) else {
            return None;
        };
        let id = read.columns[*at].id;
        let value = match (is_column(left, id), is_column(right, id)) {
            (true, false) => right,
            (false, true) => left,
            _ => return None,
        };
        let column = &read.table.columns[read.projection[*at]];
        matches!(value.kind, Kind::Column(_) | Kind::Constant(_)).then_some((column, value))
    })
}

fn is_column(scalar: &Scalar, id: ColumnId) -> bool {
    match (&scalar.kind, &scalar.operands[..]) {
        (Kind::Cast(modifiers), [inner]) => {
            modifiers.is_empty() && is_noop_cast(inner.of, scalar.of) && is_column(inner, id)
        }
        (kind, _) => *kind == Kind::Column(id),
    }
}

/// `None` for NULL.
fn value_of<'v>(scalar: &'v Scalar, variables: &'v OuterColumnValues) -> Option<&'v Value> {
    let value = match &scalar.kind {
        Kind::Column(id) => variables.get(id),
        _ => scalar.as_constant(),
    };
    value.filter(|it| !it.is_null())
}
