//! Reads one column of a row group, value by value.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parquet::column::page::PageReader;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{DataType, Int96};
use parquet::schema::types::ColumnDescPtr;

use super::budget::PageMemoryLimit;
use super::pages::CheckedPages;

const BATCH_ROWS: usize = 128;
const CORRUPT_MESSAGE: &str = "the file is corrupt (its columns are inconsistent): export it again";

/// A value in its Parquet physical type.
#[derive(Debug, Clone, Copy)]
pub(super) enum RawValue<'a> {
    Bool(bool),
    Int32(i32),
    Int64(i64),
    Int96(Int96),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// A cursor over a leaf column.
pub(super) struct ColumnCursor {
    values: Box<dyn BatchReader>,
    /// The definition and repetition levels of the current batch. Empty if the column has none.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    max_def_level: i16,
    /// The number of levels in the batch, and the indexes of the next level and value.
    levels: usize,
    level: usize,
    value: usize,
    batch_bytes: Arc<AtomicUsize>,
}

impl ColumnCursor {
    pub(super) fn new(pages: Box<dyn PageReader>, descriptor: &ColumnDescPtr, budget: &Arc<PageMemoryLimit>) -> Self {
        fn boxed<T: DataType>(reader: ColumnReaderImpl<T>, to_raw: fn(&T::T) -> RawValue<'_>) -> Box<dyn BatchReader> {
            let values = Vec::new();
            Box::new(TypedReader { reader, values, to_raw })
        }
        let batch_bytes = Arc::new(AtomicUsize::new(0));
        let pages = CheckedPages {
            inner: pages,
            budget: budget.clone(),
            is_in_list: descriptor.max_rep_level() > 0,
            batch_bytes: batch_bytes.clone(),
        };
        let values = match get_column_reader(descriptor.clone(), Box::new(pages)) {
            ColumnReader::BoolColumnReader(reader) => boxed(reader, |value| RawValue::Bool(*value)),
            ColumnReader::Int32ColumnReader(reader) => boxed(reader, |value| RawValue::Int32(*value)),
            ColumnReader::Int64ColumnReader(reader) => boxed(reader, |value| RawValue::Int64(*value)),
            ColumnReader::Int96ColumnReader(reader) => boxed(reader, |value| RawValue::Int96(*value)),
            ColumnReader::FloatColumnReader(reader) => boxed(reader, |value| RawValue::Float(*value)),
            ColumnReader::DoubleColumnReader(reader) => boxed(reader, |value| RawValue::Double(*value)),
            ColumnReader::ByteArrayColumnReader(reader) => boxed(reader, |value| RawValue::Bytes(value.data())),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => boxed(reader, |value| RawValue::Bytes(value.data())),
        };
        ColumnCursor {
            values,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            max_def_level: descriptor.max_def_level(),
            levels: 0,
            level: 0,
            value: 0,
            batch_bytes,
        }
    }

    /// Reads the next batch if this one is used up.
    fn refill_batch(&mut self) -> Result<(), String> {
        if self.level == self.levels {
            self.definitions.clear();
            self.repetitions.clear();
            self.batch_bytes.store(0, Relaxed);
            let read = self.values.read(&mut self.definitions, &mut self.repetitions);
            self.levels = read.map_err(|problem| format!("the file is corrupt ({problem}): export it again"))?;
            (self.level, self.value) = (0, 0);
        }
        Ok(())
    }

    /// The definition level of the next entry.
    pub(super) fn definition_level(&mut self) -> Result<i16, String> {
        self.refill_batch()?;
        match self.levels {
            0 => Err(CORRUPT_MESSAGE.to_owned()),
            _ => Ok(self.definitions.get(self.level).copied().unwrap_or(0)),
        }
    }

    /// Fails if the column has entries left after the last row.
    pub(super) fn expect_end(&mut self) -> Result<(), String> {
        self.refill_batch()?;
        (self.levels == 0)
            .then_some(())
            .ok_or_else(|| CORRUPT_MESSAGE.to_owned())
    }

    /// The repetition level of the next entry; 0 starts a new row. Batches end on row boundaries.
    pub(super) fn repetition_level(&self) -> i16 {
        self.repetitions.get(self.level).copied().unwrap_or(0)
    }

    /// Skips a null entry.
    pub(super) fn skip_null(&mut self) -> Result<(), String> {
        if self.definition_level()? >= self.max_def_level {
            return Err(CORRUPT_MESSAGE.to_owned());
        }
        self.level += 1;
        Ok(())
    }

    pub(super) fn next_value(&mut self) -> Result<RawValue<'_>, String> {
        let is_present = self.definition_level()? == self.max_def_level;
        (self.level, self.value) = (self.level + 1, self.value + 1);
        let value = self.values.get(self.value - 1).filter(|_| is_present);
        value.ok_or_else(|| CORRUPT_MESSAGE.to_owned())
    }
}

/// A type-erased column reader.
trait BatchReader {
    /// Replaces the current batch with the next, and returns its number of levels.
    fn read(&mut self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> parquet::errors::Result<usize>;
    fn get(&self, index: usize) -> Option<RawValue<'_>>;
}

struct TypedReader<T: DataType> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
    to_raw: fn(&T::T) -> RawValue<'_>,
}

impl<T: DataType> BatchReader for TypedReader<T> {
    fn read(&mut self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> parquet::errors::Result<usize> {
        self.values.clear();
        let read = self
            .reader
            .read_records(BATCH_ROWS, Some(definitions), Some(repetitions), &mut self.values);
        read.map(|(_, _, levels)| levels)
    }

    fn get(&self, index: usize) -> Option<RawValue<'_>> {
        self.values.get(index).map(self.to_raw)
    }
}
