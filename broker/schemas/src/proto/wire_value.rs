//! Reads the Protobuf wire format without a schema: a message is a sequence of field numbers and values.

use prost_reflect::prost::encoding::WireType;

use crate::validation_error::{Result, checked_next_depth, mismatch};
use crate::wire::{read_fixed, read_varint, take};

const MAX_FIELD_NUMBER: u64 = (1 << 29) - 1;

/// The wire value that follows a field's tag.
#[derive(Debug, Clone, Copy)]
pub(super) struct WireValue<'b> {
    pub(super) wire: WireType,
    /// The value of a varint or fixed-width field.
    pub(super) bits: u64,
    /// The contents of a string, bytes, message or group field.
    pub(super) bytes: &'b [u8],
}

/// Reads the next field's number and value.
pub(super) fn read_field<'b>(bytes: &mut &'b [u8], depth: usize) -> Result<(u32, WireValue<'b>)> {
    let (number, wire) = read_tag(bytes)?;
    let item = match wire {
        WireType::StartGroup => WireValue {
            wire,
            bits: 0,
            bytes: read_group(bytes, number, checked_next_depth(depth)?)?,
        },
        _ => read_untagged(bytes, wire)?,
    };
    Ok((number, item))
}

/// Reads a value without a tag, such as an element of a packed field.
pub(super) fn read_untagged<'b>(bytes: &mut &'b [u8], wire: WireType) -> Result<WireValue<'b>> {
    let (bits, bytes): (u64, &[u8]) = match wire {
        WireType::Varint => (read_varint(bytes)?, &[]),
        WireType::SixtyFourBit => (u64::from_le_bytes(read_fixed(bytes)?), &[]),
        WireType::ThirtyTwoBit => (u32::from_le_bytes(read_fixed(bytes)?).into(), &[]),
        WireType::LengthDelimited => (0, read_varint(bytes).and_then(|len| take(bytes, len))?),
        WireType::StartGroup | WireType::EndGroup => return Err(mismatch("end-group tag without a start-group tag")),
    };
    Ok(WireValue { wire, bits, bytes })
}

fn read_tag(bytes: &mut &[u8]) -> Result<(u32, WireType)> {
    let tag = read_varint(bytes)?;
    match (tag >> 3, WireType::try_from(tag & 7)) {
        (number @ 1..=MAX_FIELD_NUMBER, Ok(wire)) => Ok((number as u32, wire)),
        _ => Err(mismatch(format!("invalid field tag {tag}"))),
    }
}

/// Consumes a group's contents and end tag, and returns the contents.
fn read_group<'b>(bytes: &mut &'b [u8], number: u32, depth: usize) -> Result<&'b [u8]> {
    let whole = *bytes;
    loop {
        let mut rest = *bytes;
        if read_tag(&mut rest)? == (number, WireType::EndGroup) {
            let inner = &whole[..whole.len() - bytes.len()];
            *bytes = rest;
            return Ok(inner);
        }
        read_field(bytes, depth)?;
    }
}
