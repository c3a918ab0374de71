//! The time and memory that a running script may use.
//!
//! A script first runs *inline*, on its connection's thread, with small limits. If it reaches one, it is rolled back and
//! runs again on a thread that may block. It cannot catch that, so the small limits never affect its result.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use mlua::Lua;
use tables::BatchPause;

use super::lua_error;
use crate::memory::Charge;
use crate::rows::Halt;

/// The time limit for all scripts of one batch.
const TIME_LIMIT: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 5 });
const INLINE_TIME_LIMIT: Duration = Duration::from_millis(5);
/// The Lua memory limit per script, in bytes.
pub(super) const MAX_MEMORY: usize = 64 << 20;
/// This also bounds the time of an instruction that processes a whole string or table.
const MAX_INLINE_MEMORY: usize = 512 << 10;
/// An upper bound on the Lua memory for one byte of RESP, JSON or MessagePack.
const MAX_EXPANSION: usize = 128;

pub(crate) const SCRIPT_TIMED_OUT: &str =
    "ERR the script has run for 5 seconds and was aborted; none of its writes were applied";
pub(super) const MEMORY_EXCEEDED: &str = "ERR the script exceeded its memory limit of 64 MiB";
/// Ends an inline run that has reached a limit.
pub(super) const TOO_SLOW_FOR_INLINE: Halt = Halt::Pause(BatchPause::Full);

/// A script's deadline. Lua's hook checks it only between instructions, so slow library functions must check it
/// themselves.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(Instant);

impl Deadline {
    pub(crate) fn has_passed(self) -> bool {
        Instant::now() > self.0
    }

    pub(super) fn check(self) -> mlua::Result<()> {
        match self.has_passed() {
            true => lua_error(SCRIPT_TIMED_OUT),
            false => Ok(()),
        }
    }
}

/// The limits of one run, and why it has stopped.
pub(super) struct Limits {
    pub(super) deadline: Deadline,
    pub(super) is_inline: bool,
    /// The line at which the script raised its uncaught error.
    pub(super) failed_line: Cell<Option<usize>>,
    /// The least memory that the interpreter has used during the run. It does not count as the script's.
    baseline: Cell<usize>,
    charge: Charge,
    /// A failure that the script cannot catch: it must run again, or the memory shared with other clients is exhausted.
    aborted: RefCell<Option<Halt>>,
    allocation_failed: Cell<bool>,
}

impl Limits {
    pub(super) fn new(began: Instant, is_inline: bool) -> Self {
        Limits {
            deadline: Deadline(began + if is_inline { INLINE_TIME_LIMIT } else { TIME_LIMIT }),
            is_inline,
            failed_line: Cell::new(None),
            baseline: Cell::new(usize::MAX),
            charge: Charge::default(),
            aborted: RefCell::new(None),
            allocation_failed: Cell::new(false),
        }
    }

    /// Fails if the script must stop.
    pub(super) fn check(&self, lua: &Lua) -> mlua::Result<()> {
        self.charge(lua, 0)?;
        self.deadline.check()
    }

    /// Charges the script's memory and `extra` bytes to the shared budget. The first call sets Lua's memory limit.
    pub(super) fn charge(&self, lua: &Lua, extra: usize) -> mlua::Result<()> {
        let used = lua.used_memory();
        if used < self.baseline.get() {
            self.baseline.set(used);
            lua.set_memory_limit(self.max_memory())?;
        }
        if extra > MAX_INLINE_MEMORY {
            self.before_slow_step()?;
        }
        match self.charge.resize(used - self.baseline.get() + extra) {
            Err(halt) => self.abort(halt),
            Ok(()) if self.aborted.borrow().is_some() => lua_error("the script was aborted"),
            Ok(()) => Ok(()),
        }
    }

    fn max_memory(&self) -> usize {
        self.baseline.get() + if self.is_inline { MAX_INLINE_MEMORY } else { MAX_MEMORY }
    }

    /// Runs `build`, which converts `bytes` of input into Lua values. The memory limit is lifted if they are certain to
    /// fit, because under a limit mlua wraps every allocation in a protected call.
    pub(super) fn allocate<T>(
        &self,
        lua: &Lua,
        bytes: usize,
        build: impl FnOnce() -> mlua::Result<T>,
    ) -> mlua::Result<T> {
        if bytes >= self.max_memory().saturating_sub(lua.used_memory()) / MAX_EXPANSION {
            return build();
        }
        lua.set_memory_limit(0)?;
        let built = build();
        lua.set_memory_limit(self.max_memory())?;
        built
    }

    /// Stops the script. The first reason wins.
    pub(super) fn abort<T>(&self, reason: Halt) -> mlua::Result<T> {
        self.aborted.borrow_mut().get_or_insert(reason);
        lua_error("the script was aborted")
    }

    /// Stops an inline run before a step that cannot be interrupted and may take long.
    pub(super) fn before_slow_step(&self) -> mlua::Result<()> {
        match self.is_inline {
            true => self.abort(TOO_SLOW_FOR_INLINE),
            false => Ok(()),
        }
    }

    /// Must see every error, caught or not: Lua reports a failed allocation only through its message.
    pub(super) fn note_error(&self, message: &[u8]) {
        const MAX_SEARCHED_BYTES: usize = 256;
        let message = String::from_utf8_lossy(&message[..message.len().min(MAX_SEARCHED_BYTES)]);
        if message.contains("not enough memory") || message.starts_with(MEMORY_EXCEEDED) {
            self.allocation_failed.set(true);
            _ = self.before_slow_step();
        }
    }

    /// Replaces a run's result if a limit has caused it. Also returns whether the interpreter can be reused.
    pub(super) fn conclude(&self, result: Result<(), Halt>) -> (Result<(), Halt>, bool) {
        if let Err(Halt::Error(message)) = &result {
            self.note_error(message.as_bytes());
        }
        self.charge.set(0);
        let is_intact = !self.allocation_failed.get();
        match self.aborted.take() {
            Some(pause @ Halt::Pause(_)) => (Err(pause), is_intact),
            Some(error) => (Err(error), false),
            None if result.is_ok() || !self.deadline.has_passed() => (result, is_intact),
            None if self.is_inline => (Err(TOO_SLOW_FOR_INLINE), is_intact),
            None => (Err(SCRIPT_TIMED_OUT.into()), false),
        }
    }
}
