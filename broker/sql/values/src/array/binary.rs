//! The binary formats of arrays and records. All integers have 32 bits and are big-endian.
//!
//! ```text
//! array:  dimensions, has nulls, element OID, (length, lower bound) per dimension, item per element
//! record: fields, (OID, item) per field
//! item:   length or -1 for NULL, bytes
//! ```

use super::{collect, lower_bound_error, multidimensional_error, record_input_error};
use crate::{Error, Result, Session, Type, Value};

pub(crate) fn from_binary(of: Type, mut input: &[u8], session: &Session) -> Result<Value> {
    let (of, input) = (of.element().ok_or_else(record_input_error)?, &mut input);
    let (dimensions, flags, oid) = (read_int(input)?, read_int(input)?, read_int(input)?.cast_unsigned());
    if dimensions < 0 || !matches!(flags, 0 | 1) {
        return Err(malformed());
    }
    if oid != of.oid() {
        let message = format!(
            "binary data has array element type {oid} instead of expected {} ({of})",
            of.oid()
        );
        return Err(Error::new("42804", message));
    }
    let length = match dimensions {
        0 => 0,
        1 => match (read_int(input)?, read_int(input)?) {
            (..0, _) => return Err(malformed()),
            (length @ 0, _) | (length, 1) => length,
            _ => return Err(lower_bound_error()),
        },
        _ => return Err(multidimensional_error()),
    };
    let array = collect((0..length).map(|_| read_item(of, input, session)), session)?;
    input.is_empty().then_some(array).ok_or_else(malformed)
}

pub(crate) fn to_binary(of: Type, value: &Value, session: &Session, out: &mut Vec<u8>) -> Result<()> {
    let Some(of) = of.element() else {
        out.extend((value.record().len() as u32).to_be_bytes());
        return value.record().iter().try_for_each(|field| {
            out.extend(field.of.oid().to_be_bytes());
            write_item(field.of, &field.value, session, out)
        });
    };
    let elements = value.array();
    let has_nulls = elements.iter().any(Value::is_null);
    let header: &[u32] = match elements.len() {
        0 => &[0, 0, of.oid()],
        length => &[1, has_nulls.into(), of.oid(), length as u32, 1],
    };
    out.extend(header.iter().flat_map(|it| it.to_be_bytes()));
    elements.iter().try_for_each(|it| write_item(of, it, session, out))
}

fn read_item(of: Type, input: &mut &[u8], session: &Session) -> Result<Value> {
    let length = match read_int(input)? {
        -1 => return Ok(Value::Null),
        length => usize::try_from(length).map_err(|_| malformed())?,
    };
    crate::from_binary(of, input.split_off(..length).ok_or_else(malformed)?, session)
}

fn read_int(input: &mut &[u8]) -> Result<i32> {
    let (bytes, rest) = input.split_first_chunk().ok_or_else(malformed)?;
    *input = rest;
    Ok(i32::from_be_bytes(*bytes))
}

fn write_item(of: Type, value: &Value, session: &Session, out: &mut Vec<u8>) -> Result<()> {
    out.extend((-1_i32).to_be_bytes());
    if !value.is_null() {
        let start = out.len();
        crate::to_binary(of, value, session, out)?;
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

fn malformed() -> Error {
    Error::new("22P03", "incorrect binary data format for an array")
}
