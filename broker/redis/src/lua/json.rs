//! The `cjson` library: converts between Lua values and JSON.

use std::cell::Cell;
use std::fmt;

use mlua::{Lua, LuaString, Table, Value};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{Deadline, MAX_DEPTH, lua_error};
use crate::score::c_style_exponent;

/// Maximum size of an encoded or decoded document.
pub(super) const MAX_ENCODED_BYTES: usize = 8 << 20;
/// A sparse table is encoded as an array if its highest index is at most this, or if it is at least half full.
const MAX_SPARSE_LEN: usize = 10;
const TOO_LARGE: &str = "JSON exceeds 8 MiB or 64 levels of nesting";

pub(super) fn decode(lua: &Lua, text: LuaString, deadline: Deadline) -> mlua::Result<Value> {
    let text = text.as_bytes();
    if text.len() > MAX_ENCODED_BYTES {
        return lua_error("JSON exceeds 8 MiB");
    }
    let failure = Cell::new(None);
    let mut json = serde_json::Deserializer::from_slice(&text);
    let decoded = Decoder {
        lua,
        deadline,
        failure: &failure,
    }
    .deserialize(&mut json);
    match (decoded.and_then(|value| json.end().map(|()| value)), failure.take()) {
        (Ok(value), _) => Ok(value),
        (Err(_), Some(error)) => Err(error),
        (Err(error), None) => lua_error(&format!("invalid JSON: {error}")),
    }
}

/// Builds Lua values while parsing, so that they count against the script's memory limit. An intermediate JSON tree
/// would not.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    lua: &'a Lua,
    deadline: Deadline,
    /// Lua's own error, which serde cannot carry.
    failure: &'a Cell<Option<mlua::Error>>,
}

impl Decoder<'_> {
    fn to_serde_result<T, E: de::Error>(self, result: mlua::Result<T>) -> Result<T, E> {
        self.deadline.check().and(result).map_err(|error| {
            self.failure.set(Some(error));
            E::custom("Lua failed")
        })
    }
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Decoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Boolean(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        self.to_serde_result(self.lua.create_string(text).map(Value::String))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<Value, A::Error> {
        let table = self.to_serde_result::<_, A::Error>(self.lua.create_table())?;
        while let Some(value) = values.next_element_seed(self)? {
            self.to_serde_result::<_, A::Error>(table.raw_push(value))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let table = self.to_serde_result::<_, A::Error>(self.lua.create_table())?;
        while let Some((name, value)) = fields.next_entry_seed(self, self)? {
            self.to_serde_result::<_, A::Error>(table.raw_set(name, value))?;
        }
        Ok(Value::Table(table))
    }
}

pub(super) fn encode(lua: &Lua, value: Value, deadline: Deadline) -> mlua::Result<LuaString> {
    let mut out = Vec::new();
    write(&value, &mut out, MAX_DEPTH, deadline)?;
    lua.create_string(out)
}

/// Returns a table's key count and, if all keys are positive integers, the highest key.
pub(super) fn key_count_and_max_index(table: &Table) -> mlua::Result<(usize, Option<usize>)> {
    let (mut count, mut highest) = (0, Some(0));
    table.for_each(|key: Value, _: Value| {
        let index = key
            .as_integer()
            .and_then(|key| usize::try_from(key).ok())
            .filter(|key| *key > 0);
        (count, highest) = (count + 1, highest.zip(index).map(|(highest, index)| index.max(highest)));
        Ok(())
    })?;
    Ok((count, highest))
}

fn write(value: &Value, out: &mut Vec<u8>, depth: usize, deadline: Deadline) -> mlua::Result<()> {
    deadline.check()?;
    if depth == 0 || out.len() > MAX_ENCODED_BYTES {
        return lua_error(TOO_LARGE);
    }
    match value {
        Value::Nil | Value::LightUserData(_) => out.extend(b"null"),
        Value::Boolean(is) => out.extend(is.to_string().bytes()),
        Value::Integer(it) => out.extend(format_number(*it as f64).bytes()),
        Value::Number(it) if it.is_finite() => out.extend(format_number(*it).bytes()),
        Value::String(text) => write_string(&text.as_bytes(), out)?,
        Value::Table(table) => match key_count_and_max_index(table)? {
            (count, Some(len @ 1..)) if len <= MAX_SPARSE_LEN.max(2 * count) => {
                for index in 1..=len {
                    out.push(if index == 1 { b'[' } else { b',' });
                    write(&table.raw_get(index)?, out, depth - 1, deadline)?;
                }
                out.push(b']');
            }
            _ => {
                out.push(b'{');
                let begin = out.len();
                table.for_each(|name: LuaString, value: Value| {
                    out.extend((out.len() > begin).then_some(b','));
                    write(&Value::String(name), out, depth, deadline)?;
                    out.push(b':');
                    write(&value, out, depth - 1, deadline)
                })?;
                out.push(b'}');
            }
        },
        other => return lua_error(&format!("Cannot serialise this {}", other.type_name())),
    }
    Ok(())
}

/// Formats a number with 14 significant digits, as Lua does.
fn format_number(number: f64) -> String {
    let rounded: f64 = format!("{number:.13e}").parse().unwrap_or(number);
    match rounded == 0.0 || (1e-4..1e14).contains(&rounded.abs()) {
        true => rounded.to_string(),
        false => c_style_exponent(&format!("{rounded:e}")),
    }
}

fn write_string(text: &[u8], out: &mut Vec<u8>) -> mlua::Result<()> {
    out.push(b'"');
    for &byte in text {
        if out.len() > MAX_ENCODED_BYTES {
            return lua_error(TOO_LARGE);
        }
        match byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', byte]),
            8..=10 | 12 | 13 => out.extend([b'\\', b"btn_fr"[usize::from(byte) - 8]]),
            ..b' ' | 0x7F => out.extend(format!("\\u{byte:04x}").bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
    Ok(())
}
