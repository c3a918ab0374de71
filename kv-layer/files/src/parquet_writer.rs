//! The Parquet writer behind table exports and Iceberg data files: schema nodes, column buffers and row groups. Callers split rows
//! into columns and decide where a row group ends.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};

use crate::json::DECIMAL_DIGITS;

/// A row group ends once its rows reach this size.
pub const ROW_GROUP_BYTES: usize = 32 << 20;
/// A column with more bytes of distinct values is not dictionary-encoded.
const DICTIONARY_BYTES: usize = 64 << 10;

/// The type of a leaf column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    Bool,
    Int32,
    Int64,
    /// Integers beyond 64 bits.
    Decimal,
    Double,
    String,
    Json,
    Binary,
    TimestampMillis,
    TimestampMicros,
}

impl ColumnType {
    /// An optional column of this type. Iceberg readers find columns by `id`.
    pub fn node(self, name: &str, id: Option<i32>) -> Result<TypePtr> {
        let digits = DECIMAL_DIGITS as i32;
        let (physical, logical) = match self {
            Self::Bool => (Physical::BOOLEAN, None),
            Self::Int32 => (Physical::INT32, None),
            Self::Int64 => (Physical::INT64, None),
            Self::Decimal => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(0, digits))),
            Self::Double => (Physical::DOUBLE, None),
            Self::String => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
            Self::Json => (Physical::BYTE_ARRAY, Some(LogicalType::Json)),
            Self::Binary => (Physical::BYTE_ARRAY, None),
            Self::TimestampMillis => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
            Self::TimestampMicros => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        };
        let mut node = Type::primitive_type_builder(name, physical).with_repetition(Repetition::OPTIONAL);
        if self == Self::Decimal {
            node = node.with_length(16).with_precision(digits).with_scale(0);
        }
        node.with_id(id).with_logical_type(logical).build().map(Arc::new)
    }
}

/// An optional struct.
pub fn struct_node(name: &str, id: Option<i32>, fields: Vec<TypePtr>) -> Result<TypePtr> {
    let node = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL);
    node.with_id(id).with_fields(fields).build().map(Arc::new)
}

/// An optional list in the standard three-level form.
pub fn list_node(name: &str, id: Option<i32>, element: TypePtr) -> Result<TypePtr> {
    let repeated = Type::group_type_builder("list").with_repetition(Repetition::REPEATED);
    let repeated = Arc::new(repeated.with_fields(vec![element]).build()?);
    let node = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL);
    let node = node.with_id(id).with_logical_type(Some(LogicalType::List));
    node.with_fields(vec![repeated]).build().map(Arc::new)
}

/// The properties that all files share.
pub fn properties(compression: Compression) -> WriterPropertiesBuilder {
    WriterProperties::builder()
        .set_compression(compression)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_dictionary_page_size_limit(DICTIONARY_BYTES)
}

/// Starts a file whose schema is called `name`.
pub fn create<W: Write + Send>(
    out: W,
    name: &str,
    fields: Vec<TypePtr>,
    properties: WriterPropertiesBuilder,
) -> Result<SerializedFileWriter<W>> {
    let schema = Type::group_type_builder(name).with_fields(fields).build()?;
    SerializedFileWriter::new(out, Arc::new(schema), Arc::new(properties.build()))
}

/// Writes a row group. `take` returns the buffer of the leaf column with the given index.
pub fn write_row_group(
    file: &mut SerializedFileWriter<impl Write + Send>,
    mut take: impl FnMut(usize) -> ColumnBuffer,
) -> Result<()> {
    let (mut group, mut index, mut arrays) = (file.next_row_group()?, 0, Vec::new());
    while let Some(mut column) = group.next_column()? {
        take(index).write(column.untyped(), &mut arrays)?;
        column.close()?;
        index += 1;
    }
    group.close().map(drop)
}

/// The values and levels of one column in the current row group.
#[derive(Debug, Default)]
pub struct ColumnBuffer {
    is_repeated: bool,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// The values of an integer or timestamp column, and booleans as 0 and 1.
    pub ints: Vec<i64>,
    /// The values of a double column.
    pub floats: Vec<f64>,
    /// The concatenated values of any other column, and where each ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl ColumnBuffer {
    /// An empty buffer. Repetition levels are kept only if `is_repeated`.
    pub fn new(is_repeated: bool) -> Self {
        ColumnBuffer {
            is_repeated,
            ..ColumnBuffer::default()
        }
    }

    /// Appends an entry. It is null unless a value is pushed next.
    #[inline]
    pub fn level(&mut self, definition: i16, repetition: i16) -> &mut Self {
        self.definitions.push(definition);
        if self.is_repeated {
            self.repetitions.push(repetition);
        }
        self
    }

    /// Appends a value to a byte array or decimal column.
    #[inline]
    pub fn push_bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.ends.push(self.bytes.len());
    }

    /// The number of entries without a value.
    pub fn nulls(&self) -> usize {
        self.definitions.len() - self.ints.len() - self.floats.len() - self.ends.len()
    }

    /// Moves the contents out with their memory, because the next row group may fill other columns.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, ColumnBuffer::new(self.is_repeated))
    }

    /// `scratch` is reused between columns.
    fn write(self, writer: &mut ColumnWriter<'_>, scratch: &mut Vec<ByteArray>) -> Result<usize> {
        let definitions = Some(&self.definitions[..]);
        let repetitions = self.is_repeated.then_some(&self.repetitions[..]);
        let bytes = Bytes::from(self.bytes);
        let spans = std::iter::once(&0).chain(&self.ends).zip(&self.ends);
        let arrays = spans.map(|(start, end)| ByteArray::from(bytes.slice(*start..*end)));
        scratch.clear();
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => {
                let bools: Vec<_> = self.ints.iter().map(|int| *int != 0).collect();
                writer.write_batch(&bools, definitions, repetitions)
            }
            ColumnWriter::Int32ColumnWriter(writer) => {
                let ints: Vec<_> = self.ints.iter().map(|int| *int as i32).collect();
                writer.write_batch(&ints, definitions, repetitions)
            }
            ColumnWriter::Int64ColumnWriter(writer) => writer.write_batch(&self.ints, definitions, repetitions),
            ColumnWriter::FloatColumnWriter(writer) => {
                let floats: Vec<_> = self.floats.iter().map(|float| *float as f32).collect();
                writer.write_batch(&floats, definitions, repetitions)
            }
            ColumnWriter::DoubleColumnWriter(writer) => writer.write_batch(&self.floats, definitions, repetitions),
            ColumnWriter::ByteArrayColumnWriter(writer) => {
                scratch.extend(arrays);
                writer.write_batch(scratch, definitions, repetitions)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let arrays: Vec<_> = arrays.map(FixedLenByteArray::from).collect();
                writer.write_batch(&arrays, definitions, repetitions)
            }
            _ => unreachable!("no ColumnType has this physical type"),
        }
    }
}
