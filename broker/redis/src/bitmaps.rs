//! Commands on the bits of strings. Bit 0 is the highest bit of the first byte. A change rewrites the whole value.

use std::ops::Range;

use bytes::Bytes;

use crate::elements::{is_keyword, parse_int};
use crate::number::whole;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::{SYNTAX, TOO_LONG};

/// Redis' default limit of 512 MiB for a string, in bits.
const MAX_OFFSET: i64 = 1 << 32;
/// Maximum total size of the sources of one `BITOP`.
const MAX_BITOP_BYTES: usize = 1 << 30;

/// Parses an offset given in units of `width` bits, and returns it in bits.
pub(crate) fn parse_offset(arg: &[u8], width: u32) -> Result<usize, Halt> {
    let offset = whole(arg).and_then(|offset| offset.checked_mul(i64::from(width)));
    let offset = offset.filter(|offset| (0..MAX_OFFSET).contains(offset));
    Ok(offset.ok_or("ERR bit offset is not an integer or out of range")? as usize)
}

/// Bits beyond the end are 0.
pub(crate) fn bit(bytes: &[u8], offset: usize) -> bool {
    bytes
        .get(offset / 8)
        .is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

pub(crate) fn set_bit(bytes: &mut [u8], offset: usize, is_set: bool) {
    let (byte, mask) = (&mut bytes[offset / 8], 0x80 >> (offset % 8));
    *byte = if is_set { *byte | mask } else { *byte & !mask };
}

/// Lets `change` modify a string that is padded to at least `bits` bits, and writes it if it differs.
pub(crate) fn modify_bitmap(rows: &mut dyn Rows, key: &Bytes, bits: usize, change: impl FnOnce(&mut [u8])) -> Done {
    let row = rows.get_for_update(key)?;
    let (before, expires_ms) = row.map_or((Bytes::new(), None), |row| (row.value, row.ends_ms));
    let len = bits.div_ceil(8).max(before.len());
    if len > tables::MAX_BYTES_TOGETHER {
        return Err(TOO_LONG.into());
    }
    let mut value = before.to_vec();
    value.resize(len, 0);
    change(&mut value);
    match value == before {
        true => Ok(()),
        false => rows.write(key, Some(value.into()), expires_ms),
    }
}

pub(crate) fn getbit(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let offset = parse_offset(&args[2], 1)?;
    out.number(i64::from(
        rows.get(&args[1])?.is_some_and(|row| bit(&row.value, offset)),
    ));
    Ok(())
}

pub(crate) fn setbit(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let offset = parse_offset(&args[2], 1)?;
    let Some(value @ 0..=1) = whole(&args[3]) else {
        return Err("ERR bit is not an integer or out of range".into());
    };
    modify_bitmap(rows, &args[1], offset + 1, |bytes| {
        out.number(i64::from(bit(bytes, offset)));
        set_bit(bytes, offset, value == 1);
    })
}

/// Parses the `BIT` or `BYTE` option into the number of bits per unit.
fn parse_unit(arg: Option<&Bytes>) -> Result<i64, Halt> {
    match arg {
        Some(arg) if is_keyword(arg, "bit") => Ok(1),
        Some(arg) if !is_keyword(arg, "byte") => Err(SYNTAX.into()),
        _ => Ok(8),
    }
}

/// Converts an inclusive range of units into a bit range. Negative indexes count from the end.
fn bit_range(bytes: &[u8], start: i64, end: i64, unit: i64) -> Range<usize> {
    let len = bytes.len() as i64 * 8 / unit;
    let index = |at: i64| if at < 0 { (at + len).max(0) } else { at };
    let (start, end) = (index(start).min(len), index(end).saturating_add(1).min(len));
    (start * unit) as usize..(end.max(start) * unit) as usize
}

/// Yields the index and value of each byte that overlaps `bits`, optionally inverted, with the bits outside the range
/// cleared.
fn masked_bytes(bytes: &[u8], bits: Range<usize>, inverts: bool) -> impl Iterator<Item = (usize, u8)> {
    (bits.start / 8..bits.end.div_ceil(8)).map(move |at| {
        let (leading, trailing) = (bits.start.saturating_sub(at * 8), (at * 8 + 8).saturating_sub(bits.end));
        let byte = if inverts { !bytes[at] } else { bytes[at] };
        (at, byte & (0xFF >> leading) & (0xFF << trailing))
    })
}

pub(crate) fn bitcount(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let Some(row) = rows.get(&args[1])? else {
        out.number(0);
        return Ok(());
    };
    let bits = match &args[2..] {
        [] => 0..row.value.len() * 8,
        [start, end] | [start, end, _] => match (parse_int(start)?, parse_int(end)?) {
            (start @ ..0, end) if start > end => 0..0,
            (start, end) => bit_range(&row.value, start, end, parse_unit(args.get(4))?),
        },
        _ => return Err(SYNTAX.into()),
    };
    out.number(
        masked_bytes(&row.value, bits, false)
            .map(|(_, byte)| i64::from(byte.count_ones()))
            .sum(),
    );
    Ok(())
}

pub(crate) fn bitpos(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let wanted @ 0..=1 = parse_int(&args[2])? else {
        return Err("ERR The bit argument must be 1 or 0.".into());
    };
    let Some(row) = rows.get(&args[1])? else {
        out.number(-wanted);
        return Ok(());
    };
    if args.len() > 6 {
        return Err(SYNTAX.into());
    }
    let number = |index: usize| args.get(index).map(|arg| parse_int(arg)).transpose();
    let (start, unit, end) = (number(3)?, parse_unit(args.get(5))?, number(4)?);
    let bits = bit_range(&row.value, start.unwrap_or(0), end.unwrap_or(-1), unit);
    out.number(
        match masked_bytes(&row.value, bits.clone(), wanted == 0).find(|(_, byte)| *byte != 0) {
            Some((at, byte)) => at as i64 * 8 + i64::from(byte.leading_zeros()),
            // Without an explicit end, the string counts as padded with zeros.
            None if wanted == 0 && end.is_none() && !bits.is_empty() => bits.end as i64,
            None => -1,
        },
    );
    Ok(())
}

pub(crate) fn bitop(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let combine: fn(u8, u8) -> u8 = match args[1].to_ascii_uppercase().as_slice() {
        b"AND" => |one, other| one & other,
        b"OR" => |one, other| one | other,
        b"XOR" => |one, other| one ^ other,
        b"NOT" if args.len() == 4 => |_, other| !other,
        b"NOT" => return Err("ERR BITOP NOT must be called with a single source key.".into()),
        _ => return Err(SYNTAX.into()),
    };
    let (mut result, mut work) = (Vec::new(), 0);
    for (index, key) in args[3..].iter().enumerate() {
        let value = rows.get_for_update(key)?.map(|row| row.value).unwrap_or_default();
        let neutral = if index == 0 && is_keyword(&args[1], "and") {
            0xFF
        } else {
            0
        };
        result.resize(result.len().max(value.len()), neutral);
        work += result.len();
        if work > MAX_BITOP_BYTES {
            return Err("ERR BITOP can combine at most 1 GiB".into());
        }
        for (byte, other) in result.iter_mut().zip(value.iter().chain(std::iter::repeat(&0))) {
            *byte = combine(*byte, *other);
        }
    }
    out.number(result.len() as i64);
    rows.write(&args[2], (!result.is_empty()).then(|| result.into()), None)
}
