//! Reads Parquet files from any writer.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use model::columns::Column;
use parquet::basic::Compression;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde::de::DeserializeOwned;

use super::assemble::Node;
use super::budget::{CheckedFile, PageMemoryLimit, varint};
use super::column_reader::ColumnCursor;
use super::{FORMAT_HINTS_KEY, JsonFormatHints, ORIGIN_KEY, SKIPPED_ROWS_KEY, checksum};
use crate::split::RecordLimit;
use crate::{At, Error, Origin, Result};

/// Maximum number of columns and groups in a schema, which also bounds its depth.
const MAX_SCHEMA_ELEMENTS: u64 = 20_000;
/// Base stack size, and the extra stack per schema element, because the Parquet library parses schemas recursively.
const STACK_BYTES: usize = 8 << 20;
const ELEMENT_STACK_BYTES: usize = 13 << 10;

/// An open Parquet file with its footer parsed.
pub(crate) struct Reader(SerializedFileReader<CheckedFile>, Arc<PageMemoryLimit>);

impl Reader {
    pub(crate) fn open(file: File) -> Result<Self> {
        match schema_len(&file) {
            None => {
                bail!("the Parquet footer is missing, so the file is truncated or not Parquet: export or copy it again")
            }
            Some(count) if count > MAX_SCHEMA_ELEMENTS => {
                bail!("the file has more than {MAX_SCHEMA_ELEMENTS} columns: rewrite it with only those that you need")
            }
            Some(_) => {
                checksum::check(&file)?;
                let budget = PageMemoryLimit::new();
                Ok(Reader(
                    SerializedFileReader::new(CheckedFile(file, budget.clone()))?,
                    budget,
                ))
            }
        }
    }

    /// The source table's metadata, if the file is a Weir export.
    pub(crate) fn origin(&self) -> Result<Option<Origin>> {
        self.metadata_entry(ORIGIN_KEY)
    }

    /// The number of keys that the export skipped.
    pub(crate) fn skipped_key_count(&self) -> Result<u64> {
        Ok(self.metadata_entry(SKIPPED_ROWS_KEY)?.unwrap_or(0))
    }

    /// The file's columns. `None` for a Weir export, whose types may only be inferred.
    pub(crate) fn columns(&self) -> Result<Option<Vec<Column>>> {
        if self.metadata_entry::<JsonFormatHints>(FORMAT_HINTS_KEY)?.is_some() {
            return Ok(None);
        }
        let schema = self.0.metadata().file_metadata().schema_descr();
        let root = Node::plan_root(schema.root_schema(), &JsonFormatHints::default())?;
        Ok(Some(root.declared_columns(schema)))
    }

    /// Whether the schema has a top-level column with this name.
    pub(crate) fn has_column(&self, name: &str) -> bool {
        let schema = self.0.metadata().file_metadata().schema();
        schema.get_fields().iter().any(|field| field.name() == name)
    }

    /// Passes each row to `visit` as a JSON object.
    pub(crate) fn read(&self, page_limit: RecordLimit, mut visit: impl FnMut(At, &[u8]) -> Result<()>) -> Result<()> {
        self.1.set(page_limit);
        let schema = self.0.metadata().file_metadata().schema();
        let root = Node::plan_root(schema, &self.metadata_entry(FORMAT_HINTS_KEY)?.unwrap_or_default())?;
        let (mut row, mut object) = (0, Vec::new());
        for number in 0..self.0.num_row_groups() {
            let group = self.0.get_row_group(number)?;
            let mut codecs = group.metadata().columns().iter().map(|column| column.compression());
            if codecs.any(|codec| matches!(codec, Compression::BROTLI(_) | Compression::LZO)) {
                bail!("Brotli and LZO compression are not supported: rewrite the file with snappy, zstd, gzip or lz4");
            }
            let leaves = (0..group.num_columns()).map(|column| {
                let descriptor = group.metadata().column(column).column_descr_ptr();
                Ok(ColumnCursor::new(
                    group.get_column_page_reader(column)?,
                    &descriptor,
                    &self.1,
                ))
            });
            let mut leaves = leaves.collect::<Result<Vec<_>>>()?;
            for _ in 0..group.metadata().num_rows() {
                row += 1;
                object.clear();
                root.write(&mut leaves, RecordLimit::default(), &mut object)
                    .map_err(|problem| At::Row(row).error(self.1.exceeded_message().unwrap_or(problem)))?;
                visit(At::Row(row), &object)?;
            }
            // An empty row group may have invalid page offsets.
            if group.metadata().num_rows() != 0 {
                leaves
                    .iter_mut()
                    .try_for_each(ColumnCursor::expect_end)
                    .map_err(Error::File)?;
            }
        }
        match self.0.metadata().file_metadata().num_rows() {
            // A lower count is accepted, because some old writers declare 0 rows.
            declared if declared > row as i64 => {
                bail!("the file is corrupt (it declares {declared} rows, but contains {row}): export it again")
            }
            _ => Ok(()),
        }
    }

    fn metadata_entry<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        let all = self.0.metadata().file_metadata().key_value_metadata();
        let value = all.into_iter().flatten().find(|it| it.key == key);
        let read = value.and_then(|it| it.value.as_deref()).map(serde_json::from_str);
        read.transpose()
            .map_err(|problem| Error::File(format!("cannot parse the Parquet metadata {key}: {problem}")))
    }
}

/// The stack that a thread needs to read a file of any format.
pub(crate) fn stack_bytes(file: &File) -> usize {
    STACK_BYTES + schema_len(file).unwrap_or(0).min(MAX_SCHEMA_ELEMENTS) as usize * ELEMENT_STACK_BYTES
}

/// Reads the number of schema elements. The footer starts with a version and the element list, in Thrift's compact
/// encoding.
fn schema_len(file: &File) -> Option<u64> {
    let (mut end, mut head) = ([0; 8], [0; 16]);
    let footer_end = file.metadata().ok()?.len().checked_sub(8)?;
    file.read_exact_at(&mut end, footer_end).ok()?;
    let length = u32::from_le_bytes(end.strip_suffix(b"PAR1")?.try_into().ok()?);
    file.read_exact_at(&mut head, footer_end.checked_sub(length.into())?)
        .ok()?;
    match head {
        [0x15, _, 0x19, 0xfc, ref count @ ..] => varint(count),
        [0x15, _, 0x19, short, ..] => Some(u64::from(short >> 4)),
        _ => None,
    }
}
