//! Reads the Protobuf wire format without a schema: a message is a sequence of field numbers and values.

use prost_reflect::prost::encoding::WireType;

use crate::validation_error::{Result, descend, mismatch};
use crate::wire::{fixed, take, varint};

const MAX_FIELD_NUMBER: u64 = (1 << 29) - 1;

/// The wire value that follows a field's tag.
#[derive(Debug, Clone, Copy)]
pub(super) struct Item<'b> {
    pub(super) wire: WireType,
    /// The value of a varint or fixed-width field.
    pub(super) bits: u64,
    /// The contents of a string, bytes, message or group field.
    pub(super) bytes: &'b [u8],
}

/// Reads the next field's number and value.
pub(super) fn next<'b>(bytes: &mut &'b [u8], depth: usize) -> Result<(u32, Item<'b>)> {
    let (number, wire) = tag(bytes)?;
    let item = match wire {
        WireType::StartGroup => Item {
            wire,
            bits: 0,
            bytes: group(bytes, number, descend(depth)?)?,
        },
        _ => untagged(bytes, wire)?,
    };
    Ok((number, item))
}

/// Reads a value without a tag, such as an element of a packed field.
pub(super) fn untagged<'b>(bytes: &mut &'b [u8], wire: WireType) -> Result<Item<'b>> {
    let (bits, bytes): (u64, &[u8]) = match wire {
        WireType::Varint => (varint(bytes)?, &[]),
        WireType::SixtyFourBit => (u64::from_le_bytes(fixed(bytes)?), &[]),
        WireType::ThirtyTwoBit => (u32::from_le_bytes(fixed(bytes)?).into(), &[]),
        WireType::LengthDelimited => (0, varint(bytes).and_then(|len| take(bytes, len))?),
        WireType::StartGroup | WireType::EndGroup => return Err(mismatch("end-group tag without a start-group tag")),
    };
    Ok(Item { wire, bits, bytes })
}

fn tag(bytes: &mut &[u8]) -> Result<(u32, WireType)> {
    let tag = varint(bytes)?;
    match (tag >> 3, WireType::try_from(tag & 7)) {
        (number @ 1..=MAX_FIELD_NUMBER, Ok(wire)) => Ok((number as u32, wire)),
        _ => Err(mismatch(format!("invalid field tag {tag}"))),
    }
}

/// Consumes a group's contents and end tag, and returns the contents.
fn group<'b>(bytes: &mut &'b [u8], number: u32, depth: usize) -> Result<&'b [u8]> {
    let whole = *bytes;
    loop {
        let mut rest = *bytes;
        if tag(&mut rest)? == (number, WireType::EndGroup) {
            let inner = &whole[..whole.len() - bytes.len()];
            *bytes = rest;
            return Ok(inner);
        }
        next(bytes, depth)?;
    }
}
