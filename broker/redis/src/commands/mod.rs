//! The command table: each command's arity, flags, key positions and handler, as `COMMAND` reports them.

mod command_list;
mod unsupported;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;

use super::reply::Replies;
use super::rows::{Halt, Rows};
use super::subscriptions::Source;
use super::{blocking, number, sort};
pub use command_list::COMMANDS;
pub(crate) use unsupported::unsupported;

/// A command handler that reads or writes rows and appends its reply.
pub type OnRows = fn(&mut dyn Rows, &[Bytes], &mut Replies) -> Result<(), Halt>;
/// Executes a command that accesses no rows. The handler may be called twice for one command.
pub type ServerHandler = fn(&mut super::server_commands::ServerContext<'_>, &[Bytes], &mut Replies) -> Result<(), Halt>;

/// How a command is executed.
#[derive(Clone, Copy)]
pub enum Handler {
    /// Accesses the rows of the command's keys.
    Rows(OnRows),
    /// A connection or server command that accesses no rows.
    Talk(ServerHandler),
    /// Iterates over the whole keyspace.
    Whole(KeyspaceCommand),
    /// Changes the state of the session.
    Flow(SessionCommand),
}

/// The commands that iterate over the whole table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyspaceCommand {
    Scan,
    Keys,
    Size,
}

/// The commands that change the state of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionCommand {
    Select,
    Hello,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Reset,
    Quit,
    Subscribe(Source),
    Unsubscribe(Source),
}

/// An entry of the command table.
pub struct Command {
    /// The name in lower case.
    pub name: &'static str,
    /// The arity, including the command name. A negative value is a minimum.
    pub words: i32,
    /// Redis command flags, such as `readonly` or `blocking`.
    pub flags: &'static [&'static str],
    /// The positions of the first and last key (negative counts from the end), and the step. All 0 if there are no
    /// fixed keys.
    pub keys: (i32, i32, i32),
    /// The handler that executes the command.
    pub does: Handler,
}

/// The first entries of [`COMMANDS`] are searched linearly, which is faster than hashing.
const HOT_COMMANDS: usize = 10;
/// Longer than any command name.
const MAX_NAME_BYTES: usize = 32;

impl Command {
    /// Looks up the command named by `args[0]` and checks its arity.
    pub fn of(args: &[Bytes]) -> Result<&'static Command, Halt> {
        let command =
            Command::by_name(&args[0]).ok_or_else(|| unsupported(&args[0]).unwrap_or_else(|| unknown_command(args)))?;
        let min_args = command.words.unsigned_abs() as usize;
        match args.len() == min_args || command.words < 0 && args.len() > min_args {
            true => crate::streams::check_subcommand(command.name, args).map(|()| command),
            false => Err(wrong_arity(command.name)),
        }
    }

    pub(crate) fn by_name(name: &[u8]) -> Option<&'static Command> {
        static BY_NAME: LazyLock<HashMap<&[u8], &Command>> = LazyLock::new(|| {
            COMMANDS
                .iter()
                .chain(command_list::INTERNAL)
                .map(|command| (command.name.as_bytes(), command))
                .collect()
        });
        let matches = |command: &&Command| command.name.as_bytes().eq_ignore_ascii_case(name);
        let hot = COMMANDS[..HOT_COMMANDS].iter().find(matches);
        hot.or_else(|| {
            let mut buffer = [0; MAX_NAME_BYTES];
            let lower = buffer.get_mut(..name.len())?;
            lower.copy_from_slice(name);
            lower.make_ascii_lowercase();
            BY_NAME.get(&*lower).copied()
        })
    }

    /// Whether the command may block waiting for an element.
    pub fn blocks(&self) -> bool {
        self.flags.first() == Some(&"blocking")
    }

    /// Whether the command runs a Lua script.
    pub fn is_script(&self) -> bool {
        self.name.starts_with("eval")
    }

    /// Whether the command can keep its thread for seconds: it compiles Lua, lists keys, or processes whole collections.
    pub fn is_slow(&self) -> bool {
        matches!(
            self.name,
            "script" | "copy" | "sort" | "sort_ro" | "lcs" | "zunion" | "zinter" | "zdiff"
        ) || self.lists_keys()
            || self.name.ends_with("store")
    }

    /// Whether the command iterates over the keyspace.
    pub fn lists_keys(&self) -> bool {
        matches!(self.does, Handler::Whole(_)) || self.name == "randomkey" || self.is_flush()
    }

    /// Whether it is `FLUSHDB` or `FLUSHALL`.
    pub fn is_flush(&self) -> bool {
        matches!(self.name, "flushdb" | "flushall")
    }

    /// Whether the command accesses rows by key.
    pub fn is_on_rows(&self) -> bool {
        matches!(self.does, Handler::Rows(_))
    }

    /// Extracts the keys from the command's arguments.
    pub fn keys<'w>(&self, args: &'w [Bytes]) -> impl Iterator<Item = &'w Bytes> {
        let (first, last, step) = match self.name {
            "xread" | "xreadgroup" => {
                let indexes = blocking::streams(self, args);
                (
                    indexes.start as i32,
                    indexes.end as i32 - 1,
                    i32::from(!indexes.is_empty()),
                )
            }
            _ if self.is_script() => {
                let count = number::whole(&args[2]).unwrap_or_default();
                (3, 2 + count.clamp(0, args.len() as i64) as i32, 1)
            }
            _ => self.keys,
        };
        let last = match last {
            ..0 => args.len() as i32 + last,
            last => last,
        };
        let indexes = (first..=last).step_by(step.max(1) as usize);
        indexes
            .filter(move |_| step > 0)
            .filter_map(|index| args.get(index as usize))
            .chain(&args[self.movable_keys(args)])
    }

    /// The argument indexes of keys that follow a `numkeys` argument or an option. Empty if the arguments are invalid.
    fn movable_keys(&self, args: &[Bytes]) -> Range<usize> {
        let first = match self.name {
            _ if self.flags.last() != Some(&"movablekeys") => return 0..0,
            "lmpop" | "zmpop" | "sintercard" | "zunion" | "zinter" | "zdiff" | "zintercard" => 2,
            "blmpop" | "bzmpop" | "zunionstore" | "zinterstore" | "zdiffstore" => 3,
            "sort" => {
                let destination = sort::Options::parse(args, true).ok().and_then(|it| it.destination);
                return destination.map_or(0..0, |index| index..index + 1);
            }
            _ => return 0..0,
        };
        match args.get(first - 1).and_then(|count| number::whole(count)) {
            Some(count @ 0..) if count as usize <= args.len() - first => first..first + count as usize,
            _ => 0..0,
        }
    }
}

pub(crate) fn wrong_arity(command: &str) -> Halt {
    format!("ERR wrong number of arguments for '{command}' command").into()
}

/// Maximum bytes of a client's arguments quoted in an error.
const MAX_QUOTED_BYTES: usize = 128;

fn unknown_command(args: &[Bytes]) -> Halt {
    let text = |arg: &Bytes| String::from_utf8_lossy(&arg[..arg.len().min(MAX_QUOTED_BYTES)]).into_owned();
    let mut others = String::new();
    for arg in &args[1..] {
        if others.len() >= MAX_QUOTED_BYTES {
            break;
        }
        others.push_str(&format!("'{}' ", text(arg)));
    }
    let name = text(&args[0]);
    format!("ERR unknown command '{name}', with args beginning with: {others}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_args(text: &str) -> Vec<Bytes> {
        text.split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect()
    }

    #[test]
    fn extracts_keys_from_arguments() {
        let keys = |text| {
            let words = split_args(text);
            let keys = Command::of(&words).map(|command| command.keys(&words).cloned().collect::<Vec<_>>());
            keys.unwrap()
        };
        assert_eq!(keys("MSET a 1 b 2"), split_args("a b"));
        assert_eq!(keys("del a b c"), split_args("a b c"));
        assert_eq!(keys("SET a 1 EX 5"), split_args("a"));
        assert_eq!(keys("ZUNIONSTORE a 2 b c WEIGHTS 1 2"), split_args("a b c"));
        assert_eq!(keys("BLMPOP 0 2 a b LEFT"), split_args("a b"));
        assert_eq!(keys("SORT a BY store STORE b"), split_args("a b"));
        assert_eq!(keys("BITOP AND a b"), split_args("a b"));
        assert!(keys("ZUNION 9223372036854775807 a").is_empty());
        assert!(keys("ping a").is_empty());
    }

    #[test]
    fn rejects_unknown_commands_and_wrong_arity() {
        let refused = |text| match Command::of(&split_args(text)) {
            Err(Halt::Error(error)) => error.into_owned(),
            _ => panic!("{text} is taken"),
        };
        assert_eq!(refused("get"), "ERR wrong number of arguments for 'get' command");
        assert_eq!(refused("GET a b"), "ERR wrong number of arguments for 'get' command");
        assert_eq!(
            refused("nope a b"),
            "ERR unknown command 'nope', with args beginning with: 'a' 'b' "
        );
        assert_eq!(
            refused("GeoAdd k"),
            "ERR 'geoadd' is not supported: geospatial commands are out of scope"
        );
        let mut names: Vec<_> = COMMANDS.iter().map(|command| command.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), COMMANDS.len());
    }
}
