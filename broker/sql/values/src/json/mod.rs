//! `json` and `jsonb`.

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
pub(crate) fn cast(_: &Value, _: Type, to: Type, _: &Session) -> Result<Value> {
    Err(Error::unsupported(to))
}
pub(crate) fn sort_key(jsonb: &str, out: &mut Vec<u8>) {
    crate::order::bytes_key(jsonb.as_bytes(), out)
}
