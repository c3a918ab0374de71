//! Converts between SQL values and Arrow arrays. Five Arrow types store all SQL types.
//!
//! A `numeric` is bytes: its scale and its unscaled value in 8 or 16 little-endian bytes, or else [`NUMERIC_AS_TEXT`] and its text.

use std::fmt::Write;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryBuilder, BooleanBuilder, Float64Builder, Int64Builder, RecordBatch,
    RecordBatchOptions, StringBuilder,
};
use datafusion::arrow::datatypes::{DataType, Field, Float64Type, Int64Type, Schema};
use datafusion::catalog::TableProvider;
use datafusion::datasource::MemTable;
use datafusion::scalar::ScalarValue;
use values::{Interval, Numeric, Type, Value};

use crate::Result;

const NUMERIC_AS_TEXT: u8 = u8::MAX;

pub(crate) fn storage_type(of: Type) -> DataType {
    match of {
        Type::Bool => DataType::Boolean,
        Type::Float4 | Type::Float8 => DataType::Float64,
        Type::Bytea | Type::Numeric | Type::Interval | Type::Record | Type::Array(_) => DataType::Binary,
        Type::Int2 | Type::Int4 | Type::Int8 | Type::Date | Type::Time | Type::Timestamp | Type::TimestampTz => {
            DataType::Int64
        }
        _ if of.is_oid() => DataType::Int64,
        _ => DataType::Utf8,
    }
}

pub(crate) fn get(array: &dyn Array, of: Type, row: usize) -> Result<Value> {
    Ok(match array.data_type() {
        // DataFusion's optimizer evaluates conditions on placeholder columns of type `Null`.
        DataType::Null => Value::Null,
        _ if array.is_null(row) => Value::Null,
        DataType::Boolean => array.as_boolean().value(row).into(),
        DataType::Int64 => array.as_primitive::<Int64Type>().value(row).into(),
        DataType::Float64 => array.as_primitive::<Float64Type>().value(row).into(),
        DataType::Utf8 => array.as_string::<i32>().value(row).into(),
        _ if of == Type::Numeric => unpack_numeric(array.as_binary::<i32>().value(row)).into(),
        _ if of == Type::Bytea => array.as_binary::<i32>().value(row).to_vec().into(),
        _ => decode(&mut array.as_binary::<i32>().value(row))?,
    })
}

#[inline]
pub(super) fn unpack_numeric(bytes: &[u8]) -> Numeric {
    match unpack_short_numeric(bytes) {
        Some((unscaled, scale)) => Numeric::new(unscaled, scale),
        None => unpack_long_numeric(bytes[0], &bytes[1..]),
    }
}

/// The digits and the scale of a number whose digits fit 64 bits.
#[inline(always)]
pub(super) fn unpack_short_numeric(bytes: &[u8]) -> Option<(i128, u32)> {
    let unscaled = i64::from_le_bytes(bytes[1..].try_into().ok()?);
    (bytes[0] != NUMERIC_AS_TEXT).then_some((unscaled.into(), bytes[0].into()))
}

fn unpack_long_numeric(scale: u8, mut rest: &[u8]) -> Numeric {
    match scale {
        NUMERIC_AS_TEXT => Numeric::parse(&String::from_utf8_lossy(rest)).expect("the text of a `numeric`"),
        _ => Numeric::new(rest.get_i128_le(), scale.into()),
    }
}

#[inline]
fn pack_numeric(number: &Numeric, builder: &mut BinaryBuilder) {
    let Some((unscaled, scale)) = number.as_decimal().filter(|(_, scale)| *scale < NUMERIC_AS_TEXT.into()) else {
        return builder.append_value([&[NUMERIC_AS_TEXT], number.to_string().as_bytes()].concat());
    };
    let mut bytes = [scale as u8; 17];
    bytes[1..].copy_from_slice(&unscaled.to_le_bytes());
    builder.append_value(if i64::try_from(unscaled).is_ok() {
        &bytes[..9]
    } else {
        &bytes[..]
    });
}

/// All that fit 128 bits.
pub(crate) static POWERS_OF_TEN: [i128; 39] = {
    let (mut powers, mut at) = ([1; 39], 1);
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// Builds an array of one type.
pub(crate) enum Builder {
    Bool(BooleanBuilder),
    Int(Int64Builder),
    Float(Float64Builder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
    Encoded(BinaryBuilder),
}

impl Builder {
    pub(crate) fn new(of: Type, rows: usize) -> Self {
        match storage_type(of) {
            DataType::Boolean => Builder::Bool(BooleanBuilder::with_capacity(rows)),
            DataType::Int64 => Builder::Int(Int64Builder::with_capacity(rows)),
            DataType::Float64 => Builder::Float(Float64Builder::with_capacity(rows)),
            DataType::Utf8 => Builder::Text(StringBuilder::with_capacity(rows, 0)),
            _ if of == Type::Numeric => Builder::Bytes(BinaryBuilder::with_capacity(rows, 9 * rows)),
            _ if of == Type::Bytea => Builder::Bytes(BinaryBuilder::with_capacity(rows, 0)),
            _ => Builder::Encoded(BinaryBuilder::with_capacity(rows, 0)),
        }
    }

    pub(crate) fn push(&mut self, value: &Value) {
        let present = Some(value).filter(|value| !value.is_null());
        match (self, value) {
            (Builder::Bool(builder), _) => builder.append_option(present.map(Value::bool)),
            (Builder::Int(builder), _) => builder.append_option(present.map(Value::int)),
            // Arrow sorts a NaN with a sign bit first.
            (Builder::Float(builder), Value::Float(number)) if number.is_nan() => builder.append_value(f64::NAN),
            (Builder::Float(builder), _) => builder.append_option(present.map(Value::float)),
            (Builder::Bytes(builder), Value::Numeric(number)) => pack_numeric(number, builder),
            (Builder::Text(builder), _) => builder.append_option(present.map(Value::text)),
            (Builder::Bytes(builder), _) => builder.append_option(present.map(Value::bytes)),
            (Builder::Encoded(builder), _) => builder.append_option(present.map(|value| {
                let mut bytes = Vec::new();
                encode(value, &mut bytes);
                bytes
            })),
        }
    }

    /// Appends the `numeric` `unscaled / 10^scale`.
    pub(crate) fn push_decimal(&mut self, unscaled: i128, scale: u32) {
        let Builder::Bytes(builder) = self else {
            unreachable!("`numeric` is stored as bytes")
        };
        pack_numeric(&Numeric::new(unscaled, scale), builder);
    }

    /// Appends a `character(length)`.
    pub(crate) fn push_padded(&mut self, text: &str, length: usize) {
        let Builder::Text(builder) = self else {
            unreachable!("`character` is stored as text")
        };
        const BLANKS: &str = "                                ";
        let mut missing = length.saturating_sub(text.chars().count());
        _ = builder.write_str(text);
        while missing > BLANKS.len() {
            _ = builder.write_str(BLANKS);
            missing -= BLANKS.len();
        }
        builder.append_value(&BLANKS[..missing]);
    }

    /// The bytes of its variable-length values.
    pub(crate) fn size(&self) -> usize {
        match self {
            Builder::Text(builder) => builder.values_slice().len(),
            Builder::Bytes(builder) | Builder::Encoded(builder) => builder.values_slice().len(),
            _ => 0,
        }
    }

    pub(crate) fn finish(self) -> ArrayRef {
        match self {
            Builder::Bool(mut builder) => Arc::new(builder.finish()),
            Builder::Int(mut builder) => Arc::new(builder.finish()),
            Builder::Float(mut builder) => Arc::new(builder.finish()),
            Builder::Text(mut builder) => Arc::new(builder.finish()),
            Builder::Bytes(mut builder) | Builder::Encoded(mut builder) => Arc::new(builder.finish()),
        }
    }
}

pub(super) fn literal(of: Type, value: &Value) -> Result<ScalarValue> {
    Ok(match (storage_type(of), value) {
        (DataType::Int64, Value::Int(number)) => ScalarValue::from(*number),
        (DataType::Utf8, Value::Text(text)) => ScalarValue::from(text.as_str()),
        _ => {
            let mut builder = Builder::new(of, 1);
            builder.push(value);
            ScalarValue::try_from_array(&builder.finish(), 0)?
        }
    })
}

/// Builds an in-memory table from `rows`.
pub(crate) fn memory_table(columns: &[(String, Type)], rows: &[Vec<Value>]) -> Result<Arc<dyn TableProvider>> {
    let fields = columns
        .iter()
        .map(|(name, of)| Field::new(name, storage_type(*of), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let arrays = columns.iter().enumerate().map(|(at, (_, of))| {
        let mut builder = Builder::new(*of, rows.len());
        rows.iter().for_each(|row| builder.push(&row[at]));
        builder.finish()
    });
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    let batch = RecordBatch::try_new_with_options(schema.clone(), arrays.collect(), &options)?;
    Ok(Arc::new(MemTable::try_new(schema, vec![vec![batch]])?))
}

/// Encodes a value as a tag byte and a payload, for in-process use. Only identical values have equal encodings.
pub(super) fn encode(value: &Value, out: &mut Vec<u8>) {
    let sized = |out: &mut Vec<u8>, tag: u8, length: usize, bytes: &[u8]| {
        out.push(tag);
        out.put_u32(length as u32);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Null => out.push(b'0'),
        Value::Bool(truth) => out.push(if *truth { b't' } else { b'f' }),
        Value::Int(number) => out.extend(b"i".iter().chain(&number.to_be_bytes())),
        Value::Float(number) => out.extend(b"d".iter().chain(&number.to_be_bytes())),
        Value::Numeric(number) => {
            let text = number.to_string();
            sized(out, b'n', text.len(), text.as_bytes());
        }
        Value::Text(text) => sized(out, b's', text.len(), text.as_bytes()),
        Value::Bytes(bytes) => sized(out, b'b', bytes.len(), bytes),
        Value::Interval(interval) => {
            out.push(b'v');
            out.put_i32(interval.months);
            out.put_i32(interval.days);
            out.put_i64(interval.micros);
        }
        Value::Array(elements) => {
            sized(out, b'a', elements.len(), &[]);
            elements.iter().for_each(|element| encode(element, out));
        }
        Value::Record(fields) => {
            sized(out, b'r', fields.len(), &[]);
            for field in fields {
                out.put_u32(field.name.len() as u32);
                out.extend_from_slice(field.name.as_bytes());
                out.put_u32(field.of.oid());
                encode(&field.value, out);
            }
        }
    }
}

fn decode(input: &mut &[u8]) -> Result<Value> {
    fn take_length_prefixed<'i>(input: &mut &'i [u8]) -> &'i [u8] {
        let length = input.get_u32() as usize;
        input.split_off(..length).expect("the length that `encode` wrote")
    }
    let text = |input: &mut &[u8]| String::from_utf8_lossy(take_length_prefixed(input)).into_owned();
    Ok(match input.get_u8() {
        b'0' => Value::Null,
        tag @ (b't' | b'f') => Value::Bool(tag == b't'),
        b'i' => Value::Int(input.get_i64()),
        b'd' => Value::Float(input.get_f64()),
        b'n' => Numeric::parse(&text(input))?.into(),
        b's' => text(input).into(),
        b'b' => take_length_prefixed(input).to_vec().into(),
        b'v' => Value::Interval(Interval {
            months: input.get_i32(),
            days: input.get_i32(),
            micros: input.get_i64(),
        }),
        b'a' => Value::Array((0..input.get_u32()).map(|_| decode(input)).collect::<Result<_>>()?),
        b'r' => {
            let fields = (0..input.get_u32()).map(|_| {
                let (name, of) = (text(input), Type::by_oid(input.get_u32()).unwrap_or(Type::Unknown));
                decode(input).map(|value| values::Field { name, of, value })
            });
            Value::Record(fields.collect::<Result<_>>()?)
        }
        tag => unreachable!("`encode` does not write the tag {tag}"),
    })
}
