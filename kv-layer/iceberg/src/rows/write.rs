//! Writes rows as a Parquet file, one row group at a time. Columns carry the field ids by which Iceberg readers find
//! them.

use bytes::Bytes;
use files::parquet_writer::{self, ColumnType, ROW_GROUP_BYTES, list_node, struct_node};
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::Result;
use parquet::schema::types::TypePtr;

use super::schema::{self, Kind, Schema, Struct};
use super::shred::Shredder;
use super::{Mismatch, Row, Statistics};

/// A row group also ends at this many values and nulls.
const MAX_GROUP_CELLS: usize = 4 << 20;
/// Maximum number of columns with statistics in a manifest.
const MAX_STATISTICS_COLUMNS: usize = 100;

/// An encoded data file with the metadata for its manifest entry.
#[derive(Debug)]
pub(crate) struct DataFile {
    pub(crate) bytes: Bytes,
    pub(crate) records: u64,
    pub(crate) statistics: Vec<Statistics>,
    /// Number of rows with a field in `_rest`, and of rows whose value is not a JSON object.
    pub(crate) rows_with_rest: u64,
    pub(crate) opaque_rows: u64,
    pub(crate) misfit: Option<Mismatch>,
}

pub(crate) fn write(schema: &Schema, rows: &[Row]) -> Result<DataFile> {
    let properties = parquet_writer::properties(Compression::ZSTD(ZstdLevel::default()));
    let mut file = parquet_writer::create(Vec::new(), "table", parquet_fields(&schema.root)?, properties)?;
    let columns = file.schema_descr().columns().iter();
    let ids: Vec<_> = columns.map(|it| it.self_type().get_basic_info().id()).collect();
    let (mut shredder, mut bytes) = (Shredder::new(schema), 0);
    for (i, row) in rows.iter().enumerate() {
        shredder.push(schema, row);
        bytes += row.size();
        if bytes >= ROW_GROUP_BYTES || shredder.cells >= MAX_GROUP_CELLS || i + 1 == rows.len() {
            parquet_writer::write_row_group(&mut file, |index| shredder.leaves[ids[index] as usize].take())?;
            (bytes, shredder.cells) = (0, 0);
        }
    }
    let mut statistics = Vec::new();
    collect_statistics(&schema.root, &shredder, &mut statistics);
    statistics.sort_by_key(|it| it.id);
    statistics.truncate(MAX_STATISTICS_COLUMNS);
    Ok(DataFile {
        bytes: file.into_inner()?.into(),
        records: rows.len() as u64,
        statistics,
        rows_with_rest: shredder.rows_with_rest,
        opaque_rows: shredder.opaque_rows,
        misfit: shredder.misfit,
    })
}

/// Skips lists, and omits bounds for the raw value and `_rest`, because readers do not prune files by them.
fn collect_statistics(fields: &Struct, shredder: &Shredder, all: &mut Vec<Statistics>) {
    for column in &fields.columns {
        let leaf = &shredder.leaves[column.id as usize];
        match &column.kind {
            Kind::Struct(fields) => collect_statistics(fields, shredder, all),
            Kind::List(..) | Kind::Unsupported(_) => {}
            _ if matches!(column.id, schema::VALUE_FIELD_ID | schema::REST_FIELD_ID) => {
                all.push(leaf.statistics(column.id, &Kind::Json))
            }
            kind => all.push(leaf.statistics(column.id, kind)),
        }
    }
}

fn parquet_fields(fields: &Struct) -> Result<Vec<TypePtr>> {
    let written = fields.columns.iter().filter(|it| it.kind.leaf_count() > 0);
    written.map(|it| parquet_type(it.id, &it.name, &it.kind)).collect()
}

fn parquet_type(id: i32, name: &str, kind: &Kind) -> Result<TypePtr> {
    let leaf = match kind {
        Kind::Boolean => ColumnType::Bool,
        Kind::Int => ColumnType::Int32,
        Kind::Long => ColumnType::Int64,
        Kind::Double => ColumnType::Double,
        Kind::Text | Kind::Json => ColumnType::String,
        Kind::Binary | Kind::Unsupported(_) => ColumnType::Binary,
        Kind::Time => ColumnType::TimestampMicros,
        Kind::Declared(scalar) => return files::parquet_types::node(*scalar, name, Some(id)),
        Kind::Struct(fields) => return struct_node(name, Some(id), parquet_fields(fields)?),
        Kind::List(element_id, element) => {
            return list_node(name, Some(id), parquet_type(*element_id, "element", element)?);
        }
    };
    leaf.node(name, Some(id))
}
