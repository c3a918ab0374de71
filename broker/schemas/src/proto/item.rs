//! Protobuf's encoding without a schema: a message is items, each with the number of its field.

use prost_reflect::prost::encoding::WireType;

use crate::validation_error::{Result, deeper, mismatch};
use crate::wire::{fixed, take, varint};

const MAX_NUMBER: u64 = (1 << 29) - 1;

/// What stands behind a field's number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Item<'b> {
    pub(super) wire: WireType,
    /// Of the types for numbers.
    pub(super) bits: u64,
    /// Of those for text, bytes, messages and groups.
    pub(super) bytes: &'b [u8],
}

/// Takes a field's number and its item.
pub(super) fn next<'b>(bytes: &mut &'b [u8], depth: usize) -> Result<(u32, Item<'b>)> {
    let (number, wire) = tag(bytes)?;
    let item = match wire {
        WireType::StartGroup => Item {
            wire,
            bits: 0,
            bytes: group(bytes, number, deeper(depth)?)?,
        },
        _ => untagged(bytes, wire)?,
    };
    Ok((number, item))
}

/// Takes an item that has no number before it, as those of a packed list.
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
        (number @ 1..=MAX_NUMBER, Ok(wire)) => Ok((number as u32, wire)),
        _ => Err(mismatch(format!("invalid field tag {tag}"))),
    }
}

/// Takes what a group has, and its end.
fn group<'b>(bytes: &mut &'b [u8], number: u32, depth: usize) -> Result<&'b [u8]> {
    let whole = *bytes;
    loop {
        let mut behind = *bytes;
        if tag(&mut behind)? == (number, WireType::EndGroup) {
            let inner = &whole[..whole.len() - bytes.len()];
            *bytes = behind;
            return Ok(inner);
        }
        next(bytes, depth)?;
    }
}
