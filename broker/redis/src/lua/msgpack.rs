//! The `cmsgpack` library: converts between Lua values and MessagePack.

use bytes::BufMut;
use mlua::{Lua, LuaString, Table, Value};

use super::json::{MAX_ENCODED_BYTES, key_count_and_max_index};
use super::{Deadline, MAX_DEPTH, lua_error, string_len};

/// Decodes a sequence of values. Returns them and their count.
pub(super) fn unpack(lua: &Lua, bytes: LuaString, deadline: Deadline) -> mlua::Result<(Table, usize)> {
    let bytes = bytes.as_bytes();
    let (mut rest, values, mut count) = (&bytes[..], lua.create_table()?, 0);
    if rest.len() > MAX_ENCODED_BYTES {
        return lua_error("MessagePack exceeds 8 MiB");
    }
    while !rest.is_empty() {
        count += 1;
        values.raw_set(count, read(lua, &mut rest, MAX_DEPTH, deadline)?)?;
    }
    Ok((values, count))
}

fn take<'b>(bytes: &mut &'b [u8], len: u64) -> mlua::Result<&'b [u8]> {
    let taken = usize::try_from(len).ok().and_then(|len| bytes.split_off(..len));
    taken.map_or_else(|| lua_error("Missing bytes in input."), Ok)
}

fn read_uint(bytes: &mut &[u8], len: u64) -> mlua::Result<u64> {
    Ok(take(bytes, len)?
        .iter()
        .fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn read(lua: &Lua, bytes: &mut &[u8], depth: usize, deadline: Deadline) -> mlua::Result<Value> {
    deadline.check()?;
    if depth == 0 {
        return lua_error("MessagePack exceeds 64 levels of nesting");
    }
    let tag = read_uint(bytes, 1)?;
    let len = match tag {
        0x80..=0x9F => tag & 0x0F,
        0xA0..=0xBF => tag & 0x1F,
        0xC4 | 0xD9 => read_uint(bytes, 1)?,
        0xC5 | 0xDA | 0xDC | 0xDE => read_uint(bytes, 2)?,
        0xC6 | 0xDB | 0xDD | 0xDF => read_uint(bytes, 4)?,
        _ => 0,
    };
    Ok(match tag {
        0xC0 => Value::Nil,
        0xC2 | 0xC3 => Value::Boolean(tag == 0xC3),
        ..=0x7F | 0xE0.. => Value::Number(f64::from(tag as i8)),
        0xCA => Value::Number(f64::from(f32::from_bits(read_uint(bytes, 4)? as u32))),
        0xCB => Value::Number(f64::from_bits(read_uint(bytes, 8)?)),
        0xCC..=0xCF => Value::Number(read_uint(bytes, 1 << (tag - 0xCC))? as f64),
        0xD0..=0xD3 => {
            let len = 1 << (tag - 0xD0);
            let unused = 64 - 8 * len;
            Value::Number(((read_uint(bytes, len)? << unused) as i64 >> unused) as f64)
        }
        0xA0..=0xBF | 0xC4..=0xC6 | 0xD9..=0xDB => Value::String(lua.create_string(take(bytes, len)?)?),
        0x80..=0x9F | 0xDC..=0xDF => {
            let table = lua.create_table()?;
            for index in 1..=len {
                let key = match tag {
                    0x90..=0x9F | 0xDC | 0xDD => Value::Number(index as f64),
                    _ => read(lua, bytes, depth - 1, deadline)?,
                };
                table.raw_set(key, read(lua, bytes, depth - 1, deadline)?)?;
            }
            Value::Table(table)
        }
        _ => return lua_error("Bad data format in input."),
    })
}

pub(super) fn pack(lua: &Lua, (values, count): (Table, usize), deadline: Deadline) -> mlua::Result<LuaString> {
    let mut out = Vec::new();
    (1..=count).try_for_each(|index| write(&values.raw_get(index)?, &mut out, MAX_DEPTH, deadline))?;
    lua.create_string(out)
}

/// Writes a length header: inside the tag `short` if `len < limit`, otherwise after the 16-bit tag `long` or the 32-bit
/// tag `long + 1`.
fn write_header(out: &mut Vec<u8>, len: usize, (short, limit): (u8, usize), long: u8) {
    if len < limit {
        return out.put_u8(short | len as u8);
    }
    let is_wide = len > 0xFFFF;
    out.put_u8(long + u8::from(is_wide));
    out.put_uint(len as u64, if is_wide { 4 } else { 2 });
}

fn write(value: &Value, out: &mut Vec<u8>, depth: usize, deadline: Deadline) -> mlua::Result<()> {
    deadline.check()?;
    if depth == 0 || out.len() + string_len(value) > MAX_ENCODED_BYTES {
        return lua_error("MessagePack exceeds 8 MiB or 64 levels of nesting");
    }
    match *value {
        Value::Boolean(is) => out.put_u8(0xC2 + u8::from(is)),
        Value::Integer(number @ -32..=127) => out.put_i8(number as i8),
        Value::Integer(number) => {
            let bits = if number < 0 {
                65 - number.leading_ones()
            } else {
                64 - number.leading_zeros()
            };
            let len = bits.div_ceil(8).next_power_of_two();
            out.put_u8(len.ilog2() as u8 + if number < 0 { 0xD0 } else { 0xCC });
            out.put_int(number, len as usize);
        }
        Value::Number(number) if f64::from(number as f32) == number => {
            out.put_u8(0xCA);
            out.put_f32(number as f32);
        }
        Value::Number(number) => {
            out.put_u8(0xCB);
            out.put_f64(number);
        }
        Value::String(ref text) => {
            let text = text.as_bytes();
            match text.len() {
                len @ 32..=255 => out.put_slice(&[0xD9, len as u8]),
                len => write_header(out, len, (0xA0, 32), 0xDA),
            }
            out.put_slice(&text);
        }
        Value::Table(ref table) => match key_count_and_max_index(table)? {
            (count, Some(len)) if count == len => {
                write_header(out, len, (0x90, 16), 0xDC);
                (1..=len).try_for_each(|index| write(&table.raw_get(index)?, out, depth - 1, deadline))?;
            }
            (count, _) => {
                write_header(out, count, (0x80, 16), 0xDE);
                table.for_each(|key: Value, value: Value| {
                    write(&key, out, depth - 1, deadline)?;
                    write(&value, out, depth - 1, deadline)
                })?;
            }
        },
        _ => out.put_u8(0xC0),
    }
    Ok(())
}
