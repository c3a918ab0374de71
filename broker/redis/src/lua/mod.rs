//! Lua 5.1 scripts. Each runs in a fresh Lua state and within one batch, so its writes are atomic.
//!
//! A script is run again if a concurrent write changes a row that it read, so it must have no side effects except
//! through its [`Rows`].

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

use crate::commands::{Command, Handler, unsupported, wrong_arity};
use crate::elements::{is_keyword, parse_int};
use crate::memory::{Charge, OUT_OF_MEMORY};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::{keyspace, score, server_commands};
pub use cache::Scripts;
pub(crate) use cache::script;
use shebang::Source;

/// The time limit for all scripts of one batch.
const TIME_LIMIT: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 5 });
pub(crate) const SCRIPT_TIMED_OUT: &str =
    "ERR the script has run for 5 seconds and was aborted; none of its writes were applied";
/// Lua instructions between checks of the deadline and the memory budget.
const INSTRUCTIONS_PER_HOOK: u32 = 200;
/// The Lua memory limit per script, in bytes.
const MAX_MEMORY: usize = 64 << 20;
/// Maximum nesting of Lua tables in replies, JSON and MessagePack.
const MAX_DEPTH: usize = 64;
/// Source bytes passed to the compiler between deadline checks.
const COMPILE_CHUNK_BYTES: usize = 1 << 10;
/// A script's error or status reply is truncated to this size.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

const CHUNK_NAME: &str = "@user_script";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const UNDECLARED_KEY: &str = "ERR in a partitioned table, a script can access only the keys passed in KEYS";

/// A script's deadline. Lua's hook checks it only between instructions, so slow library functions must check it
/// themselves.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(Instant);

impl Deadline {
    fn starting(began: Instant) -> Self {
        Deadline(began + TIME_LIMIT)
    }

    pub(crate) fn has_passed(self) -> bool {
        Instant::now() > self.0
    }

    fn check(self) -> mlua::Result<()> {
        match self.has_passed() {
            true => lua_error(SCRIPT_TIMED_OUT),
            false => Ok(()),
        }
    }
}

/// `EVAL`, `EVALSHA`, `EVAL_RO` and `EVALSHA_RO`.
pub(crate) fn eval<const BY_DIGEST: bool, const WRITES: bool>(
    rows: &mut dyn Rows,
    args: &[Bytes],
    out: &mut Replies,
) -> Done {
    let count = usize::try_from(parse_int(&args[2])?).map_err(|_| "ERR Number of keys can't be negative")?;
    let split = args[3..].split_at_checked(count);
    let (keys, arguments) = split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let source = match BY_DIGEST {
        true => rows.scripts().get(&args[1]).ok_or(NO_SCRIPT)?,
        false => args[1].clone(),
    };
    let deadline = Deadline::starting(rows.began());
    let script = Source::parse(&source)?;
    let (lua, function) = compile(script.body, deadline)?;
    if !BY_DIGEST {
        rows.scripts().keep(&source);
    }
    if script.writes == Some(true) && !WRITES {
        return Err("ERR Can not execute a script with write flag using *_ro command.".into());
    }
    let was_tracking = rows.hold_still(true);
    rows.set_deadline(Some(deadline));
    let host = Host {
        rows: RefCell::new(rows),
        keys,
        may_write: script.writes.unwrap_or(WRITES),
        failed_line: Cell::new(None),
        deadline,
        pause: RefCell::new(None),
        memory: Rc::default(),
    };
    let ran = host.run(&lua, function, arguments, out);
    let rows = host.rows.into_inner();
    rows.hold_still(was_tracking);
    rows.set_deadline(None);
    match (host.pause.into_inner(), ran) {
        (Some(pause), _) => Err(Halt::Pause(pause)),
        _ if host.memory.has_failed.get() => Err(OUT_OF_MEMORY.into()),
        (_, Ok(Ok(()))) => Ok(()),
        _ if deadline.has_passed() => Err(SCRIPT_TIMED_OUT.into()),
        (_, Ok(Err(halt))) => Err(with_location(halt, &source, host.failed_line.get())),
        (_, Err(error)) => Err(error_to_halt(&error)),
    }
}

/// Adds the script's digest and the line to an error.
fn with_location(halt: Halt, source: &[u8], line: Option<usize>) -> Halt {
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
            Halt::Error(format!("{text} script: {}, on {CHUNK_NAME}:{line}.", cache::sha1_hex(source)).into())
        }
        (halt, _) => halt,
    }
}

/// The line that the script is executing.
fn current_line(lua: &Lua) -> Option<usize> {
    const MAX_STACK_LEVELS: usize = 8;
    let line = |frame: &mlua::debug::Debug<'_>| {
        frame
            .current_line()
            .filter(|_| frame.source().source.as_deref() == Some(CHUNK_NAME))
    };
    (1..MAX_STACK_LEVELS).find_map(|level| lua.inspect_stack(level, line)?)
}

fn compile(source: &[u8], deadline: Deadline) -> Result<(Lua, Function), Halt> {
    if source.len() > cache::MAX_SOURCE_BYTES {
        return Err("ERR the script's source exceeds 1 MiB".into());
    }
    // Lua would load input that starts with ESC as bytecode, which it does not verify.
    if source.starts_with(b"\x1b") {
        return Err("ERR Error compiling script (new function): only text is accepted, not bytecode".into());
    }
    let compiled = || -> mlua::Result<_> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::default())?;
        lua.set_memory_limit(MAX_MEMORY)?;
        // Otherwise Lua 5.1 may free the chunk name while it is still parsing.
        lua.gc_stop();
        // Compiling can take quadratic time, and only the function that supplies the text can interrupt it.
        let (load, mut pieces) = (
            lua.globals().raw_get::<Function>("load")?,
            source.chunks(COMPILE_CHUNK_BYTES),
        );
        let loaded = lua.scope(|scope| {
            let next = scope.create_function_mut(|lua, ()| {
                deadline.check()?;
                pieces.next().map(|piece| lua.create_string(piece)).transpose()
            })?;
            load.call::<(Option<Function>, Value)>((next, CHUNK_NAME))
        })?;
        Ok((lua, loaded))
    };
    match compiled().map_err(|error| error_to_halt(&error))? {
        (lua, (Some(function), _)) => Ok((lua, function)),
        _ if deadline.has_passed() => Err(SCRIPT_TIMED_OUT.into()),
        (_lua, (None, error)) => Err(lua_exception_to_halt(
            "ERR Error compiling script (new function): ",
            &error,
        )),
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
        mlua::Error::MemoryError(_) => "ERR the script exceeded its memory limit of 64 MiB".into(),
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

/// The host state available to a running script.
struct Host<'h> {
    rows: RefCell<&'h mut dyn Rows>,
    keys: &'h [Bytes],
    may_write: bool,
    /// The line at which the script raised its uncaught error.
    failed_line: Cell<Option<usize>>,
    deadline: Deadline,
    /// Set if the script must be run again in another batch.
    pause: RefCell<Option<BatchPause>>,
    memory: Rc<ScriptMemory>,
}

/// A script's charge against the shared command memory. A script cannot catch an out-of-memory error, because it
/// depends on other clients.
#[derive(Default)]
struct ScriptMemory {
    charge: Charge,
    has_failed: Cell<bool>,
}

impl ScriptMemory {
    fn resize(&self, bytes: usize) -> mlua::Result<()> {
        if self.has_failed.get() || self.charge.resize(bytes).is_err() {
            self.has_failed.set(true);
            return lua_error(OUT_OF_MEMORY);
        }
        Ok(())
    }
}

impl Host<'_> {
    fn run(&self, lua: &Lua, script: Function, arguments: &[Bytes], out: &mut Replies) -> mlua::Result<Done> {
        let deadline = self.deadline;
        for (name, args) in [("KEYS", self.keys), ("ARGV", arguments)] {
            let table = lua.create_table()?;
            for arg in args {
                deadline.check()?;
                table.raw_push(lua.create_string(arg)?)?;
            }
            lua.globals().raw_set(name, table)?;
        }
        let host = lua.create_table()?;
        let sha1hex = move |_: &Lua, text: LuaString| deadline.check().map(|()| cache::sha1_hex(&text.as_bytes()));
        host.raw_set("sha1hex", lua.create_function(sha1hex)?)?;
        host.raw_set(
            "probe",
            lua.create_function(move |lua, it| deadline.check().and_then(|()| pattern::check_cost(lua, it)))?,
        )?;
        host.raw_set(
            "to_json",
            lua.create_function(move |lua, it| json::encode(lua, it, deadline))?,
        )?;
        host.raw_set(
            "from_json",
            lua.create_function(move |lua, it| json::decode(lua, it, deadline))?,
        )?;
        host.raw_set(
            "pack",
            lua.create_function(move |lua, it| msgpack::pack(lua, it, deadline))?,
        )?;
        host.raw_set(
            "unpack",
            lua.create_function(move |lua, it| msgpack::unpack(lua, it, deadline))?,
        )?;
        host.raw_set("bit", lua.create_function(|lua, ()| bit::library(lua))?)?;
        host.raw_set(
            "struct",
            lua.create_function(move |lua, ()| binary::library(lua, deadline))?,
        )?;
        host.raw_set("most_memory", MAX_MEMORY)?;
        host.raw_set("seed", rand::random_range(1..i32::MAX))?;
        host.raw_set("null", Value::NULL)?;
        lua.scope(|scope| {
            host.raw_set("check", scope.create_function(|lua, ()| self.check_should_abort(lua))?)?;
            host.raw_set(
                "call",
                scope.create_function(|lua, (args, count, version)| self.redis_pcall(lua, &args, count, version))?,
            )?;
            let locate = |lua: &Lua, error: Value| {
                self.failed_line.set(current_line(lua));
                Ok(error)
            };
            host.raw_set("locate", scope.create_function(locate)?)?;
            let protect: Function = lua.load(include_str!("prelude.lua")).set_name("@weir").call(host)?;
            lua.gc_restart();
            let memory = self.memory.clone();
            lua.set_hook(
                HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_HOOK),
                move |lua, _| {
                    memory.resize(lua.used_memory())?;
                    deadline.check().map(|()| VmState::Continue)
                },
            )?;
            let (succeeded, value, uses_3): (bool, Value, bool) = protect.call(script)?;
            if succeeded {
                return convert::lua_to_reply(&value, out, uses_3, deadline).map(Ok);
            }
            Ok(Err(lua_exception_to_halt("ERR ", &value)))
        })
    }

    /// Fails if the script is out of memory, past its deadline, or must be run again.
    fn check_should_abort(&self, lua: &Lua) -> mlua::Result<()> {
        self.memory.resize(lua.used_memory())?;
        match self.pause.borrow().is_some() || self.deadline.has_passed() {
            true => lua_error("the script was aborted"),
            false => Ok(()),
        }
    }

    /// Implements `redis.pcall`.
    fn redis_pcall(&self, lua: &Lua, given: &Table, count: usize, version: u8) -> mlua::Result<Value> {
        self.check_should_abort(lua)?;
        let (mut args, mut bytes, mut out) = (Vec::new(), 0, Replies::default());
        out.is_3 = version == 3;
        for index in 1..=count {
            let arg: Bytes = match given.raw_get(index)? {
                Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
                Value::Integer(number) => score::format(number as f64).into(),
                Value::Number(number) => score::format(number).into(),
                _ => {
                    let error = "ERR Lua redis lib command arguments must be strings or integers";
                    return lua.create_table_from([("err", error)]).map(Value::Table);
                }
            };
            bytes += arg.len();
            if bytes > MAX_MEMORY {
                return lua_error("a command called from a script cannot exceed 64 MiB");
            }
            self.memory.resize(lua.used_memory() + bytes)?;
            args.push(arg);
        }
        match self.run_command(&args, &mut out) {
            Ok(()) => {}
            Err(Halt::Error(error)) if error == OUT_OF_MEMORY => self.memory.has_failed.set(true),
            Err(Halt::Error(error)) => out.error(&error),
            Err(Halt::Pause(pause)) => *self.pause.borrow_mut() = Some(pause),
        }
        self.check_should_abort(lua)?;
        convert::reply_to_lua(lua, &mut out.bytes(), self.deadline)
    }

    fn run_command(&self, args: &[Bytes], out: &mut Replies) -> Done {
        if args.is_empty() {
            return Err("ERR Please specify at least one argument for this redis lib call".into());
        }
        let command = Command::of(args).map_err(|halt| match (Command::by_name(&args[0]), unsupported(&args[0])) {
            (Some(_), _) => "ERR Wrong number of args calling Redis command from script".into(),
            (None, Some(_)) => halt,
            (None, None) => "ERR Unknown Redis command called from script".into(),
        })?;
        let mut rows = self.rows.borrow_mut();
        match command.does {
            Handler::Rows(_) if !self.may_write && !command.flags.contains(&"readonly") => {
                Err("ERR Write commands are not allowed from read-only scripts.".into())
            }
            Handler::Rows(_) if !rows.is_in_one_piece() && command.keys(args).any(|key| !self.keys.contains(key)) => {
                Err(UNDECLARED_KEY.into())
            }
            Handler::Rows(handler) if !command.is_script() => rows.attempt(handler, args, out),
            Handler::Whole(kind) => rows.attempt(keyspace::handler(kind), args, out),
            _ if is_keyword(&args[0], "time") => {
                server_commands::reply_time(out);
                Ok(())
            }
            _ if matches!(command.name, "ping" | "echo") => {
                match args {
                    [_] => out.simple("PONG"),
                    [_, text] => out.bulk(text),
                    _ => return Err(wrong_arity("ping")),
                }
                Ok(())
            }
            _ => Err("ERR This Redis command is not allowed from script".into()),
        }
    }
}
