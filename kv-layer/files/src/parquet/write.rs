//! Rows are gone through twice: for their types, and to be written, a group at a time.

use std::io::Write;
use std::sync::Arc;

use model::Values;
use parquet::basic::Compression;
use parquet::data_type::ByteArray;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnPath, Type, TypePtr};

use super::column::{Column, Leaf};
use super::plan::{Group, Struct, Within, without_twins};
use super::seal::{Sealing, WRITER};
use super::shape::Survey;
use super::{MISSING, ORIGIN, SPELLING};
use crate::columns::{EXPIRES, KEY, REST, VALUE};
use crate::json::{Number, Object, Scanner, is_utf_8};
use crate::{Error, Layout, Origin, Result, Row, Rows};

/// A group of rows is written when it has so many, or so many bytes.
const GROUP_ROWS: usize = 128 << 10;
const GROUP_BYTES: usize = 32 << 20;
/// A column with more bytes of different values does without a dictionary.
const DICTIONARY_BYTES: usize = 64 << 10;
/// Memory of the levels of one value.
const LEVEL_BYTES: usize = 4;

pub(crate) fn write(rows: &mut Rows, layout: &Layout, origin: &Origin, out: impl Write + Send) -> Result<()> {
    let keys = rows.count();
    let (mut table, schema) = Table::plan(&Seen::of(rows, layout)?, layout)?;
    let json = |key: &str, value: serde_json::Result<String>| KeyValue::new(key.to_owned(), value.ok());
    let mut metadata = vec![
        json(ORIGIN, serde_json::to_string(origin)),
        json(SPELLING, serde_json::to_string(&table.group.spelling)),
    ];
    let skips_invalid = origin.settings.get("kv.invalid").is_some_and(|value| value == "skip");
    let missing = rows.missing + if skips_invalid { 0 } else { keys - rows.count() };
    metadata.extend((missing > 0).then(|| json(MISSING, serde_json::to_string(&missing))));
    let properties = WriterProperties::builder()
        .set_created_by(WRITER.to_owned())
        .set_compression(Compression::SNAPPY)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_dictionary_page_size_limit(DICTIONARY_BYTES)
        .set_column_dictionary_enabled(ColumnPath::from(KEY), false)
        .set_key_value_metadata(Some(metadata));
    let mut file = SerializedFileWriter::new(Sealing::new(out), schema, Arc::new(properties.build()))?;
    rows.each(|row| {
        let misfit = || Error::File("a row does not fit the types that were found of all rows".to_owned());
        table.take(row).ok_or_else(misfit)?;
        match table.rows >= GROUP_ROWS || table.bytes + table.group.blanks * LEVEL_BYTES >= GROUP_BYTES {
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

/// What all rows have.
#[derive(Default)]
struct Seen {
    survey: Survey,
    has_other_keys_than_ints: bool,
    has_binary_keys: bool,
    has_binary_values: bool,
    has_ends: bool,
}

impl Seen {
    fn of(rows: &mut Rows, layout: &Layout) -> Result<Self> {
        loop {
            let (count, mut seen) = (rows.count(), Seen::default());
            rows.retain(|row| Ok(seen.note(row, layout).is_some()))?;
            // What is no row has left its traces, and is not there the second time.
            if rows.count() == count {
                return Ok(seen);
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
    key: Leaf,
    /// Nothing in a table of bytes.
    fields: Option<Struct>,
    end: Option<usize>,
    rest: Option<usize>,
    /// Room for a row without its twins, if any has some.
    single: Option<Object>,
    arrays: Vec<ByteArray>,
    rows: usize,
    bytes: usize,
}

impl Table {
    fn plan(seen: &Seen, layout: &Layout) -> Result<(Self, TypePtr)> {
        fn add(leaf: Leaf, name: &str, group: &mut Group, schema: &mut Vec<TypePtr>) -> Result<usize> {
            schema.push(Arc::new(leaf.schema(name)?));
            group.columns.push(Column::new(false));
            Ok(group.columns.len() - 1)
        }
        let bytes = |is_binary: bool| if is_binary { Leaf::Binary } else { Leaf::Text };
        let key = match layout.has_numbers() && !seen.has_other_keys_than_ints {
            true => Leaf::Int,
            false => bytes(seen.has_binary_keys),
        };
        let (mut group, mut schema) = (Group::default(), Vec::new());
        add(key, KEY, &mut group, &mut schema)?;
        let fields = match layout.values {
            Values::Bytes => add(bytes(seen.has_binary_values), VALUE, &mut group, &mut schema).map(|_| None)?,
            Values::Json => {
                let (fields, of_fields) = Struct::plan(&seen.survey.root, &Within::default(), &mut group)?;
                schema.extend(of_fields);
                Some(fields)
            }
        };
        let has_rest = std::mem::take(&mut group.loses_null) || seen.survey.met.stray;
        let end = seen.has_ends.then(|| add(Leaf::Time, EXPIRES, &mut group, &mut schema));
        let rest = has_rest.then(|| add(Leaf::Json, REST, &mut group, &mut schema));
        let table = Table {
            group,
            key,
            fields,
            end: end.transpose()?,
            rest: rest.transpose()?,
            single: seen.survey.met.twins.then(Object::default),
            arrays: Vec::new(),
            rows: 0,
            bytes: 0,
        };
        Ok((
            table,
            Arc::new(Type::group_type_builder("row").with_fields(schema).build()?),
        ))
    }

    fn take(&mut self, row: Row<'_>) -> Option<()> {
        let group = &mut self.group;
        match self.key {
            Leaf::Int => group.columns[0].level(1, 0).ints.push(int(row.key)?),
            _ => group.columns[0].level(1, 0).push_bytes(row.key),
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
        let mut rows = file.next_row_group()?;
        for column in &mut self.group.columns {
            let mut writer = rows.next_column()?.expect("the schema was planned with the columns");
            column.write(writer.untyped(), &mut self.arrays)?;
            writer.close()?;
        }
        rows.close()?;
        (self.rows, self.bytes, self.group.blanks) = (0, 0, 0);
        Ok(())
    }
}

fn int(key: &[u8]) -> Option<i64> {
    Number::of(key)?.int()
}
