//! Kafka's non-flexible encoding: big-endian integers, strings with an `i16` length, arrays with an `i32` count. Reads
//! never pass the end of the frame.

#[cfg(test)]
mod tests;

/// A frame is truncated or contains an invalid length.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a malformed frame")]
pub struct Malformed;

/// Reads a frame sequentially. Returned slices are mutable, so a batch's offset can be assigned in place.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a mut [u8],
}

impl<'a> Reader<'a> {
    /// `frame` excludes the length prefix.
    pub(crate) fn new(frame: &'a mut [u8]) -> Self {
        Self { rest: frame }
    }

    pub(crate) fn remaining(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn into_rest(self) -> &'a mut [u8] {
        self.rest
    }

    /// The next `count` bytes.
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a mut [u8], Malformed> {
        let (taken, rest) = std::mem::take(&mut self.rest)
            .split_at_mut_checked(count)
            .ok_or(Malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array_of<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.take(N)
            .map(|bytes| <[u8; N]>::try_from(&*bytes).expect("N bytes were taken"))
    }

    pub(crate) fn i8(&mut self) -> Result<i8, Malformed> {
        self.array_of().map(i8::from_be_bytes)
    }

    pub(crate) fn i16(&mut self) -> Result<i16, Malformed> {
        self.array_of().map(i16::from_be_bytes)
    }

    pub(crate) fn i32(&mut self) -> Result<i32, Malformed> {
        self.array_of().map(i32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Result<i64, Malformed> {
        self.array_of().map(i64::from_be_bytes)
    }

    /// Reads a string. Null is an error.
    pub(crate) fn string(&mut self) -> Result<&'a [u8], Malformed> {
        self.nullable_string()?.ok_or(Malformed)
    }

    pub(crate) fn nullable_string(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        match self.i16()? {
            -1 => Ok(None),
            length => Ok(Some(self.take(usize::try_from(length).map_err(|_| Malformed)?)?)),
        }
    }

    /// Reads length-prefixed bytes. Null is returned as empty.
    pub(crate) fn bytes(&mut self) -> Result<&'a mut [u8], Malformed> {
        match self.i32()? {
            -1 => Ok(&mut []),
            length => self.take(usize::try_from(length).map_err(|_| Malformed)?),
        }
    }

    /// Reads an array length, or `None` for null. It cannot exceed the remaining bytes, which bounds loops over it.
    pub(crate) fn nullable_array(&mut self) -> Result<Option<usize>, Malformed> {
        match self.i32()? {
            -1 => Ok(None),
            count => usize::try_from(count)
                .ok()
                .filter(|&count| count <= self.rest.len())
                .map(Some)
                .ok_or(Malformed),
        }
    }

    /// Reads an array length. Null is returned as 0.
    pub(crate) fn array(&mut self) -> Result<usize, Malformed> {
        Ok(self.nullable_array()?.unwrap_or(0))
    }
}

/// Appends Kafka's primitive types to a buffer.
pub(crate) trait Put {
    fn raw(&mut self, bytes: &[u8]) -> &mut Self;

    fn i8(&mut self, value: i8) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    fn i16(&mut self, value: i16) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    fn i32(&mut self, value: i32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    fn i64(&mut self, value: i64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// A string of at most 32,767 bytes.
    fn string(&mut self, value: &[u8]) -> &mut Self {
        self.i16(i16::try_from(value.len()).expect("names are short, and come from an i16 length"));
        self.raw(value)
    }

    /// Writes an array length.
    fn count(&mut self, value: usize) -> &mut Self {
        self.i32(i32::try_from(value).expect("counts are bounded by a frame's bytes"))
    }
}

impl Put for Vec<u8> {
    fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.extend_from_slice(bytes);
        self
    }
}

/// Starts a response with a placeholder length and the correlation id. Returns its position in `out`.
pub(crate) fn begin_response(out: &mut Vec<u8>, correlation: i32) -> usize {
    let begin = out.len();
    out.i32(0).i32(correlation);
    begin
}

/// Fills in the length of the frame at `begin`, including `extra` bytes that are sent separately from `out`.
pub(crate) fn end_frame(out: &mut [u8], begin: usize, extra: usize) {
    let length = u32::try_from(out.len() - begin - 4 + extra).expect("a frame's parts are bounded by i32 fields");
    out[begin..begin + 4].copy_from_slice(&length.to_be_bytes());
}
