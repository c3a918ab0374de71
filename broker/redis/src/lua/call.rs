//! `redis.call` and `redis.pcall`: the commands that a script runs.

use bytes::Bytes;
use mlua::{Lua, MultiValue, Table, Value};

use super::limits::{Limits, MAX_MEMORY, TOO_SLOW_FOR_INLINE};
use super::{convert, lua_error};
use crate::commands::{Command, Handler, unsupported, wrong_arity};
use crate::elements::is_keyword;
use crate::memory::OUT_OF_MEMORY;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::{keyspace, score, server_commands};

const UNDECLARED_KEY: &str = "ERR in a partitioned table, a script can access only the keys passed in KEYS";

/// What a running script can access.
pub(super) struct Host<'h> {
    pub(super) rows: &'h mut dyn Rows,
    pub(super) keys: &'h [Bytes],
    pub(super) may_write: bool,
    /// The buffer for a command's reply.
    pub(super) reply: Replies,
}

impl Host<'_> {
    /// Returns a command's reply, and whether it is an error. A long command comes as a table, because mlua can refer to
    /// only a few thousand values at a time.
    pub(super) fn pcall(
        &mut self,
        lua: &Lua,
        limits: &Limits,
        (version, count, table, mut values): (u8, usize, Option<Table>, MultiValue),
    ) -> mlua::Result<(Value, bool)> {
        let (mut args, mut bytes) = (Vec::with_capacity(count), 0);
        for index in 1..=count {
            let value = match &table {
                Some(table) => table.raw_get(index)?,
                None => values.pop_front().unwrap_or_default(),
            };
            let arg: Bytes = match value {
                Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
                Value::Integer(number) => score::format(number as f64).into(),
                Value::Number(number) => score::format(number).into(),
                _ => {
                    let error = "ERR Lua redis lib command arguments must be strings or integers";
                    return Ok((Value::Table(lua.create_table_from([("err", error)])?), true));
                }
            };
            bytes += arg.len();
            if bytes > MAX_MEMORY {
                return lua_error("a command called from a script cannot exceed 64 MiB");
            }
            limits.charge(lua, bytes)?;
            args.push(arg);
        }
        self.reply.clear();
        self.reply.is_3 = version == 3;
        match self.run_command(&args) {
            Ok(()) => {}
            Err(Halt::Error(error)) if error != OUT_OF_MEMORY => self.reply.error(&error),
            Err(halt) => return limits.abort(halt),
        }
        limits.check(lua)?;
        let mut reply = self.reply.bytes();
        let is_error = reply.starts_with(b"-");
        let value = limits.allocate(lua, reply.len(), || {
            convert::reply_to_lua(lua, &mut reply, limits.deadline)
        })?;
        Ok((value, is_error))
    }

    fn run_command(&mut self, args: &[Bytes]) -> Done {
        if args.is_empty() {
            return Err("ERR Please specify at least one argument for this redis lib call".into());
        }
        let command = Command::of(args).map_err(|halt| match (Command::by_name(&args[0]), unsupported(&args[0])) {
            (Some(_), _) => "ERR Wrong number of args calling Redis command from script".into(),
            (None, Some(_)) => halt,
            (None, None) => "ERR Unknown Redis command called from script".into(),
        })?;
        let (rows, out) = (&mut *self.rows, &mut self.reply);
        match command.does {
            _ if rows.is_inline() && command.is_slow() => Err(TOO_SLOW_FOR_INLINE),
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
