//! The encoding of indexes: big-endian fields without padding. Lists have a u32 count prefix.

use bytes::BufMut;

pub(crate) trait Encodable: Sized {
    fn put(&self, out: &mut Vec<u8>);
    /// `None` if the input is too short or invalid.
    fn get(input: &mut Input<'_>) -> Option<Self>;
}

/// Bytes that are being decoded.
pub(crate) type Input<'a> = &'a [u8];

/// Implements [`Encodable`] for a struct. The listed order of the fields is the stored format.
macro_rules! encode_fields {
    ($name:ident: $($field:ident),+) => {
        impl $crate::codec::Encodable for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::codec::Encodable::put(&self.$field, out);)+
            }

            fn get(input: &mut $crate::codec::Input<'_>) -> Option<Self> {
                Some($name { $($field: $crate::codec::Encodable::get(input)?),+ })
            }
        }
    };
}
pub(crate) use encode_fields;

macro_rules! encode_integers {
    ($($integer:ty),+) => {
        $(impl Encodable for $integer {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend(self.to_be_bytes());
            }

            fn get(input: &mut Input<'_>) -> Option<Self> {
                Some(Self::from_be_bytes(input.split_off(..size_of::<Self>())?.try_into().ok()?))
            }
        })+
    };
}
encode_integers!(u8, i16, i32, u32, i64, u64);

impl Encodable for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        Some(u8::get(input)? != 0)
    }
}

impl<T: Encodable> Encodable for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32(u32::try_from(self.len()).expect("lists are bounded"));
        self.iter().for_each(|item| item.put(out));
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        (0..u32::get(input)?).map(|_| T::get(input)).collect()
    }
}
