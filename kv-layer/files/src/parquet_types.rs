//! The Parquet types and values of declared columns, for table exports and Iceberg data files.

use std::borrow::Cow;
use std::sync::Arc;

use model::columns::bigdecimal::ToPrimitive;
use model::columns::{Datum, Scalar};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};

/// The most digits of a decimal that other readers support.
pub const MAX_PRECISION: u32 = crate::json::DECIMAL_DIGITS as u32;
const MAX_INT64_PRECISION: u32 = 18;
const DAY_MICROS: i64 = 86_400_000_000;
/// The years 1 to 9999, which all readers support.
const DAYS: std::ops::Range<i64> = -719_162..2_932_897;

/// A value as a column buffer takes it.
#[derive(Debug)]
pub enum Encoded<'j> {
    Int(i64),
    Float(f64),
    Bytes(Cow<'j, [u8]>),
}

/// An optional column for the values that [`encode`] returns.
pub fn node(scalar: Scalar, name: &str, id: Option<i32>) -> Result<TypePtr> {
    let of = |physical, logical| Type::primitive_type_builder(name, physical).with_logical_type(logical);
    let fixed = |logical| of(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(16);
    let node = match scalar {
        Scalar::Boolean => of(Physical::BOOLEAN, None),
        Scalar::SmallInt => of(Physical::INT32, Some(LogicalType::integer(16, true))),
        Scalar::Integer => of(Physical::INT32, None),
        Scalar::BigInt => of(Physical::INT64, None),
        Scalar::Real => of(Physical::FLOAT, None),
        Scalar::Double => of(Physical::DOUBLE, None),
        Scalar::Numeric(Some((precision, scale))) => {
            let logical = Some(LogicalType::decimal(scale as i32, precision as i32));
            let node = match precision {
                ..=MAX_INT64_PRECISION => of(Physical::INT64, logical),
                _ => fixed(logical),
            };
            node.with_precision(precision as i32).with_scale(scale as i32)
        }
        Scalar::Bytea => of(Physical::BYTE_ARRAY, None),
        Scalar::Uuid => fixed(Some(LogicalType::Uuid)),
        Scalar::Date => of(Physical::INT32, Some(LogicalType::Date)),
        Scalar::Time(_) => of(Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
        Scalar::Timestamp(_) => of(Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
        Scalar::TimestampTz(_) => of(Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        _ => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
    };
    node.with_repetition(Repetition::OPTIONAL)
        .with_id(id)
        .build()
        .map(Arc::new)
}

/// Returns `None` for `null`, and for a value that does not fit the type or that Parquet readers do not support.
pub fn encode(scalar: Scalar, json: &str) -> Option<Encoded<'_>> {
    Some(match (scalar.read(json)?, scalar) {
        (Datum::Bool(bool), _) => Encoded::Int(bool.into()),
        (Datum::Int(int), _) => Encoded::Int(int),
        (Datum::Float(float), Scalar::Real | Scalar::Double) if !float.is_nan() => Encoded::Float(float),
        (Datum::Decimal(decimal), Scalar::Numeric(Some((precision, _)))) => {
            let unscaled = decimal.into_bigint_and_exponent().0;
            match precision {
                ..=MAX_INT64_PRECISION => Encoded::Int(unscaled.to_i64()?),
                _ => Encoded::Bytes(unscaled.to_i128()?.to_be_bytes().to_vec().into()),
            }
        }
        (Datum::Text(Cow::Borrowed(text)), _) => Encoded::Bytes(text.as_bytes().into()),
        (Datum::Text(Cow::Owned(text)), _) => Encoded::Bytes(text.into_bytes().into()),
        (Datum::Bytes(bytes), _) => Encoded::Bytes(bytes.into()),
        (Datum::Uuid(bytes), _) => Encoded::Bytes(bytes.to_vec().into()),
        (Datum::Date(days), _) if DAYS.contains(&days.into()) => Encoded::Int(days.into()),
        (Datum::Time(micros), _) if micros < DAY_MICROS => Encoded::Int(micros),
        (Datum::Timestamp(micros), _) if DAYS.contains(&micros.div_euclid(DAY_MICROS)) => Encoded::Int(micros),
        _ => return None,
    })
}
