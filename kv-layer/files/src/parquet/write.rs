//! Rows are gone through twice: for their types, and to be written, a group at a time.

use std::io::Write;

use model::Values;
use parquet::basic::Compression;
use parquet::file::metadata::KeyValue;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnPath, TypePtr};
use serde::Serialize;

use super::checksum::{ChecksumWriter, WRITER};
use super::infer::Survey;
use super::shred::{Group, Nesting, Struct, without_twins};
use super::{MISSING, ORIGIN, SPELLING};
use crate::columns::{EXPIRES, KEY, REST, TIMESTAMP, VALUE};
use crate::json::{Number, Object, Scanner, is_utf_8};
use crate::parquet_writer::{self, ColumnBuffer, ColumnType, ROW_GROUP_BYTES};
use crate::records::LEADING_COLUMNS;
use crate::{Error, Layout, Origin, Result, Row, Rows};

/// A row group also ends at this many rows.
const GROUP_ROWS: usize = 128 << 10;
/// Memory of the levels of one value.
const LEVEL_BYTES: usize = 4;

pub(crate) fn write(rows: &mut Rows, layout: &Layout, origin: &Origin, out: impl Write + Send) -> Result<()> {
    let keys = rows.count();
    let profile = RowProfile::of(rows, layout)?;
    let key = match layout.has_numbers() && !profile.has_other_keys_than_ints {
        true => ColumnType::Int64,
        false => bytes_type(profile.has_binary_keys),
    };
    let (table, schema) = Table::plan(&profile, Some(key), layout.values)?;
    let mut metadata = vec![entry(ORIGIN, origin)];
    let skips_invalid = origin.settings.get("kv.invalid").is_some_and(|value| value == "skip");
    let missing = rows.missing + if skips_invalid { 0 } else { keys - rows.count() };
    metadata.extend((missing > 0).then(|| entry(MISSING, &missing)));
    write_table(rows, table, schema, metadata, out)
}

/// Writes the rows of a [`crate::RecordSpool`], which have all columns as fields.
pub(crate) fn write_records(rows: &mut Rows, out: impl Write + Send) -> Result<()> {
    let mut profile = RowProfile::default();
    profile.survey.findings.allows_reserved = true;
    profile.survey.note(LEADING_COLUMNS);
    rows.each(|row| profile.survey.note(row.value).ok_or_else(mismatch))?;
    let (table, mut schema) = Table::plan(&profile, None, Values::Json)?;
    // It was inferred as an integer, which has the same physical type.
    if let Some(column) = schema.iter_mut().find(|column| column.name() == TIMESTAMP) {
        *column = ColumnType::TimestampMillis.node(TIMESTAMP, None)?;
    }
    write_table(rows, table, schema, Vec::new(), out)
}

fn write_table(
    rows: &mut Rows,
    mut table: Table,
    schema: Vec<TypePtr>,
    mut metadata: Vec<KeyValue>,
    out: impl Write + Send,
) -> Result<()> {
    metadata.push(entry(SPELLING, &table.group.spelling));
    let properties = parquet_writer::properties(Compression::SNAPPY)
        .set_created_by(WRITER.to_owned())
        .set_column_dictionary_enabled(ColumnPath::from(KEY), false)
        .set_key_value_metadata(Some(metadata));
    let mut file = parquet_writer::create(ChecksumWriter::new(out), "row", schema, properties)?;
    rows.each(|row| {
        table.take(row).ok_or_else(mismatch)?;
        match table.rows >= GROUP_ROWS || table.bytes + table.group.blanks * LEVEL_BYTES >= ROW_GROUP_BYTES {
            true => table.write(&mut file),
            false => Ok(()),
        }
    })?;
    if table.rows > 0 {
        table.write(&mut file)?;
    }
    file.inner_mut().hold();
    file.into_inner()?.finish()
}

fn entry(key: &str, value: &impl Serialize) -> KeyValue {
    KeyValue::new(key.to_owned(), serde_json::to_string(value).ok())
}

fn mismatch() -> Error {
    Error::File("a row does not match the inferred column types".to_owned())
}

fn bytes_type(is_binary: bool) -> ColumnType {
    match is_binary {
        true => ColumnType::Binary,
        false => ColumnType::String,
    }
}

/// What the first pass found in all rows.
#[derive(Default)]
struct RowProfile {
    survey: Survey,
    has_other_keys_than_ints: bool,
    has_binary_keys: bool,
    has_binary_values: bool,
    has_ends: bool,
}

impl RowProfile {
    fn of(rows: &mut Rows, layout: &Layout) -> Result<Self> {
        loop {
            let (count, mut profile) = (rows.count(), RowProfile::default());
            rows.retain(|row| Ok(profile.note(row, layout).is_some()))?;
            // What is no row has left its traces, and is not there the second time.
            if rows.count() == count {
                return Ok(profile);
            }
        }
    }

    fn note(&mut self, row: Row<'_>, layout: &Layout) -> Option<()> {
        match layout.has_numbers() {
            true => self.has_other_keys_than_ints |= int(row.key).is_none(),
            false => self.has_binary_keys |= !is_utf_8(row.key),
        }
        self.has_ends |= row.expires.is_some();
        match layout.values {
            Values::Json => self.survey.note(row.value)?,
            Values::Bytes => self.has_binary_values |= !is_utf_8(row.value),
        }
        Some(())
    }
}

/// The rows that are not written yet. The first column is the key's; those of the value follow, then the end's and the rest's.
struct Table {
    group: Group,
    /// `None` if the rows' keys are not written.
    key: Option<ColumnType>,
    /// Nothing in a table of bytes.
    fields: Option<Struct>,
    end: Option<usize>,
    rest: Option<usize>,
    /// Room for a row without its twins, if any has some.
    single: Option<Object>,
    rows: usize,
    bytes: usize,
}

impl Table {
    fn plan(profile: &RowProfile, key: Option<ColumnType>, values: Values) -> Result<(Self, Vec<TypePtr>)> {
        fn add(leaf: ColumnType, name: &str, group: &mut Group, schema: &mut Vec<TypePtr>) -> Result<usize> {
            schema.push(leaf.node(name, None)?);
            group.columns.push(ColumnBuffer::new(false));
            Ok(group.columns.len() - 1)
        }
        let (mut group, mut schema) = (Group::default(), Vec::new());
        if let Some(key) = key {
            add(key, KEY, &mut group, &mut schema)?;
        }
        let fields = match values {
            Values::Bytes => {
                add(bytes_type(profile.has_binary_values), VALUE, &mut group, &mut schema).map(|_| None)?
            }
            Values::Json => {
                let (fields, of_fields) = Struct::plan(&profile.survey.root, &Nesting::default(), &mut group)?;
                schema.extend(of_fields);
                Some(fields)
            }
        };
        let has_rest = std::mem::take(&mut group.loses_null) || profile.survey.findings.stray;
        let end = profile
            .has_ends
            .then(|| add(ColumnType::TimestampMillis, EXPIRES, &mut group, &mut schema));
        let rest = has_rest.then(|| add(ColumnType::Json, REST, &mut group, &mut schema));
        let table = Table {
            group,
            key,
            fields,
            end: end.transpose()?,
            rest: rest.transpose()?,
            single: profile.survey.findings.twins.then(Object::default),
            rows: 0,
            bytes: 0,
        };
        Ok((table, schema))
    }

    fn take(&mut self, row: Row<'_>) -> Option<()> {
        let group = &mut self.group;
        match self.key {
            Some(ColumnType::Int64) => group.columns[0].level(1, 0).ints.push(int(row.key)?),
            Some(_) => group.columns[0].level(1, 0).push_bytes(row.key),
            None => {}
        }
        group.rest.clear();
        match (&mut self.fields, &mut self.single) {
            (Some(fields), None) => fields.take(&mut Scanner::new(row.value), true, 0, group)?,
            (Some(fields), Some(room)) => {
                fields.take(&mut Scanner::new(without_twins(row.value, room)?), true, 0, group)?
            }
            (None, _) => group.columns[1].level(1, 0).push_bytes(row.value),
        }
        if let Some(end) = self.end {
            let column = group.columns[end].level(row.expires.is_some().into(), 0);
            column.ints.extend(row.expires);
        }
        match (self.rest, group.rest.is_empty()) {
            (None, true) => {}
            (Some(rest), true) => _ = group.columns[rest].level(0, 0),
            (rest, false) => group.columns[rest?].level(1, 0).push_bytes(group.rest.close()),
        }
        self.rows += 1;
        self.bytes += row.key.len() + row.value.len();
        Some(())
    }

    fn write(&mut self, file: &mut SerializedFileWriter<impl Write + Send>) -> Result<()> {
        parquet_writer::write_row_group(file, |index| self.group.columns[index].take())?;
        (self.rows, self.bytes, self.group.blanks) = (0, 0, 0);
        Ok(())
    }
}

fn int(key: &[u8]) -> Option<i64> {
    Number::of(key)?.int()
}
