//! The wire format of a value: a zero, the id of its schema in four bytes, the most significant first, and the payload.

use crate::ValidationError;
use crate::validation_error::{Result, mismatch};

/// The id and the payload of a value; `None` where it is not in the wire format.
pub fn framed(value: &[u8]) -> Option<(i32, &[u8])> {
    let ([0, id @ ..], payload) = value.split_first_chunk::<5>()? else {
        return None;
    };
    Some((i32::from_be_bytes(*id), payload))
}

/// Takes so many bytes.
pub(crate) fn take<'b>(bytes: &mut &'b [u8], len: u64) -> Result<&'b [u8]> {
    let taken = usize::try_from(len).ok().and_then(|len| bytes.split_off(..len));
    taken.ok_or_else(|| mismatch("unexpected end of data"))
}

/// Takes the bytes of a number.
pub(crate) fn fixed<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], ValidationError> {
    Ok(take(bytes, N as u64)?.try_into().expect("as many as were asked for"))
}

/// Takes a number of seven bits a byte, as Avro and Protobuf write them.
pub(crate) fn varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let [byte] = fixed(bytes)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 && (shift < 63 || byte < 2) {
            return Ok(number);
        }
    }
    Err(mismatch("a varint exceeds 64 bits"))
}

/// The number whose sign stands in the lowest bit.
pub(crate) fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// Writes what [`varint`] takes.
pub(crate) fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// A number with its sign in the lowest bit.
pub(crate) fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

/// These bytes as text.
pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| mismatch("a string is not valid UTF-8"))
}
