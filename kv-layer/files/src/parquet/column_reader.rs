//! Reads one column of a row group, value by value.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parquet::column::page::PageReader;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{ByteArray, DataType, FixedLenByteArray, Int96};
use parquet::schema::types::ColumnDescPtr;

use super::budget::Budget;
use super::pages::Pages;

/// So many rows are read at once.
const BATCH_ROWS: usize = 128;
const DAMAGED: &str = "the file is corrupt (its columns are inconsistent): export it again";

/// A value as it is stored.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stored<'a> {
    Bool(bool),
    Int32(i32),
    Int64(i64),
    Int96(Int96),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// A column, and the place in it.
pub(super) struct Leaf {
    values: Box<dyn Batches>,
    /// Empty where the column has no such levels.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    defined: i16,
    /// How many levels the batch has, and which level and value are next.
    levels: usize,
    level: usize,
    value: usize,
    batch_bytes: Arc<AtomicUsize>,
    /// Whether a value so far was NaN.
    pub(super) has_nan: bool,
}

impl Leaf {
    pub(super) fn new(pages: Box<dyn PageReader>, described: &ColumnDescPtr, budget: &Arc<Budget>) -> Self {
        fn boxed<T: DataType>(reader: ColumnReaderImpl<T>, stored: fn(&T::T) -> Stored<'_>) -> Box<dyn Batches> {
            let values = Vec::new();
            Box::new(Typed { reader, values, stored })
        }
        fn array(value: &ByteArray) -> Stored<'_> {
            Stored::Bytes(value.data())
        }
        fn fixed(value: &FixedLenByteArray) -> Stored<'_> {
            Stored::Bytes(value.data())
        }
        let batch_bytes = Arc::new(AtomicUsize::new(0));
        let pages = Pages {
            inner: pages,
            budget: budget.clone(),
            is_in_list: described.max_rep_level() > 0,
            batch_bytes: batch_bytes.clone(),
        };
        let values = match get_column_reader(described.clone(), Box::new(pages)) {
            ColumnReader::BoolColumnReader(reader) => boxed(reader, |value| Stored::Bool(*value)),
            ColumnReader::Int32ColumnReader(reader) => boxed(reader, |value| Stored::Int32(*value)),
            ColumnReader::Int64ColumnReader(reader) => boxed(reader, |value| Stored::Int64(*value)),
            ColumnReader::Int96ColumnReader(reader) => boxed(reader, |value| Stored::Int96(*value)),
            ColumnReader::FloatColumnReader(reader) => boxed(reader, |value| Stored::Float(*value)),
            ColumnReader::DoubleColumnReader(reader) => boxed(reader, |value| Stored::Double(*value)),
            ColumnReader::ByteArrayColumnReader(reader) => boxed(reader, array),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => boxed(reader, fixed),
        };
        Leaf {
            values,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            defined: described.max_def_level(),
            levels: 0,
            level: 0,
            value: 0,
            batch_bytes,
            has_nan: false,
        }
    }

    /// Reads the next batch if this one is used up.
    fn fill(&mut self) -> Result<(), String> {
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

    /// How many of the fields that lead to the next value are there.
    pub(super) fn definition(&mut self) -> Result<i16, String> {
        self.fill()?;
        match self.levels {
            0 => Err(DAMAGED.to_owned()),
            _ => Ok(self.definitions.get(self.level).copied().unwrap_or(0)),
        }
    }

    /// Fails if it has more than the rows that were read.
    pub(super) fn end(&mut self) -> Result<(), String> {
        self.fill()?;
        (self.levels == 0).then_some(()).ok_or_else(|| DAMAGED.to_owned())
    }

    /// At which list the next value goes on; 0 for the next row. A batch ends with a row.
    pub(super) fn repetition(&self) -> i16 {
        self.repetitions.get(self.level).copied().unwrap_or(0)
    }

    /// Passes a place without a value.
    pub(super) fn skip(&mut self) -> Result<(), String> {
        if self.definition()? >= self.defined {
            return Err(DAMAGED.to_owned());
        }
        self.level += 1;
        Ok(())
    }

    /// The next value.
    pub(super) fn take(&mut self) -> Result<Stored<'_>, String> {
        let is_there = self.definition()? == self.defined;
        (self.level, self.value) = (self.level + 1, self.value + 1);
        let value = self.values.get(self.value - 1).filter(|_| is_there);
        self.has_nan |= match value {
            Some(Stored::Double(float)) => float.is_nan(),
            Some(Stored::Float(float)) => float.is_nan(),
            _ => false,
        };
        value.ok_or_else(|| DAMAGED.to_owned())
    }
}

/// The values of a column of any type.
trait Batches {
    /// Reads the next rows in place of the last, and says how many levels they have.
    fn read(&mut self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> parquet::errors::Result<usize>;
    fn get(&self, place: usize) -> Option<Stored<'_>>;
}

struct Typed<T: DataType> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
    stored: fn(&T::T) -> Stored<'_>,
}

impl<T: DataType> Batches for Typed<T> {
    fn read(&mut self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> parquet::errors::Result<usize> {
        self.values.clear();
        let read = self
            .reader
            .read_records(BATCH_ROWS, Some(definitions), Some(repetitions), &mut self.values);
        read.map(|(_, _, levels)| levels)
    }

    fn get(&self, place: usize) -> Option<Stored<'_>> {
        self.values.get(place).map(self.stored)
    }
}
