//! Confluent's wire format: a zero magic byte, a four-byte big-endian schema id, and the payload.

use crate::ValidationError;
use crate::validation_error::{Result, mismatch};

/// Splits a value into schema id and payload. Returns `None` if it is not in the wire format.
pub fn framed(value: &[u8]) -> Option<(i32, &[u8])> {
    let ([0, id @ ..], payload) = value.split_first_chunk::<5>()? else {
        return None;
    };
    Some((i32::from_be_bytes(*id), payload))
}

/// Consumes `len` bytes.
pub(crate) fn take<'b>(bytes: &mut &'b [u8], len: u64) -> Result<&'b [u8]> {
    let taken = usize::try_from(len).ok().and_then(|len| bytes.split_off(..len));
    taken.ok_or_else(|| mismatch("unexpected end of data"))
}

/// Consumes the bytes of a fixed-width number.
pub(crate) fn read_fixed<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], ValidationError> {
    Ok(take(bytes, N as u64)?.try_into().expect("take returns exactly N bytes"))
}

/// Reads a base-128 varint, as used by Avro and Protobuf.
pub(crate) fn read_varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let [byte] = read_fixed(bytes)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 && (shift < 63 || byte < 2) {
            return Ok(number);
        }
    }
    Err(mismatch("a varint exceeds 64 bits"))
}

pub(crate) fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

pub(crate) fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| mismatch("a string is not valid UTF-8"))
}
