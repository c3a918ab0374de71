//! A Parquet file of rows, a group at a time. Its columns bear their ids, by which readers find them.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};

use super::schema::{self, Kind, Schema, Struct};
use super::shred::Shredder;
use super::{Row, Statistics};

/// A group of rows is written when they have so many bytes, or so many values and blanks.
const GROUP_BYTES: usize = 32 << 20;
const GROUP_CELLS: usize = 4 << 20;
/// A column with more bytes of different values does without a dictionary.
const DICTIONARY_BYTES: usize = 64 << 10;
/// So many columns have their statistics in a manifest.
const MAX_STATISTICS: usize = 100;

/// A file, and what a manifest says of it.
#[derive(Debug)]
pub(crate) struct DataFile {
    pub(crate) bytes: Bytes,
    pub(crate) records: u64,
    pub(crate) statistics: Vec<Statistics>,
    /// Its rows with something in `_rest`, and those whose value has no fields.
    pub(crate) misfits: u64,
    pub(crate) opaque: u64,
}

pub(crate) fn write(schema: &Schema, rows: &[Row]) -> Result<DataFile> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_dictionary_page_size_limit(DICTIONARY_BYTES);
    let root = Type::group_type_builder("table").with_fields(types(&schema.root)?);
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(root.build()?), Arc::new(properties.build()))?;
    let columns = file.schema_descr().columns().iter();
    let ids: Vec<_> = columns.map(|it| it.self_type().get_basic_info().id()).collect();
    let (mut shredder, mut bytes) = (Shredder::new(schema), 0);
    for (place, row) in rows.iter().enumerate() {
        shredder.take(schema, row);
        bytes += row.size();
        if bytes >= GROUP_BYTES || shredder.cells >= GROUP_CELLS || place + 1 == rows.len() {
            let (mut group, mut ids) = (file.next_row_group()?, ids.iter());
            while let (Some(mut column), Some(id)) = (group.next_column()?, ids.next()) {
                shredder.leaves[*id as usize].write(column.untyped())?;
                column.close()?;
            }
            group.close()?;
            (bytes, shredder.cells) = (0, 0);
        }
    }
    let mut statistics = Vec::new();
    measure(&schema.root, &shredder, &mut statistics);
    statistics.sort_by_key(|it| it.id);
    statistics.truncate(MAX_STATISTICS);
    Ok(DataFile {
        bytes: file.into_inner()?.into(),
        records: rows.len() as u64,
        statistics,
        misfits: shredder.misfits,
        opaque: shredder.opaque,
    })
}

/// Nobody chooses files by what is in a list, or by how a whole value begins.
fn measure(fields: &Struct, shredder: &Shredder, all: &mut Vec<Statistics>) {
    for column in &fields.columns {
        let leaf = &shredder.leaves[column.id as usize];
        match &column.kind {
            Kind::Struct(fields) => measure(fields, shredder, all),
            Kind::List(..) | Kind::Foreign(_) => {}
            _ if matches!(column.id, schema::VALUE | schema::REST) => all.push(leaf.statistics(column.id, &Kind::Json)),
            kind => all.push(leaf.statistics(column.id, kind)),
        }
    }
}

fn types(fields: &Struct) -> Result<Vec<TypePtr>> {
    let written = fields.columns.iter().filter(|it| it.kind.leaves() > 0);
    written.map(|it| type_of(it.id, &it.name, &it.kind)).collect()
}

fn type_of(id: i32, name: &str, kind: &Kind) -> Result<TypePtr> {
    let group = |fields: Vec<TypePtr>, logical: Option<LogicalType>| {
        let group = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL);
        group
            .with_id(Some(id))
            .with_logical_type(logical)
            .with_fields(fields)
            .build()
    };
    let leaf = |physical: Physical, logical: Option<LogicalType>| {
        let leaf = Type::primitive_type_builder(name, physical).with_repetition(Repetition::OPTIONAL);
        leaf.with_id(Some(id)).with_logical_type(logical).build()
    };
    let built = match kind {
        Kind::Boolean => leaf(Physical::BOOLEAN, None),
        Kind::Int => leaf(Physical::INT32, None),
        Kind::Long => leaf(Physical::INT64, None),
        Kind::Double => leaf(Physical::DOUBLE, None),
        Kind::Text | Kind::Json => leaf(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Kind::Binary | Kind::Foreign(_) => leaf(Physical::BYTE_ARRAY, None),
        Kind::Time => leaf(Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        Kind::Struct(fields) => group(types(fields)?, None),
        Kind::List(id, element) => {
            let list = Type::group_type_builder("list").with_repetition(Repetition::REPEATED);
            let list = list.with_fields(vec![type_of(*id, "element", element)?]).build()?;
            group(vec![Arc::new(list)], Some(LogicalType::List))
        }
    };
    built.map(Arc::new)
}
