//! Conversion between Redis replies and Lua values.

use mlua::{Lua, Value};

use super::{DEEPEST, Deadline, message, refusal, string_len};
use crate::number::whole;
use crate::reply::{MAX_BYTES, Replies};

/// Takes the first answer off some that a command has written in version 2 of the protocol.
pub(super) fn read(lua: &Lua, bytes: &mut &[u8], deadline: Deadline) -> mlua::Result<Value> {
    let all = *bytes;
    let Some(end @ 1..) = all.iter().position(|byte| *byte == b'\r') else {
        return refusal("the command returned no reply");
    };
    let (line, rest) = (&all[1..end], &all[end + 2..]);
    let number = whole(line).unwrap_or_default();
    *bytes = rest;
    Ok(match (all[0], usize::try_from(number)) {
        (b':', _) => Value::Number(number as f64),
        (b'+', _) => Value::Table(lua.create_table_from([("ok", lua.create_string(line)?)])?),
        (b'-', _) => Value::Table(lua.create_table_from([("err", lua.create_string(line)?)])?),
        (_, Err(_)) => Value::Boolean(false),
        (b'$', Ok(len)) => {
            *bytes = &rest[len + 2..];
            Value::String(lua.create_string(&rest[..len])?)
        }
        (_, Ok(len)) => {
            let table = lua.create_table()?;
            for place in 1..=len {
                deadline.check()?;
                table.raw_set(place, read(lua, bytes, deadline)?)?;
            }
            Value::Table(table)
        }
    })
}

/// Writes what a script has returned.
pub(super) fn write(value: &Value, out: &mut Replies, deadline: Deadline) -> mlua::Result<()> {
    write_within(value, out, out.len() + MAX_BYTES, DEEPEST, deadline)
}

fn write_within(value: &Value, out: &mut Replies, end: usize, depth: usize, deadline: Deadline) -> mlua::Result<()> {
    deadline.check()?;
    if depth == 0 || out.len() + string_len(value) > end {
        return refusal("the script's reply exceeds 32 MiB or 64 levels of nesting");
    }
    match value {
        Value::Boolean(true) => out.number(1),
        Value::Integer(number) => out.number(*number),
        Value::Number(number) => out.number(*number as i64),
        Value::String(text) => out.bulk(&text.as_bytes()),
        Value::Table(table) => match (table.raw_get("err")?, table.raw_get("ok")?) {
            (Value::String(error), _) => out.error(&message(&error)),
            (_, Value::String(word)) => out.simple(&message(&word).replace(['\r', '\n'], " ")),
            _ => {
                let len = table.sequence_values::<Value>().count();
                out.array(len);
                for place in 1..=len {
                    write_within(&table.raw_get(place)?, out, end, depth - 1, deadline)?;
                }
            }
        },
        _ => out.null(),
    }
    Ok(())
}
