//! Lua 5.1 scripts. Each runs within one batch, so its writes are atomic.
//!
//! A script is run again if a concurrent write changes a row that it read, so it must have no side effects except
//! through its [`Rows`].

mod binary;
mod bit;
mod bytecode;
mod cache;
mod call;
mod convert;
mod interpreter;
mod json;
mod limits;
mod msgpack;
mod pattern;
mod shebang;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use mlua::{LuaString, Value};

use crate::elements::parse_int;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
pub use cache::Scripts;
pub(crate) use cache::script;
use call::Host;
use interpreter::Interpreter;
pub use limits::Deadline;
pub(crate) use limits::SCRIPT_TIMED_OUT;
use limits::{Limits, MEMORY_EXCEEDED, TOO_SLOW_FOR_INLINE};
use shebang::Source;

/// Maximum nesting of Lua tables in replies, JSON and MessagePack.
const MAX_DEPTH: usize = 64;
/// A script's error or status reply is truncated to this size.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

const CHUNK_NAME: &str = "@user_script";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// `EVAL`, `EVALSHA`, `EVAL_RO` and `EVALSHA_RO`.
pub(crate) fn eval<const BY_DIGEST: bool, const WRITES: bool>(
    rows: &mut dyn Rows,
    args: &[Bytes],
    out: &mut Replies,
) -> Done {
    let count = usize::try_from(parse_int(&args[2])?).map_err(|_| "ERR Number of keys can't be negative")?;
    let split = args[3..].split_at_checked(count);
    let (keys, arguments) = split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let is_inline = rows.is_inline();
    let digest = match BY_DIGEST {
        true => cache::parse_digest(&args[1]).ok_or(NO_SCRIPT)?,
        false if is_inline && args[1].len() > cache::MAX_SOURCE_BYTES => return Err(TOO_SLOW_FOR_INLINE),
        false => cache::sha1_hex(&args[1]),
    };
    let cached = rows.scripts().find(&digest);
    let source = match &cached {
        Some(script) if is_inline && script.skips_inline_run() => return Err(TOO_SLOW_FOR_INLINE),
        Some(script) => &script.source,
        None if BY_DIGEST => return Err(NO_SCRIPT.into()),
        None => &args[1],
    };
    let script = Source::parse(source)?;
    let limits = Limits::new(rows.began(), is_inline);
    let was_tracking = rows.hold_still(true);
    rows.set_deadline(Some(limits.deadline));
    let done = Interpreter::with(limits, |interpreter| {
        let compiled = interpreter.compile(&digest, script.body)?;
        if cached.is_none() {
            rows.scripts().keep(source);
        }
        if script.writes == Some(true) && !WRITES {
            return Err("ERR Can not execute a script with write flag using *_ro command.".into());
        }
        let host = Host {
            rows: &mut *rows,
            keys,
            may_write: script.writes.unwrap_or(WRITES),
            reply: Replies::default(),
        };
        match interpreter.run(&compiled, host, arguments, out) {
            Ok(None) => Ok(()),
            Ok(Some((halt, line))) => Err(with_location(halt, source, &digest, line)),
            Err(error) => Err(error_to_halt(&error)),
        }
    });
    rows.hold_still(was_tracking);
    rows.set_deadline(None);
    if let Some(script) = cached.filter(|_| is_inline) {
        script.record_inline_run(done != Err(TOO_SLOW_FOR_INLINE));
    }
    done
}

/// Adds the script's digest and the line to an error.
fn with_location(halt: Halt, source: &[u8], digest: &[u8], line: Option<usize>) -> Halt {
    // A tail call leaves no frame of the script.
    let only_tail_call = || {
        let text = String::from_utf8_lossy(source);
        let mut calls = (1..)
            .zip(text.lines())
            .filter(|(_, line)| line.contains("return redis.call"));
        calls
            .next()
            .filter(|_| calls.next().is_none())
            .map(|(number, _)| number)
    };
    match (halt, line.or_else(only_tail_call)) {
        (Halt::Error(text), Some(line)) => {
            Halt::Error(format!("{text} script: {}, on {CHUNK_NAME}:{line}.", digest.escape_ascii()).into())
        }
        (halt, _) => halt,
    }
}

/// The error for a value that Lua has thrown.
fn lua_exception_to_halt(prefix: &str, value: &Value) -> Halt {
    let text = match value {
        Value::Error(error) => return error_to_halt(error),
        Value::Table(table) => table.raw_get("err").map(|text: LuaString| truncated_message(&text)),
        Value::String(text) => Ok(format!("{prefix}{}", truncated_message(text))),
        other => other.to_string().map(|text| format!("{prefix}{text}")),
    };
    text.map_or_else(|error| error_to_halt(&error), |text| Halt::Error(text.into()))
}

fn truncated_message(text: &LuaString) -> String {
    let text = text.as_bytes();
    String::from_utf8_lossy(&text[..text.len().min(MAX_MESSAGE_BYTES)]).into_owned()
}

fn error_to_halt(error: &mlua::Error) -> Halt {
    match error {
        mlua::Error::CallbackError { cause, .. } => error_to_halt(cause),
        mlua::Error::MemoryError(_) => MEMORY_EXCEEDED.into(),
        mlua::Error::RuntimeError(text) => Halt::Error(format!("ERR {text}").into()),
        error => Halt::Error(format!("ERR {error}").into()),
    }
}

/// The length of a string; 0 for any other value.
fn string_len(value: &Value) -> usize {
    value.as_string().map_or(0, |text| text.as_bytes().len())
}

fn lua_error<T>(text: &str) -> mlua::Result<T> {
    Err(mlua::Error::RuntimeError(text.to_owned()))
}
