//! `cjson`: Lua's values as JSON, and back.

use std::cell::Cell;
use std::fmt;

use mlua::{Lua, LuaString, Table, Value};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{DEEPEST, Deadline, refusal};
use crate::score::with_exponent;

/// Bytes of a text that is read or written.
pub(super) const LONGEST: usize = 8 << 20;
/// A table with gaps is an array up to this length, and beyond it while half of it is there.
const SHORT: usize = 10;
const TOO_LARGE: &str = "JSON exceeds 8 MiB or 64 levels of nesting";

pub(super) fn decode(lua: &Lua, text: LuaString, deadline: Deadline) -> mlua::Result<Value> {
    let text = text.as_bytes();
    if text.len() > LONGEST {
        return refusal("JSON exceeds 8 MiB");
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
        (Err(error), None) => refusal(&format!("invalid JSON: {error}")),
    }
}

/// Builds Lua values while parsing, so that they count against the script's memory limit. A tree in between would not.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    lua: &'a Lua,
    deadline: Deadline,
    /// Lua's own error, which serde cannot carry.
    failure: &'a Cell<Option<mlua::Error>>,
}

impl Decoder<'_> {
    fn check<T, E: de::Error>(self, result: mlua::Result<T>) -> Result<T, E> {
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
        self.check(self.lua.create_string(text).map(Value::String))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<Value, A::Error> {
        let table = self.check::<_, A::Error>(self.lua.create_table())?;
        while let Some(value) = values.next_element_seed(self)? {
            self.check::<_, A::Error>(table.raw_push(value))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let table = self.check::<_, A::Error>(self.lua.create_table())?;
        while let Some((name, value)) = fields.next_entry_seed(self, self)? {
            self.check::<_, A::Error>(table.raw_set(name, value))?;
        }
        Ok(Value::Table(table))
    }
}

pub(super) fn encode(lua: &Lua, value: Value, deadline: Deadline) -> mlua::Result<LuaString> {
    let mut out = Vec::new();
    write(&value, &mut out, DEEPEST, deadline)?;
    lua.create_string(out)
}

/// How many keys a table has, and the highest of them if all count from 1.
pub(super) fn shape(table: &Table) -> mlua::Result<(usize, Option<usize>)> {
    let (mut count, mut highest) = (0, Some(0));
    table.for_each(|key: Value, _: Value| {
        let place = key
            .as_integer()
            .and_then(|key| usize::try_from(key).ok())
            .filter(|key| *key > 0);
        (count, highest) = (count + 1, highest.zip(place).map(|(highest, place)| place.max(highest)));
        Ok(())
    })?;
    Ok((count, highest))
}

fn write(value: &Value, out: &mut Vec<u8>, depth: usize, deadline: Deadline) -> mlua::Result<()> {
    deadline.check()?;
    if depth == 0 || out.len() > LONGEST {
        return refusal(TOO_LARGE);
    }
    match value {
        Value::Nil | Value::LightUserData(_) => out.extend(b"null"),
        Value::Boolean(is) => out.extend(is.to_string().bytes()),
        Value::Integer(it) => out.extend(number(*it as f64).bytes()),
        Value::Number(it) if it.is_finite() => out.extend(number(*it).bytes()),
        Value::String(text) => string(&text.as_bytes(), out)?,
        Value::Table(table) => match shape(table)? {
            (count, Some(len @ 1..)) if len <= SHORT.max(2 * count) => {
                for place in 1..=len {
                    out.push(if place == 1 { b'[' } else { b',' });
                    write(&table.raw_get(place)?, out, depth - 1, deadline)?;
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
        other => return refusal(&format!("Cannot serialise this {}", other.type_name())),
    }
    Ok(())
}

/// With 14 digits, as Lua writes numbers.
fn number(number: f64) -> String {
    let rounded: f64 = format!("{number:.13e}").parse().unwrap_or(number);
    match rounded == 0.0 || (1e-4..1e14).contains(&rounded.abs()) {
        true => rounded.to_string(),
        false => with_exponent(&format!("{rounded:e}")),
    }
}

fn string(text: &[u8], out: &mut Vec<u8>) -> mlua::Result<()> {
    out.push(b'"');
    for &byte in text {
        if out.len() > LONGEST {
            return refusal(TOO_LARGE);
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
