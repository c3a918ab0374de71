//! Encoding of fields and structures in flexible message versions.
//!
//! Invariant: decoding never panics, and allocates only for elements that it has read.

use std::sync::Arc;

use bytes::{BufMut, Bytes};

use crate::reader::{DecodeError, Reader};

/// Kafka rejects longer strings.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// A type that can be encoded in a flexible message.
pub trait Field: Sized {
    /// Decodes a value and advances `bytes`.
    fn read(bytes: &mut Bytes) -> Result<Self, DecodeError>;
    fn write(&self, out: &mut impl BufMut);
    /// The encoded size in bytes.
    fn size(&self) -> usize;
}

macro_rules! numbers {
    ($($number:ty: $read:ident),*) => {$(
        impl Field for $number {
            fn read(bytes: &mut Bytes) -> Result<Self, DecodeError> {
                Ok(Self::from_be_bytes(Reader::new(bytes, true).$read()?.to_be_bytes()))
            }

            fn write(&self, out: &mut impl BufMut) {
                out.put_slice(&self.to_be_bytes());
            }

            fn size(&self) -> usize {
                size_of::<Self>()
            }
        }
    )*};
}

numbers!(i8: i8, i16: i16, u16: i16, i32: i32, i64: i64);

impl Field for bool {
    fn read(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        Reader::new(bytes, true).bool()
    }

    fn write(&self, out: &mut impl BufMut) {
        out.put_u8((*self).into());
    }

    fn size(&self) -> usize {
        1
    }
}

/// Overlong strings are rejected when read and truncated when written.
impl Field for Arc<str> {
    fn read(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let text = Reader::new(bytes, true).string()?;
        let (count, limit) = (text.len(), MAX_STRING_BYTES);
        if count > limit {
            return Err(DecodeError::TooManyElements { count, limit });
        }
        Ok(text.as_str().into())
    }

    fn write(&self, out: &mut impl BufMut) {
        let length = self.floor_char_boundary(MAX_STRING_BYTES);
        write_length(length, out);
        out.put_slice(&self.as_bytes()[..length]);
    }

    fn size(&self) -> usize {
        let length = self.floor_char_boundary(MAX_STRING_BYTES);
        length_prefix_size(length) + length
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let count = Reader::new(bytes, true).count(1)?;
        let mut items = (0..count).map(|_| T::read(bytes)).collect::<Result<Self, _>>()?;
        items.shrink_to_fit();
        Ok(items)
    }

    fn write(&self, out: &mut impl BufMut) {
        write_length(self.len(), out);
        self.iter().for_each(|item| item.write(out));
    }

    fn size(&self) -> usize {
        length_prefix_size(self.len()) + self.iter().map(T::size).sum::<usize>()
    }
}

/// A field type that has a null encoding.
pub trait Nullable: Field {
    /// The byte that encodes null.
    const NULL: i8;
    /// Whether a presence byte precedes a non-null value. Otherwise the length prefix encodes null.
    const HAS_PRESENCE_BYTE: bool = false;
}

impl Nullable for Arc<str> {
    const NULL: i8 = 0;
}

impl<T: Field> Nullable for Vec<T> {
    const NULL: i8 = 0;
}

impl<T: Nullable> Field for Option<T> {
    fn read(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let is_null = bytes.first() == Some(&T::NULL.cast_unsigned());
        if is_null || T::HAS_PRESENCE_BYTE {
            i8::read(bytes)?;
        }
        (!is_null).then(|| T::read(bytes)).transpose()
    }

    fn write(&self, out: &mut impl BufMut) {
        let Some(value) = self else {
            return out.put_i8(T::NULL);
        };
        if T::HAS_PRESENCE_BYTE {
            out.put_i8(1);
        }
        value.write(out);
    }

    fn size(&self) -> usize {
        self.as_ref()
            .map_or(1, |value| usize::from(T::HAS_PRESENCE_BYTE) + value.size())
    }
}

/// Writes a compact length: `length + 1` as an unsigned varint.
fn write_length(length: usize, out: &mut impl BufMut) {
    let mut rest = length + 1;
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}

fn length_prefix_size(length: usize) -> usize {
    (length + 1).ilog2() as usize / 7 + 1
}

/// Defines structs whose fields are encoded in declaration order. Tagged fields are skipped.
macro_rules! structures {
    ($($(#[$doc:meta])* $name:ident { $($(#[$of_field:meta])* $field:ident: $kind:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, Default)]
        pub struct $name {
            $($(#[$of_field])* pub $field: $kind,)*
        }

        impl $crate::streams::Field for $name {
            fn read(bytes: &mut bytes::Bytes) -> Result<Self, $crate::DecodeError> {
                let read = Self {
                    $($field: $crate::streams::Field::read(bytes)?,)*
                };
                $crate::reader::Reader::new(bytes, true).skip_tagged_fields()?;
                Ok(read)
            }

            fn write(&self, out: &mut impl bytes::BufMut) {
                $($crate::streams::Field::write(&self.$field, out);)*
                out.put_u8(0);
            }

            fn size(&self) -> usize {
                1 $(+ $crate::streams::Field::size(&self.$field))*
            }
        }

        impl $crate::streams::field::Nullable for $name {
            const NULL: i8 = -1;
            const HAS_PRESENCE_BYTE: bool = true;
        }
    )*};
}

/// Implements the codec's traits for one version of a request and its response.
macro_rules! api {
    ($key:expr, $version:expr, $request:ident, $response:ident) => {
        impl kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }

        api!(message $request, $version, 2);
        api!(message $response, $version, 1);
    };
    (message $name:ident, $version:expr, $header_version:expr) => {
        const _: () = {
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};
            use $crate::streams::Field;

            impl Message for $name {
                const VERSIONS: VersionRange = VersionRange { min: $version, max: $version };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version(_: i16) -> i16 {
                    $header_version
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, out: &mut B, _: i16) -> anyhow::Result<()> {
                    self.write(out);
                    Ok(())
                }

                fn compute_size(&self, _: i16) -> anyhow::Result<usize> {
                    Ok(self.size())
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(bytes: &mut B, _: i16) -> anyhow::Result<Self> {
                    let length = bytes.remaining();
                    let mut rest = bytes.peek_bytes(0..length);
                    let read = Self::read(&mut rest)?;
                    bytes.advance(length - rest.len());
                    Ok(read)
                }
            }
        };
    };
}

pub(super) use {api, structures};
