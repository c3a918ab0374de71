//! Scripts in Lua 5.1. Each runs in a state of its own, within one turn: all that it writes is written, or nothing.
//!
//! A script is run again if rows that it has read have changed meanwhile, so it has no effects but through its [`Rows`].

mod binary;
mod bit;
mod cache;
mod convert;
mod json;
mod msgpack;
mod pattern;
mod shebang;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mlua::{Function, HookTriggers, Lua, LuaOptions, LuaString, StdLib, Table, Value, VmState};
use tables::BatchPause;

use crate::commands::{Command, Handler, unsupported, wrong_number};
use crate::elements::{integer, is};
use crate::memory::{Charge, OUT_OF_MEMORY};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::{keyspace, score, server_commands};
pub use cache::Scripts;
pub(crate) use cache::script;
use shebang::Source;

/// So long the scripts of one turn may take.
const TIME_ALLOWED: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 5 });
pub(crate) const TOO_SLOW: &str =
    "ERR the script has run for 5 seconds and was aborted; none of its writes were applied";
/// The clock is looked at after so many instructions.
const STEPS: u32 = 200;
/// Bytes that a script has.
const MAX_MEMORY: usize = 64 << 20;
/// Tables lie in each other so deep at most, where they are turned into something else.
const DEEPEST: usize = 64;
/// The compiler is given so many bytes of a script between two looks at the clock.
const COMPILED_AT_ONCE: usize = 1 << 10;
/// An error or a status that a script returns is cut after so many bytes.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

const CHUNK_NAME: &str = "@user_script";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const UNDECLARED: &str = "ERR in a partitioned table, a script can access only the keys passed in KEYS";

/// When a script has to end. Lua's hook checks it only between instructions, so a library function that can take long checks it itself.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(Instant);

impl Deadline {
    fn starting(began: Instant) -> Self {
        Deadline(began + TIME_ALLOWED)
    }

    pub(crate) fn has_passed(self) -> bool {
        Instant::now() > self.0
    }

    fn check(self) -> mlua::Result<()> {
        match self.has_passed() {
            true => refusal(TOO_SLOW),
            false => Ok(()),
        }
    }
}

/// `EVAL`, `EVALSHA`, and the same with `_RO`.
pub(crate) fn eval<const BY_DIGEST: bool, const WRITES: bool>(
    rows: &mut dyn Rows,
    words: &[Bytes],
    out: &mut Replies,
) -> Done {
    let count = usize::try_from(integer(&words[2])?).map_err(|_| "ERR Number of keys can't be negative")?;
    let split = words[3..].split_at_checked(count);
    let (keys, arguments) = split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let source = match BY_DIGEST {
        true => rows.scripts().get(&words[1]).ok_or(NO_SCRIPT)?,
        false => words[1].clone(),
    };
    let end = Deadline::starting(rows.began());
    let script = Source::parse(&source)?;
    let (lua, function) = compile(script.body, end)?;
    if !BY_DIGEST {
        rows.scripts().keep(&source);
    }
    if script.writes == Some(true) && !WRITES {
        return Err("ERR Can not execute a script with write flag using *_ro command.".into());
    }
    let held_still = rows.hold_still(true);
    rows.set_deadline(Some(end));
    let host = Host {
        rows: RefCell::new(rows),
        keys,
        may_write: script.writes.unwrap_or(WRITES),
        failed_line: Cell::new(None),
        end,
        pause: RefCell::new(None),
        memory: Rc::default(),
    };
    let ran = host.run(&lua, function, arguments, out);
    let rows = host.rows.into_inner();
    rows.hold_still(held_still);
    rows.set_deadline(None);
    match (host.pause.into_inner(), ran) {
        (Some(pause), _) => Err(Halt::Pause(pause)),
        _ if host.memory.has_failed.get() => Err(OUT_OF_MEMORY.into()),
        (_, Ok(Ok(()))) => Ok(()),
        _ if end.has_passed() => Err(TOO_SLOW.into()),
        (_, Ok(Err(halt))) => Err(located(halt, &source, host.failed_line.get())),
        (_, Err(error)) => Err(failed(&error)),
    }
}

/// Adds the script's digest and the line to an error.
fn located(halt: Halt, source: &[u8], line: Option<usize>) -> Halt {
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
            Halt::Error(format!("{text} script: {}, on {CHUNK_NAME}:{line}.", cache::name(source)).into())
        }
        (halt, _) => halt,
    }
}

/// The line that the script is executing.
fn current_line(lua: &Lua) -> Option<usize> {
    const MAX_LEVELS: usize = 8;
    let line = |frame: &mlua::debug::Debug<'_>| {
        frame
            .current_line()
            .filter(|_| frame.source().source.as_deref() == Some(CHUNK_NAME))
    };
    (1..MAX_LEVELS).find_map(|level| lua.inspect_stack(level, line)?)
}

fn compile(source: &[u8], end: Deadline) -> Result<(Lua, Function), Halt> {
    if source.len() > cache::LONGEST {
        return Err("ERR the script's source exceeds 1 MiB".into());
    }
    // Lua takes what begins so for bytecode, which it does not check.
    if source.starts_with(b"\x1b") {
        return Err("ERR Error compiling script (new function): only text is accepted, not bytecode".into());
    }
    let compiled = || -> mlua::Result<_> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::default())?;
        lua.set_memory_limit(MAX_MEMORY)?;
        // Lua 5.1 may else free the name of what it is reading.
        lua.gc_stop();
        // Compiling can take quadratic time, and only the function that supplies the text can interrupt it.
        let (load, mut pieces) = (
            lua.globals().raw_get::<Function>("load")?,
            source.chunks(COMPILED_AT_ONCE),
        );
        let loaded = lua.scope(|scope| {
            let next = scope.create_function_mut(|lua, ()| {
                end.check()?;
                pieces.next().map(|piece| lua.create_string(piece)).transpose()
            })?;
            load.call::<(Option<Function>, Value)>((next, CHUNK_NAME))
        })?;
        Ok((lua, loaded))
    };
    match compiled().map_err(|error| failed(&error))? {
        (lua, (Some(function), _)) => Ok((lua, function)),
        _ if end.has_passed() => Err(TOO_SLOW.into()),
        (_lua, (None, error)) => Err(thrown("ERR Error compiling script (new function): ", &error)),
    }
}

/// The error for a value that Lua has thrown.
fn thrown(prefix: &str, value: &Value) -> Halt {
    let text = match value {
        Value::Error(error) => return failed(error),
        Value::Table(table) => table.raw_get("err").map(|text: LuaString| message(&text)),
        Value::String(text) => Ok(format!("{prefix}{}", message(text))),
        other => other.to_string().map(|text| format!("{prefix}{text}")),
    };
    text.map_or_else(|error| failed(&error), |text| Halt::Error(text.into()))
}

fn message(text: &LuaString) -> String {
    let text = text.as_bytes();
    String::from_utf8_lossy(&text[..text.len().min(MAX_MESSAGE_BYTES)]).into_owned()
}

fn failed(error: &mlua::Error) -> Halt {
    match error {
        mlua::Error::CallbackError { cause, .. } => failed(cause),
        mlua::Error::MemoryError(_) => "ERR the script exceeded its memory limit of 64 MiB".into(),
        mlua::Error::RuntimeError(text) => Halt::Error(format!("ERR {text}").into()),
        error => Halt::Error(format!("ERR {error}").into()),
    }
}

/// The bytes of a string; 0 for any other value.
fn string_len(value: &Value) -> usize {
    value.as_string().map_or(0, |text| text.as_bytes().len())
}

fn refusal<T>(text: &str) -> mlua::Result<T> {
    Err(mlua::Error::RuntimeError(text.to_owned()))
}

/// What a script can reach.
struct Host<'h> {
    rows: RefCell<&'h mut dyn Rows>,
    keys: &'h [Bytes],
    may_write: bool,
    /// Where the script has raised the error that ended it.
    failed_line: Cell<Option<usize>>,
    end: Deadline,
    /// Why it is to be run again.
    pause: RefCell<Option<BatchPause>>,
    memory: Rc<ScriptMemory>,
}

/// A script's part of the memory of all commands. A script cannot catch a failure, because that depends on other clients.
#[derive(Default)]
struct ScriptMemory {
    charge: Charge,
    has_failed: Cell<bool>,
}

impl ScriptMemory {
    fn resize(&self, bytes: usize) -> mlua::Result<()> {
        if self.has_failed.get() || self.charge.resize(bytes).is_err() {
            self.has_failed.set(true);
            return refusal(OUT_OF_MEMORY);
        }
        Ok(())
    }
}

impl Host<'_> {
    fn run(&self, lua: &Lua, script: Function, arguments: &[Bytes], out: &mut Replies) -> mlua::Result<Done> {
        let end = self.end;
        for (name, words) in [("KEYS", self.keys), ("ARGV", arguments)] {
            let table = lua.create_table()?;
            for word in words {
                end.check()?;
                table.raw_push(lua.create_string(word)?)?;
            }
            lua.globals().raw_set(name, table)?;
        }
        let host = lua.create_table()?;
        let sha1hex = move |_: &Lua, text: LuaString| end.check().map(|()| cache::name(&text.as_bytes()));
        host.raw_set("sha1hex", lua.create_function(sha1hex)?)?;
        host.raw_set(
            "probe",
            lua.create_function(move |lua, it| end.check().and_then(|()| pattern::probe(lua, it)))?,
        )?;
        host.raw_set(
            "to_json",
            lua.create_function(move |lua, it| json::encode(lua, it, end))?,
        )?;
        host.raw_set(
            "from_json",
            lua.create_function(move |lua, it| json::decode(lua, it, end))?,
        )?;
        host.raw_set("pack", lua.create_function(move |lua, it| msgpack::pack(lua, it, end))?)?;
        host.raw_set(
            "unpack",
            lua.create_function(move |lua, it| msgpack::unpack(lua, it, end))?,
        )?;
        host.raw_set("bit", lua.create_function(|lua, ()| bit::library(lua))?)?;
        host.raw_set("struct", lua.create_function(move |lua, ()| binary::library(lua, end))?)?;
        host.raw_set("most_memory", MAX_MEMORY)?;
        host.raw_set("seed", rand::random_range(1..i32::MAX))?;
        host.raw_set("null", Value::NULL)?;
        lua.scope(|scope| {
            host.raw_set("check", scope.create_function(|lua, ()| self.check(lua))?)?;
            host.raw_set(
                "call",
                scope.create_function(|lua, (words, count, version)| self.call(lua, &words, count, version))?,
            )?;
            let locate = |lua: &Lua, error: Value| {
                self.failed_line.set(current_line(lua));
                Ok(error)
            };
            host.raw_set("locate", scope.create_function(locate)?)?;
            let protect: Function = lua.load(include_str!("prelude.lua")).set_name("@weir").call(host)?;
            lua.gc_restart();
            let memory = self.memory.clone();
            lua.set_hook(HookTriggers::new().every_nth_instruction(STEPS), move |lua, _| {
                memory.resize(lua.used_memory())?;
                end.check().map(|()| VmState::Continue)
            })?;
            let (has_ended, value, uses_3): (bool, Value, bool) = protect.call(script)?;
            if has_ended {
                return convert::write(&value, out, uses_3, end).map(Ok);
            }
            Ok(Err(thrown("ERR ", &value)))
        })
    }

    /// Fails if the script has to end.
    fn check(&self, lua: &Lua) -> mlua::Result<()> {
        self.memory.resize(lua.used_memory())?;
        match self.pause.borrow().is_some() || self.end.has_passed() {
            true => refusal("the script was aborted"),
            false => Ok(()),
        }
    }

    /// `redis.pcall`.
    fn call(&self, lua: &Lua, given: &Table, count: usize, version: u8) -> mlua::Result<Value> {
        self.check(lua)?;
        let (mut words, mut bytes, mut out) = (Vec::new(), 0, Replies::default());
        out.is_3 = version == 3;
        for place in 1..=count {
            let word: Bytes = match given.raw_get(place)? {
                Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
                Value::Integer(number) => score::text(number as f64).into(),
                Value::Number(number) => score::text(number).into(),
                _ => {
                    let error = "ERR Lua redis lib command arguments must be strings or integers";
                    return lua.create_table_from([("err", error)]).map(Value::Table);
                }
            };
            bytes += word.len();
            if bytes > MAX_MEMORY {
                return refusal("a command called from a script cannot exceed 64 MiB");
            }
            self.memory.resize(lua.used_memory() + bytes)?;
            words.push(word);
        }
        match self.ask(&words, &mut out) {
            Ok(()) => {}
            Err(Halt::Error(error)) if error == OUT_OF_MEMORY => self.memory.has_failed.set(true),
            Err(Halt::Error(error)) => out.error(&error),
            Err(Halt::Pause(pause)) => *self.pause.borrow_mut() = Some(pause),
        }
        self.check(lua)?;
        convert::read(lua, &mut out.bytes(), self.end)
    }

    fn ask(&self, words: &[Bytes], out: &mut Replies) -> Done {
        if words.is_empty() {
            return Err("ERR Please specify at least one argument for this redis lib call".into());
        }
        let command = Command::of(words).map_err(|halt| match (Command::named(&words[0]), unsupported(&words[0])) {
            (Some(_), _) => "ERR Wrong number of args calling Redis command from script".into(),
            (None, Some(_)) => halt,
            (None, None) => "ERR Unknown Redis command called from script".into(),
        })?;
        let mut rows = self.rows.borrow_mut();
        match command.does {
            Handler::Rows(_) if !self.may_write && !command.flags.contains(&"readonly") => {
                Err("ERR Write commands are not allowed from read-only scripts.".into())
            }
            Handler::Rows(_) if !rows.is_in_one_piece() && command.keys(words).any(|key| !self.keys.contains(key)) => {
                Err(UNDECLARED.into())
            }
            Handler::Rows(does) if !command.is_script() => rows.attempt(does, words, out),
            Handler::Whole(kind) => rows.attempt(keyspace::handler(kind), words, out),
            _ if is(&words[0], "time") => {
                server_commands::tell_time(out);
                Ok(())
            }
            _ if matches!(command.name, "ping" | "echo") => {
                match words {
                    [_] => out.simple("PONG"),
                    [_, text] => out.bulk(text),
                    _ => return Err(wrong_number("ping")),
                }
                Ok(())
            }
            _ => Err("ERR This Redis command is not allowed from script".into()),
        }
    }
}
