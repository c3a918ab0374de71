//! Booleans, integers, floats, `numeric` and OIDs.

use crate::{Aggregate, Error, Function, Result, Session, Type, Value};

pub(crate) static FUNCTIONS: &[&[Function]] = &[];
pub(crate) static AGGREGATES: &[Aggregate] = &[];

pub(crate) fn from_text(of: Type, _: &str, _: &Session) -> Result<Value> {
    Err(Error::unsupported(of))
}
pub(crate) fn to_text(of: Type, _: &Value, _: &Session) -> Result<String> {
    Err(Error::unsupported(of))
}
pub(crate) fn from_binary(of: Type, _: &[u8], _: &Session) -> Result<Value> {
    Err(Error::unsupported(of))
}
pub(crate) fn to_binary(of: Type, _: &Value, _: &Session, _: &mut Vec<u8>) -> Result<()> {
    Err(Error::unsupported(of))
}

pub(crate) fn cast(_: &Value, _: Type, to: Type) -> Result<Value> {
    Err(Error::unsupported(to))
}
pub(crate) fn apply_modifiers(_: &Value, _: &[i64]) -> Result<Value> {
    Err(Error::unsupported("numeric"))
}
/// A `numeric`. `==` is identity, so 1.0 differs from 1.00; see [`Numeric::compare`].
#[derive(Debug, Clone, PartialEq)]
pub struct Numeric(i128);
impl Numeric {
    /// The input function.
    pub fn parse(text: &str) -> Result<Self> {
        text.parse()
            .map(Numeric)
            .map_err(|_| Error::syntax(Type::Numeric, text))
    }
    /// `unscaled / 10^scale`, displayed with `scale` decimals.
    pub fn new(unscaled: i128, _scale: u32) -> Self {
        Numeric(unscaled)
    }
    /// Compares by value.
    pub fn compare(&self, other: &Self) -> std::cmp::Ordering {
        self.0.cmp(&other.0)
    }
    pub(crate) fn sort_key(&self, _: &mut Vec<u8>) {}
    pub(crate) fn size(&self) -> usize {
        0
    }
}
impl std::fmt::Display for Numeric {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
