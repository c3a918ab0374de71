//! The fields of metadata records, which all use the flexible encoding (KIP-482).

use bytes::{BufMut, Bytes, BytesMut};
use storage::kafka_encoding::{DecodeError, MAX_STRING_LEN, Reader, Writer};
use uuid::Uuid;

use super::RecordError;

/// The bytes that `write` produces.
pub(super) fn encoded(write: impl FnOnce(&mut Writer)) -> Bytes {
    let mut out = Writer::new(BytesMut::new(), true);
    write(&mut out);
    out.bytes.freeze()
}

/// Writes pairs of tag and encoded value, in ascending order of tags.
pub(super) fn write_tagged_fields(out: &mut Writer, fields: &[(u32, Bytes)]) {
    out.unsigned_varint(fields.len() as u32);
    for (tag, value) in fields {
        out.tagged_field(*tag, |field| field.bytes.put_slice(value));
    }
}

/// Rejects a string that [`Writer::string`] would truncate.
fn write_string(out: &mut Writer, value: Option<&str>) -> Result<(), RecordError> {
    let len = value.map_or(0, str::len);
    if len > MAX_STRING_LEN {
        return Err(RecordError::StringTooLong { len });
    }
    out.nullable_string(value);
    Ok(())
}

/// A type with one encoding in all records.
pub(super) trait Field: Sized {
    fn write(&self, out: &mut Writer) -> Result<(), RecordError>;
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError>;
}

macro_rules! fields {
    ($($kind:ty: |$input:ident| $read:expr, |$out:ident, $value:ident| $write:expr;)*) => {$(
        impl Field for $kind {
            fn write(&self, $out: &mut Writer) -> Result<(), RecordError> {
                let $value = self;
                $write;
                Ok(())
            }

            fn read($input: &mut Reader<'_>) -> Result<Self, DecodeError> {
                $read
            }
        }
    )*};
}

fields! {
    i8: |input| input.i8(), |out, value| out.i8(*value);
    i16: |input| input.i16(), |out, value| out.i16(*value);
    u16: |input| input.u16(), |out, value| out.bytes.put_u16(*value);
    i32: |input| input.i32(), |out, value| out.i32(*value);
    i64: |input| input.i64(), |out, value| out.i64(*value);
    f64: |input| input.f64(), |out, value| out.bytes.put_f64(*value);
    bool: |input| input.bool(), |out, value| out.i8((*value).into());
    Uuid: |input| input.uuid(), |out, value| out.uuid(*value);
    Vec<u8>: |input| input.bytes().map(<[u8]>::to_vec), |out, value| out.byte_array(value);
    String: |input| input.string().map(str::to_owned), |out, value| write_string(out, Some(value.as_str()))?;
    Option<String>: |input| Ok(input.nullable_string()?.map(str::to_owned)), |out, value| write_string(out, value.as_deref())?;
    Vec<String>: |input| input.array(<String as Field>::read), |out, value| {
        out.length(value.len());
        value.iter().try_for_each(|it| Field::write(it, out))?
    };
}

/// Implements `Body` for a record that has only version 0 and no tagged fields. List the fields in wire order.
macro_rules! impl_v0_body {
    ($record:ident, api_key = $api_key:literal: $($field:ident),*) => {
        impl $crate::record::Body for $record {
            const API_KEY: u32 = $api_key;
            const WRITE_VERSION: u32 = 0;
            const HIGHEST_VERSION: u32 = 0;

            fn write(&self, out: &mut storage::kafka_encoding::Writer) -> Result<(), $crate::record::RecordError> {
                $($crate::record::wire::Field::write(&self.$field, out)?;)*
                out.no_tagged_fields();
                Ok(())
            }

            fn read(input: &mut storage::kafka_encoding::Reader<'_>, _version: u32) -> Result<Self, $crate::record::RecordError> {
                let record = Self { $($field: $crate::record::wire::Field::read(input)?),* };
                input.skip_tagged_fields()?;
                Ok(record)
            }
        }
    };
}
pub(super) use impl_v0_body;
