//! A Parquet file of rows, a group at a time. Its columns bear their ids, by which readers find them.

use bytes::Bytes;
use files::parquet_writer::{self, ColumnType, ROW_GROUP_BYTES, list_node, struct_node};
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::Result;
use parquet::schema::types::TypePtr;

use super::schema::{self, Kind, Schema, Struct};
use super::shred::Shredder;
use super::{Row, Statistics};

/// A row group also ends at this many values and nulls.
const GROUP_CELLS: usize = 4 << 20;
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
    let properties = parquet_writer::properties(Compression::ZSTD(ZstdLevel::default()));
    let mut file = parquet_writer::create(Vec::new(), "table", types(&schema.root)?, properties)?;
    let columns = file.schema_descr().columns().iter();
    let ids: Vec<_> = columns.map(|it| it.self_type().get_basic_info().id()).collect();
    let (mut shredder, mut bytes) = (Shredder::new(schema), 0);
    for (place, row) in rows.iter().enumerate() {
        shredder.take(schema, row);
        bytes += row.size();
        if bytes >= ROW_GROUP_BYTES || shredder.cells >= GROUP_CELLS || place + 1 == rows.len() {
            parquet_writer::write_row_group(&mut file, |index| shredder.leaves[ids[index] as usize].take())?;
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
    let leaf = match kind {
        Kind::Boolean => ColumnType::Bool,
        Kind::Int => ColumnType::Int32,
        Kind::Long => ColumnType::Int64,
        Kind::Double => ColumnType::Double,
        Kind::Text | Kind::Json => ColumnType::String,
        Kind::Binary | Kind::Foreign(_) => ColumnType::Binary,
        Kind::Time => ColumnType::TimestampMicros,
        Kind::Struct(fields) => return struct_node(name, Some(id), types(fields)?),
        Kind::List(element_id, element) => return list_node(name, Some(id), type_of(*element_id, "element", element)?),
    };
    leaf.node(name, Some(id))
}
