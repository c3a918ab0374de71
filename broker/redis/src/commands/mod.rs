//! The commands that there are, each with the words that it takes, as clients ask for them by `COMMAND`.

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

// Released names.
pub use {Handler as Does, KeyspaceCommand as Whole, ServerHandler as Talk, SessionCommand as Flow};

/// Reads and writes rows, and answers.
pub type OnRows = fn(&mut dyn Rows, &[Bytes], &mut Replies) -> Result<(), Halt>;
/// Executes a command that accesses no rows. It may run twice.
pub type ServerHandler = fn(&mut super::server_commands::ServerContext<'_>, &[Bytes], &mut Replies) -> Result<(), Halt>;

/// How a command is executed.
#[derive(Clone, Copy)]
pub enum Handler {
    /// Works on the rows of its keys.
    Rows(OnRows),
    /// Needs no rows.
    Talk(ServerHandler),
    /// Looks at the whole table.
    Whole(KeyspaceCommand),
    /// Changes how the next commands are taken.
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

/// A command.
pub struct Command {
    /// In lower case.
    pub name: &'static str,
    /// Words with its name; negative: at least so many.
    pub words: i32,
    /// What it is like, in Redis' words.
    pub flags: &'static [&'static str],
    /// The first key, the last one (negative: from the end), and the step between them; 0 where there is none.
    pub keys: (i32, i32, i32),
    /// What it does.
    pub does: Handler,
}

/// So many commands are looked for one by one, which is faster for them.
const BUSIEST: usize = 10;
/// No name has so many bytes.
const LONGEST_NAME: usize = 32;

impl Command {
    /// The command that a client means, if it has as many words as that takes.
    pub fn of(words: &[Bytes]) -> Result<&'static Command, Halt> {
        let command =
            Command::named(&words[0]).ok_or_else(|| unsupported(&words[0]).unwrap_or_else(|| unknown(words)))?;
        let least = command.words.unsigned_abs() as usize;
        match words.len() == least || command.words < 0 && words.len() > least {
            true => crate::streams::check_subcommand(command.name, words).map(|()| command),
            false => Err(wrong_number(command.name)),
        }
    }

    pub(crate) fn named(name: &[u8]) -> Option<&'static Command> {
        static ALL: LazyLock<HashMap<&[u8], &Command>> = LazyLock::new(|| {
            COMMANDS
                .iter()
                .chain(command_list::INTERNAL)
                .map(|command| (command.name.as_bytes(), command))
                .collect()
        });
        let is_it = |command: &&Command| command.name.as_bytes().eq_ignore_ascii_case(name);
        let busy = COMMANDS[..BUSIEST].iter().find(is_it);
        busy.or_else(|| {
            ALL.get(&name.get(..LONGEST_NAME).unwrap_or(name).to_ascii_lowercase()[..])
                .copied()
        })
    }

    /// Whether it may wait for an element.
    pub fn blocks(&self) -> bool {
        self.flags.first() == Some(&"blocking")
    }

    /// Whether it runs a script.
    pub fn is_script(&self) -> bool {
        self.name.starts_with("eval")
    }

    /// Whether it reads the keys of the whole table.
    pub fn lists_keys(&self) -> bool {
        matches!(self.does, Handler::Whole(_)) || self.name == "randomkey" || self.is_flush()
    }

    /// Whether it is `FLUSHDB` or `FLUSHALL`.
    pub fn is_flush(&self) -> bool {
        matches!(self.name, "flushdb" | "flushall")
    }

    /// Whether it reads or writes rows by their keys.
    pub fn is_on_rows(&self) -> bool {
        matches!(self.does, Handler::Rows(_))
    }

    /// The keys among its words.
    pub fn keys<'w>(&self, words: &'w [Bytes]) -> impl Iterator<Item = &'w Bytes> {
        let (first, last, step) = match self.name {
            "xread" | "xreadgroup" => {
                let places = blocking::streams(self, words);
                (
                    places.start as i32,
                    places.end as i32 - 1,
                    i32::from(!places.is_empty()),
                )
            }
            _ if self.is_script() => {
                let count = number::whole(&words[2]).unwrap_or_default();
                (3, 2 + count.clamp(0, words.len() as i64) as i32, 1)
            }
            _ => self.keys,
        };
        let last = match last {
            ..0 => words.len() as i32 + last,
            last => last,
        };
        let places = (first..=last).step_by(step.max(1) as usize);
        places
            .filter(move |_| step > 0)
            .filter_map(|place| words.get(place as usize))
            .chain(&words[self.movable_keys(words)])
    }

    /// The places of further keys, which follow their number or an option. Empty if the arguments are invalid.
    fn movable_keys(&self, words: &[Bytes]) -> Range<usize> {
        let first = match self.name {
            _ if self.flags.last() != Some(&"movablekeys") => return 0..0,
            "lmpop" | "zmpop" | "sintercard" | "zunion" | "zinter" | "zdiff" | "zintercard" => 2,
            "blmpop" | "bzmpop" | "zunionstore" | "zinterstore" | "zdiffstore" => 3,
            "sort" => {
                let destination = sort::Options::parse(words, true).ok().and_then(|it| it.destination);
                return destination.map_or(0..0, |place| place..place + 1);
            }
            _ => return 0..0,
        };
        match words.get(first - 1).and_then(|count| number::whole(count)) {
            Some(count @ 0..) if count as usize <= words.len() - first => first..first + count as usize,
            _ => 0..0,
        }
    }
}

pub(crate) fn wrong_number(command: &str) -> Halt {
    Halt::Error(format!("ERR wrong number of arguments for '{command}' command").into())
}

/// Bytes of a client's words in an error.
const SHOWN: usize = 128;

fn unknown(words: &[Bytes]) -> Halt {
    let text = |word: &Bytes| String::from_utf8_lossy(&word[..word.len().min(SHOWN)]).into_owned();
    let mut others = String::new();
    for word in &words[1..] {
        if others.len() >= SHOWN {
            break;
        }
        others.push_str(&format!("'{}' ", text(word)));
    }
    let name = text(&words[0]);
    Halt::Error(format!("ERR unknown command '{name}', with args beginning with: {others}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<Bytes> {
        text.split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect()
    }

    #[test]
    fn keys_stand_where_the_table_says() {
        let keys = |text| {
            let words = words(text);
            let keys = Command::of(&words).map(|command| command.keys(&words).cloned().collect::<Vec<_>>());
            keys.unwrap()
        };
        assert_eq!(keys("MSET a 1 b 2"), words("a b"));
        assert_eq!(keys("del a b c"), words("a b c"));
        assert_eq!(keys("SET a 1 EX 5"), words("a"));
        assert_eq!(keys("ZUNIONSTORE a 2 b c WEIGHTS 1 2"), words("a b c"));
        assert_eq!(keys("BLMPOP 0 2 a b LEFT"), words("a b"));
        assert_eq!(keys("SORT a BY store STORE b"), words("a b"));
        assert_eq!(keys("BITOP AND a b"), words("a b"));
        assert!(keys("ZUNION 9223372036854775807 a").is_empty());
        assert!(keys("ping a").is_empty());
    }

    #[test]
    fn names_and_numbers_of_words_are_checked() {
        let refused = |text| match Command::of(&words(text)) {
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
