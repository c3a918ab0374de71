//! Writes Parquet in two passes: the first infers the types, and the second writes one row group at a time.

use std::io::Write;

use model::Values;
use model::columns::Columns;
use parquet::basic::Compression;
use parquet::file::metadata::KeyValue;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnPath, TypePtr};
use serde::Serialize;

use super::checksum::{CREATED_BY, ChecksumWriter};
use super::infer::InferredSchema;
use super::shred::{Nesting, RowGroup, StructShredder, dedup_fields};
use super::{FORMAT_HINTS_KEY, ORIGIN_KEY, SKIPPED_ROWS_KEY, declared};
use crate::columns::{DETAILS, EXPIRES, KEY, REST, TIMESTAMP, VALUE};
use crate::json::{Number, ObjectBuilder, Scanner, is_utf_8};
use crate::parquet_writer::{self, ColumnBuffer, ColumnType, ROW_GROUP_BYTES};
use crate::records::LEADING_COLUMNS;
use crate::{Error, Layout, Origin, Result, Row, Rows};

/// A row group also ends at this many rows.
const MAX_GROUP_ROWS: usize = 128 << 10;
/// Memory for the definition and repetition levels of one entry.
const LEVEL_BYTES: usize = 4;

pub(crate) fn write(rows: &mut Rows, layout: &Layout, origin: &Origin, out: impl Write + Send) -> Result<()> {
    let keys = rows.count();
    let mut profile = RowProfile::of(rows, layout)?;
    if layout.values == Values::Json {
        declared::apply(layout.columns(), &mut profile.schema, rows)?;
    }
    let key = match layout.has_integer_keys() && !profile.has_non_int_keys {
        true => ColumnType::Int64,
        false => bytes_type(profile.has_binary_keys),
    };
    let (table, schema) = RowGroupWriter::plan(&profile, Some(key), layout.values)?;
    let mut metadata = vec![metadata_entry(ORIGIN_KEY, origin)];
    let skips_invalid = origin.settings.get("kv.invalid").is_some_and(|value| value == "skip");
    let missing = rows.missing + if skips_invalid { 0 } else { keys - rows.count() };
    metadata.extend((missing > 0).then(|| metadata_entry(SKIPPED_ROWS_KEY, &missing)));
    write_table(rows, table, schema, metadata, out)
}

/// Writes the rows of a [`crate::RecordSpool`], which have all columns as fields.
pub(crate) fn write_records(rows: &mut Rows, columns: &Columns, out: impl Write + Send) -> Result<()> {
    let mut profile = RowProfile::default();
    profile.schema.findings.allows_reserved = true;
    profile.schema.observe(LEADING_COLUMNS);
    rows.each(|row| profile.schema.observe(row.value).ok_or_else(type_mismatch_error))?;
    declared::apply(columns, &mut profile.schema, rows)?;
    let (table, mut schema) = RowGroupWriter::plan(&profile, None, Values::Json)?;
    // The timestamp column was inferred as an integer, which has the same physical type.
    if let Some(column) = schema.iter_mut().find(|column| column.name() == TIMESTAMP) {
        *column = ColumnType::TimestampMillis.node(TIMESTAMP, None)?;
    }
    write_table(rows, table, schema, Vec::new(), out)
}

fn write_table(
    rows: &mut Rows,
    mut table: RowGroupWriter,
    schema: Vec<TypePtr>,
    mut metadata: Vec<KeyValue>,
    out: impl Write + Send,
) -> Result<()> {
    metadata.push(metadata_entry(FORMAT_HINTS_KEY, &table.group.hints));
    let properties = parquet_writer::properties(Compression::SNAPPY)
        .set_created_by(CREATED_BY.to_owned())
        .set_column_dictionary_enabled(ColumnPath::from(KEY), false)
        .set_key_value_metadata(Some(metadata));
    let mut file = parquet_writer::create(ChecksumWriter::new(out), "row", schema, properties)?;
    rows.each(|row| {
        table.push(row).ok_or_else(type_mismatch_error)?;
        match table.rows >= MAX_GROUP_ROWS || table.bytes + table.group.nulls * LEVEL_BYTES >= ROW_GROUP_BYTES {
            true => table.write(&mut file),
            false => Ok(()),
        }
    })?;
    if table.rows > 0 {
        table.write(&mut file)?;
    }
    file.inner_mut().begin_footer();
    file.into_inner()?.finish()
}

fn metadata_entry(key: &str, value: &impl Serialize) -> KeyValue {
    KeyValue::new(key.to_owned(), serde_json::to_string(value).ok())
}

fn type_mismatch_error() -> Error {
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
    schema: InferredSchema,
    has_non_int_keys: bool,
    has_binary_keys: bool,
    has_binary_values: bool,
    has_expiry: bool,
    has_details: bool,
}

impl RowProfile {
    fn of(rows: &mut Rows, layout: &Layout) -> Result<Self> {
        loop {
            let (count, mut profile) = (rows.count(), RowProfile::default());
            rows.retain(|row| Ok(profile.observe(row, layout).is_some()))?;
            // Invalid rows may have widened the types before they were dropped, so repeat the pass without them.
            if rows.count() == count {
                return Ok(profile);
            }
        }
    }

    fn observe(&mut self, row: Row<'_>, layout: &Layout) -> Option<()> {
        match layout.has_integer_keys() {
            true => self.has_non_int_keys |= parse_int_key(row.key).is_none(),
            false => self.has_binary_keys |= !is_utf_8(row.key),
        }
        self.has_expiry |= row.expires.is_some();
        self.has_details |= !row.details.is_empty();
        match layout.values {
            Values::Json => self.schema.observe(row.value)?,
            Values::Bytes => self.has_binary_values |= !is_utf_8(row.value),
        }
        Some(())
    }
}

/// Buffers the current row group. The columns are the key, the value's fields, `_expires`, `_rest` and the details, in
/// that order.
struct RowGroupWriter {
    group: RowGroup,
    /// `None` if the rows' keys are not written.
    key: Option<ColumnType>,
    /// `None` if the values are raw bytes.
    fields: Option<StructShredder>,
    expires: Option<usize>,
    rest: Option<usize>,
    details: Option<usize>,
    /// A buffer for removing duplicate fields, if any row has them.
    dedup_buffer: Option<ObjectBuilder>,
    rows: usize,
    bytes: usize,
}

impl RowGroupWriter {
    fn plan(profile: &RowProfile, key: Option<ColumnType>, values: Values) -> Result<(Self, Vec<TypePtr>)> {
        fn add_column(leaf: ColumnType, name: &str, group: &mut RowGroup, schema: &mut Vec<TypePtr>) -> Result<usize> {
            schema.push(leaf.node(name, None)?);
            group.columns.push(ColumnBuffer::new(false));
            Ok(group.columns.len() - 1)
        }
        let (mut group, mut schema) = (RowGroup::default(), Vec::new());
        if let Some(key) = key {
            add_column(key, KEY, &mut group, &mut schema)?;
        }
        let fields = match values {
            Values::Bytes => {
                add_column(bytes_type(profile.has_binary_values), VALUE, &mut group, &mut schema).map(|_| None)?
            }
            Values::Json => {
                let (fields, of_fields) = StructShredder::plan(&profile.schema.root, &Nesting::default(), &mut group)?;
                schema.extend(of_fields);
                Some(fields)
            }
        };
        let has_rest = std::mem::take(&mut group.needs_rest) || profile.schema.findings.has_unmapped;
        let end = profile
            .has_expiry
            .then(|| add_column(ColumnType::TimestampMillis, EXPIRES, &mut group, &mut schema));
        let rest = has_rest.then(|| add_column(ColumnType::Json, REST, &mut group, &mut schema));
        let details = profile
            .has_details
            .then(|| add_column(ColumnType::Json, DETAILS, &mut group, &mut schema));
        let table = RowGroupWriter {
            group,
            key,
            fields,
            expires: end.transpose()?,
            rest: rest.transpose()?,
            details: details.transpose()?,
            dedup_buffer: profile.schema.findings.has_duplicates.then(ObjectBuilder::default),
            rows: 0,
            bytes: 0,
        };
        Ok((table, schema))
    }

    fn push(&mut self, row: Row<'_>) -> Option<()> {
        let group = &mut self.group;
        match self.key {
            Some(ColumnType::Int64) => group.columns[0].level(1, 0).ints.push(parse_int_key(row.key)?),
            Some(_) => group.columns[0].level(1, 0).push_bytes(row.key),
            None => {}
        }
        group.rest.clear();
        match (&mut self.fields, &mut self.dedup_buffer) {
            (Some(fields), None) => fields.shred(&mut Scanner::new(row.value), true, 0, group)?,
            (Some(fields), Some(buffer)) => {
                fields.shred(&mut Scanner::new(dedup_fields(row.value, buffer)?), true, 0, group)?
            }
            (None, _) => group.columns[1].level(1, 0).push_bytes(row.value),
        }
        if let Some(expires) = self.expires {
            let column = group.columns[expires].level(row.expires.is_some().into(), 0);
            column.ints.extend(row.expires);
        }
        match (self.rest, group.rest.is_empty()) {
            (None, true) => {}
            (Some(rest), true) => _ = group.columns[rest].level(0, 0),
            (rest, false) => group.columns[rest?].level(1, 0).push_bytes(group.rest.close()),
        }
        match (self.details, row.details) {
            (None, _) => {}
            (Some(at), []) => _ = group.columns[at].level(0, 0),
            (Some(at), details) => group.columns[at].level(1, 0).push_bytes(details),
        }
        self.rows += 1;
        self.bytes += row.key.len() + row.value.len() + row.details.len();
        Some(())
    }

    fn write(&mut self, file: &mut SerializedFileWriter<impl Write + Send>) -> Result<()> {
        parquet_writer::write_row_group(file, |index| self.group.columns[index].take())?;
        (self.rows, self.bytes, self.group.nulls) = (0, 0, 0);
        Ok(())
    }
}

fn parse_int_key(key: &[u8]) -> Option<i64> {
    Number::of(key)?.int()
}
