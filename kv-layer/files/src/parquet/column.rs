//! The values of one column that are not written yet, with their levels: how many of the fields that lead to a value are there, and
//! at which list it goes on.

use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::Type;

use crate::json::DECIMAL_DIGITS;

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leaf {
    Bool,
    Int,
    /// Whole numbers beyond 64 bits.
    Decimal,
    Float,
    Text,
    Json,
    Binary,
    /// Milliseconds since 1970.
    Time,
}

impl Leaf {
    pub(super) fn schema(self, name: &str) -> Result<Type> {
        let digits = DECIMAL_DIGITS as i32;
        let (physical, logical) = match self {
            Leaf::Bool => (Physical::BOOLEAN, None),
            Leaf::Int => (Physical::INT64, None),
            Leaf::Decimal => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(0, digits))),
            Leaf::Float => (Physical::DOUBLE, None),
            Leaf::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
            Leaf::Json => (Physical::BYTE_ARRAY, Some(LogicalType::Json)),
            Leaf::Binary => (Physical::BYTE_ARRAY, None),
            Leaf::Time => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
        };
        let builder = Type::primitive_type_builder(name, physical)
            .with_repetition(Repetition::OPTIONAL)
            .with_logical_type(logical);
        match self {
            Leaf::Decimal => builder.with_length(16).with_precision(digits).with_scale(0).build(),
            _ => builder.build(),
        }
    }
}

/// Of its lists of values it uses the one for its type.
#[derive(Debug, Default)]
pub(super) struct Column {
    is_in_list: bool,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    pub(super) bools: Vec<bool>,
    pub(super) ints: Vec<i64>,
    pub(super) floats: Vec<f64>,
    /// Values of bytes, one behind the other, and where each ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Column {
    pub(super) fn new(is_in_list: bool) -> Self {
        Column {
            is_in_list,
            ..Column::default()
        }
    }

    /// Notes a value, or that there is none.
    #[inline]
    pub(super) fn level(&mut self, definition: i16, repetition: i16) -> &mut Self {
        self.definitions.push(definition);
        if self.is_in_list {
            self.repetitions.push(repetition);
        }
        self
    }

    #[inline]
    pub(super) fn push_bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.ends.push(self.bytes.len());
    }

    /// Writes all, and is empty then. `room` is only memory that is used again.
    pub(super) fn write(&mut self, writer: &mut ColumnWriter<'_>, room: &mut Vec<ByteArray>) -> Result<()> {
        let definitions = Some(&self.definitions[..]);
        let repetitions = Some(&self.repetitions[..]).filter(|_| self.is_in_list);
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let starts = std::iter::once(&0).chain(&self.ends);
        let arrays = starts
            .zip(&self.ends)
            .map(|(start, end)| ByteArray::from(bytes.slice(*start..*end)));
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => writer.write_batch(&self.bools, definitions, repetitions),
            ColumnWriter::Int64ColumnWriter(writer) => writer.write_batch(&self.ints, definitions, repetitions),
            ColumnWriter::DoubleColumnWriter(writer) => writer.write_batch(&self.floats, definitions, repetitions),
            ColumnWriter::ByteArrayColumnWriter(writer) => {
                room.extend(arrays);
                writer.write_batch(room, definitions, repetitions)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let arrays: Vec<_> = arrays.map(FixedLenByteArray::from).collect();
                writer.write_batch(&arrays, definitions, repetitions)
            }
            _ => Err(ParquetError::General("no column has this type".to_owned())),
        }?;
        room.clear();
        // Memory is given back: the next rows may fill other columns.
        *self = Column::new(self.is_in_list);
        Ok(())
    }
}
