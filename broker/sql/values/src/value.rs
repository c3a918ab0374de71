//! A value, without its type. Callers know the type from the query.

use crate::{Interval, Numeric, Type};

/// A value of any [`Type`].
///
/// The accessors panic on the wrong variant: the binder converts every argument to the type in the signature.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Value {
    /// NULL of any type.
    #[default]
    Null,
    /// `boolean`.
    Bool(bool),
    /// Integers and OIDs; `date` in days and timestamps in microseconds since 1970 (UTC for `timestamptz`), with `i64::MIN` and
    /// `i64::MAX` for the infinities; `time` in microseconds since midnight.
    Int(i64),
    /// `double precision`, and `real` converted exactly.
    Float(f64),
    /// `numeric`.
    Numeric(Numeric),
    /// String types, `unknown`, and `json`, `jsonb` and `uuid` in their output format.
    Text(String),
    /// `bytea`.
    Bytes(Vec<u8>),
    /// `interval`.
    Interval(Interval),
    /// An array; also the rows that a set-returning function returns.
    Array(Vec<Value>),
    /// A row.
    Record(Vec<Field>),
}

/// A field of a record.
#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    pub name: String,
    /// The field's type.
    pub of: Type,
    pub value: Value,
}

macro_rules! accessor {
    ($name:ident, $variant:ident, $returns:ty, $it:ident => $result:expr) => {
        #[doc = concat!("The content of [`Value::", stringify!($variant), "`].")]
        #[track_caller]
        pub fn $name(&self) -> $returns {
            match self {
                Value::$variant($it) => $result,
                _ => unreachable!("expected a value of the variant {}", stringify!($variant)),
            }
        }
    };
}

impl Value {
    accessor!(bool, Bool, bool, it => *it);
    accessor!(int, Int, i64, it => *it);
    accessor!(float, Float, f64, it => *it);
    accessor!(numeric, Numeric, &Numeric, it => it);
    accessor!(text, Text, &str, it => it);
    accessor!(bytes, Bytes, &[u8], it => it);
    accessor!(interval, Interval, Interval, it => *it);
    accessor!(array, Array, &[Value], it => it);
    accessor!(record, Record, &[Field], it => it);

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// The approximate memory usage in bytes.
    pub fn size(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Numeric(number) => number.size(),
                Value::Text(text) => text.len(),
                Value::Bytes(bytes) => bytes.len(),
                Value::Array(elements) => elements.iter().map(Value::size).sum(),
                Value::Record(fields) => fields.iter().map(|it| it.name.len() + 32 + it.value.size()).sum(),
                _ => 0,
            }
    }
}

macro_rules! from {
    ($($from:ty => $variant:ident),*) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Value::$variant(value.into())
            }
        }
    )*};
}

from!(bool => Bool, i64 => Int, i32 => Int, u32 => Int, f64 => Float, Numeric => Numeric, String => Text, &str => Text);
from!(Vec<u8> => Bytes, Interval => Interval, Vec<Value> => Array);

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Value::Null, Into::into)
    }
}
