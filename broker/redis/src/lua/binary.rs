//! The library `struct`: packs values into binary strings by a format. Alignment (`!`) is not supported.

use mlua::{FromLua, Lua, LuaString, Table, Value};

use super::json::MAX_ENCODED_BYTES;
use super::{Deadline, lua_error};

/// One option of a format, with its size in bytes.
#[derive(Clone, Copy)]
enum Field {
    Integer {
        size: usize,
        is_signed: bool,
    },
    Float(usize),
    /// A size of 0 means the whole string when packing, and the previously unpacked number when unpacking.
    Chars(usize),
    /// A string that ends with a zero byte.
    Terminated,
    Padding,
}

/// The fields of a format, and whether each is big-endian.
fn parse_format(mut format: &[u8]) -> mlua::Result<Vec<(Field, bool)>> {
    const MAX_FORMAT_BYTES: usize = 64 << 10;
    if format.len() > MAX_FORMAT_BYTES {
        return lua_error("the format exceeds 64 KiB");
    }
    let (mut fields, mut is_big) = (Vec::new(), false);
    while let [option, rest @ ..] = format {
        let digits = rest
            .iter()
            .take_while(|byte| b"iIc".contains(option) && byte.is_ascii_digit())
            .count();
        let size = (digits > 0).then(|| String::from_utf8_lossy(&rest[..digits]).parse().unwrap_or(usize::MAX));
        let integer = |size| Field::Integer {
            size,
            is_signed: option.is_ascii_lowercase(),
        };
        format = &rest[digits..];
        let field = match (option, size) {
            (b'b' | b'B', _) => integer(1),
            (b'h' | b'H', _) => integer(2),
            (b'l' | b'L' | b'T', _) => integer(8),
            (b'i' | b'I', None | Some(1..=8)) => integer(size.unwrap_or(4)),
            (b'f', _) => Field::Float(4),
            (b'd', _) => Field::Float(8),
            (b'c', _) => Field::Chars(size.unwrap_or(1)),
            (b's', _) => Field::Terminated,
            (b'x', _) => Field::Padding,
            (b'<' | b'>' | b' ', _) => {
                is_big = *option == b'>' || *option == b' ' && is_big;
                continue;
            }
            _ => {
                return lua_error(&format!(
                    "invalid or unsupported format option '{}'",
                    char::from(*option)
                ));
            }
        };
        fields.push((field, is_big));
    }
    Ok(fields)
}

pub(super) fn packed_size(format: &LuaString) -> mlua::Result<f64> {
    let sizes = parse_format(&format.as_bytes())?
        .into_iter()
        .map(|(field, _)| match field {
            Field::Chars(0) | Field::Terminated => lua_error("options 'c0' and 's' have no fixed size"),
            Field::Integer { size, .. } | Field::Float(size) | Field::Chars(size) => Ok(size as f64),
            Field::Padding => Ok(1.0),
        });
    sizes.sum()
}

pub(super) fn pack(lua: &Lua, (format, values): (LuaString, Table), deadline: Deadline) -> mlua::Result<LuaString> {
    let (mut out, mut index) = (Vec::new(), 0);
    for (field, is_big) in parse_format(&format.as_bytes())? {
        deadline.check()?;
        index += usize::from(!matches!(field, Field::Padding));
        let (number, text) = (|| values.raw_get::<f64>(index), || values.raw_get::<LuaString>(index));
        let mut put = |bits: u64, size: usize| match is_big {
            true => out.extend(&bits.to_be_bytes()[8 - size..]),
            false => out.extend(&bits.to_le_bytes()[..size]),
        };
        match field {
            Field::Integer { size, .. } => put(number()? as i128 as u64, size),
            Field::Float(4) => put(u64::from((number()? as f32).to_bits()), 4),
            Field::Float(_) => put(number()?.to_bits(), 8),
            Field::Chars(0) => out.extend_from_slice(&text()?.as_bytes()),
            Field::Chars(size) => match text()?.as_bytes().get(..size) {
                Some(bytes) => out.extend_from_slice(bytes),
                None => return lua_error("string too short"),
            },
            Field::Terminated => out.extend_from_slice(&text()?.as_bytes_with_nul()),
            Field::Padding => out.push(0),
        }
        if out.len() > MAX_ENCODED_BYTES {
            return lua_error("the packed string exceeds 8 MiB");
        }
    }
    lua.create_string(out)
}

/// Returns the unpacked values, followed by the position of the next unread byte.
pub(super) fn unpack(
    lua: &Lua,
    (format, data, start): (LuaString, LuaString, Option<f64>),
    deadline: Deadline,
) -> mlua::Result<Table> {
    let (values, data) = (lua.create_table()?, data.as_bytes());
    let Some(mut at) = (start.unwrap_or(1.0) as usize).checked_sub(1) else {
        return lua_error("offset must be 1 or greater");
    };
    for (field, is_big) in parse_format(&format.as_bytes())? {
        deadline.check()?;
        let rest = data.get(at..).unwrap_or_default();
        let size = match field {
            Field::Chars(0) => f64::from_lua(values.raw_pop()?, lua)? as usize,
            Field::Integer { size, .. } | Field::Float(size) | Field::Chars(size) => size,
            Field::Terminated => rest.iter().take_while(|byte| **byte != 0).count() + 1,
            Field::Padding => 1,
        };
        let Some(bytes) = rest.get(..size) else {
            return lua_error("data string too short");
        };
        at += size;
        let push = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = || {
            if is_big {
                bytes.iter().fold(0, push)
            } else {
                bytes.iter().rev().fold(0, push)
            }
        };
        values.raw_push(match field {
            Field::Integer { is_signed: true, .. } => {
                Value::Number(((bits() << (64 - 8 * size)) as i64 >> (64 - 8 * size)) as f64)
            }
            Field::Integer { .. } => Value::Number(bits() as f64),
            Field::Float(4) => Value::Number(f64::from(f32::from_bits(bits() as u32))),
            Field::Float(_) => Value::Number(f64::from_bits(bits())),
            Field::Chars(_) => Value::String(lua.create_string(bytes)?),
            Field::Terminated => Value::String(lua.create_string(&bytes[..size - 1])?),
            Field::Padding => continue,
        })?;
    }
    values.raw_push(at + 1)?;
    Ok(values)
}
