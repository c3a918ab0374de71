//! Conversion between Redis replies and Lua values.

use mlua::{Lua, Table, Value};

use super::{Deadline, MAX_DEPTH, lua_error, string_len, truncated_message};
use crate::number::whole;
use crate::reply::{MAX_BYTES, Replies};
use crate::score;

/// Converts the first RESP reply in `bytes` into a Lua value, and advances past it.
pub(super) fn reply_to_lua(lua: &Lua, bytes: &mut &[u8], deadline: Deadline) -> mlua::Result<Value> {
    let all = *bytes;
    let Some(end @ 1..) = all.iter().position(|byte| *byte == b'\r') else {
        return lua_error("the command returned no reply");
    };
    let (line, rest) = (&all[1..end], &all[end + 2..]);
    let number = whole(line).unwrap_or_default();
    *bytes = rest;
    Ok(match (all[0], usize::try_from(number)) {
        (b':', _) => Value::Number(number as f64),
        (b'+', _) => Value::Table(lua.create_table_from([("ok", lua.create_string(line)?)])?),
        (b'-', _) => Value::Table(lua.create_table_from([("err", lua.create_string(line)?)])?),
        (b'_', _) => Value::Nil,
        (b',', _) => Value::Table(lua.create_table_from([("double", score::parse_strict(line))])?),
        (_, Err(_)) => Value::Boolean(false),
        (kind @ (b'%' | b'~'), Ok(len)) => {
            let table = lua.create_table()?;
            for _ in 0..len {
                deadline.check()?;
                let key = reply_to_lua(lua, bytes, deadline)?;
                table.raw_set(
                    key,
                    if kind == b'%' {
                        reply_to_lua(lua, bytes, deadline)?
                    } else {
                        Value::Boolean(true)
                    },
                )?;
            }
            Value::Table(lua.create_table_from([(if kind == b'%' { "map" } else { "set" }, table)])?)
        }
        (b'$', Ok(len)) => {
            *bytes = &rest[len + 2..];
            Value::String(lua.create_string(&rest[..len])?)
        }
        (_, Ok(len)) => {
            let table = lua.create_table()?;
            for index in 1..=len {
                deadline.check()?;
                table.raw_set(index, reply_to_lua(lua, bytes, deadline)?)?;
            }
            Value::Table(table)
        }
    })
}

/// Writes a script's return value as a reply. `has_booleans` is set if the script selected RESP3.
pub(super) fn lua_to_reply(
    value: &Value,
    out: &mut Replies,
    has_booleans: bool,
    deadline: Deadline,
) -> mlua::Result<()> {
    let end = out.len() + MAX_BYTES;
    Writer {
        out,
        end,
        has_booleans,
        deadline,
    }
    .write_value(value, MAX_DEPTH)
}

struct Writer<'w> {
    out: &'w mut Replies,
    /// The length of `out` at which the reply is too long.
    end: usize,
    has_booleans: bool,
    deadline: Deadline,
}

impl Writer<'_> {
    fn write_value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.deadline.check()?;
        let out = &mut *self.out;
        if depth == 0 || out.len() + string_len(value) > self.end {
            return lua_error("the script's reply exceeds 32 MiB or 64 levels of nesting");
        }
        match value {
            Value::Boolean(value) if self.has_booleans && out.is_3 => {
                out.append(if *value { b"#t\r\n" } else { b"#f\r\n" })
            }
            Value::Boolean(value) if self.has_booleans || *value => out.number(i64::from(*value)),
            Value::Integer(number) => out.number(truncate_to_i64(*number as f64)),
            Value::Number(number) => out.number(truncate_to_i64(*number)),
            Value::String(text) => out.bulk(&text.as_bytes()),
            Value::Table(table) => return self.write_table(table, depth - 1),
            _ => out.null(),
        }
        Ok(())
    }

    fn write_table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let line = |text| truncated_message(&text).replace(['\r', '\n'], " ");
        if let Value::String(error) = table.raw_get("err")? {
            self.out.error(&truncated_message(&error));
        } else if let Value::String(status) = table.raw_get("ok")? {
            self.out.simple(&line(status));
        } else if let Value::Integer(_) | Value::Number(_) = table.raw_get("double")? {
            self.out.score(table.raw_get("double")?);
        } else if let Value::String(digits) = table.raw_get("big_number")? {
            match self.out.is_3 {
                true => self.out.append(format!("({}\r\n", line(digits)).as_bytes()),
                false => self.out.bulk(line(digits).as_bytes()),
            }
        } else if let Value::Table(_) = table.raw_get("verbatim_string")? {
            return lua_error("verbatim strings are not supported in the reply of a script");
        } else if let Value::Table(map) = table.raw_get("map")? {
            self.out.map(map.pairs::<Value, Value>().count());
            map.for_each(|key, value| {
                self.write_value(&key, depth)
                    .and_then(|()| self.write_value(&value, depth))
            })?;
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.out.set(set.pairs::<Value, Value>().count());
            set.for_each(|key, _: Value| self.write_value(&key, depth))?;
        } else {
            let len = table.sequence_values::<Value>().count();
            self.out.array(len);
            (1..=len).try_for_each(|index| self.write_value(&table.raw_get(index)?, depth))?;
        }
        Ok(())
    }
}

/// Converts as Redis does on x86-64, where an out-of-range number becomes `i64::MIN`.
fn truncate_to_i64(number: f64) -> i64 {
    if number < i64::MAX as f64 {
        number as i64
    } else {
        i64::MIN
    }
}
