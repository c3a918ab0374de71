//! The integers and byte strings of state headers.
//!
//! ```text
//! int       zigzag, then 7 bits per byte, lowest first; the high bit marks a further byte
//! optional  int 0, or int 1 | int
//! bytes     int length | content
//! ```

use bytes::Buf;

use crate::FormatError;

pub(crate) fn put_int(out: &mut Vec<u8>, number: impl Into<i128>) {
    let number: i128 = number.into();
    let mut rest = ((number << 1) ^ (number >> 127)) as u128;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

pub(crate) fn put_optional(out: &mut Vec<u8>, number: Option<impl Into<i128>>) {
    put_int(out, number.is_some());
    if let Some(number) = number {
        put_int(out, number);
    }
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_int(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[inline]
pub(crate) fn get_int<T: TryFrom<i128>>(bytes: &mut &[u8]) -> Result<T, FormatError> {
    let mut zigzag = 0;
    for shift in (0..128).step_by(7) {
        let byte = bytes.try_get_u8()?;
        zigzag |= u128::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return T::try_from((zigzag >> 1) as i128 ^ -((zigzag & 1) as i128)).map_err(|_| out_of_range());
        }
    }
    Err(out_of_range())
}

pub(crate) fn get_optional<T: TryFrom<i128>>(bytes: &mut &[u8]) -> Result<Option<T>, FormatError> {
    (get_int::<u8>(bytes)? != 0).then(|| get_int(bytes)).transpose()
}

#[inline]
pub(crate) fn get_bytes<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], FormatError> {
    // Most lengths take one byte, and pages are searched entry by entry.
    if let [first, rest @ ..] = *bytes
        && first & 0x81 == 0
        && let Some((content, rest)) = rest.split_at_checked(usize::from(first >> 1))
    {
        *bytes = rest;
        return Ok(content);
    }
    let length: usize = get_int(bytes)?;
    bytes.split_off(..length).ok_or_else(out_of_range)
}

#[cold]
fn out_of_range() -> FormatError {
    FormatError("an integer or a length is out of range".to_owned())
}
