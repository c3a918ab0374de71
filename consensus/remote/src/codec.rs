//! The encoding of indexes: big-endian fields without padding. Lists have a u32 count prefix.

use bytes::{Buf, BufMut};

pub(crate) trait Encodable: Sized {
    fn put(&self, out: &mut Vec<u8>);
    /// `None` if the input is too short or invalid.
    fn get(input: &mut Input<'_>) -> Option<Self>;
}

/// Bytes that are being decoded.
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl Input<'_> {
    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    pub(crate) fn bool(&mut self) -> Option<bool> {
        Some(self.u8()? != 0)
    }

    pub(crate) fn i16(&mut self) -> Option<i16> {
        self.0.try_get_i16().ok()
    }

    pub(crate) fn i32(&mut self) -> Option<i32> {
        self.0.try_get_i32().ok()
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    pub(crate) fn i64(&mut self) -> Option<i64> {
        self.0.try_get_i64().ok()
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.0.try_get_u64().ok()
    }
}

impl Encodable for u8 {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        input.u8()
    }
}

impl<T: Encodable> Encodable for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32(u32::try_from(self.len()).expect("lists are bounded"));
        self.iter().for_each(|item| item.put(out));
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        (0..input.u32()?).map(|_| T::get(input)).collect()
    }
}
