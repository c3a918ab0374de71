//! Server and connection commands (`PING`, `HELLO`, `CLIENT`, `INFO`, `COMMAND`, `CONFIG`), which access no rows.

use std::fmt::Write;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::commands::{COMMANDS, Command, Handler, wrong_number};
use super::glob::Matcher;
use super::lua::Scripts;
use super::number::whole;
use super::reply::Replies;
use super::rows::{Done, Halt};
use super::strings::SYNTAX;

// Released names.
pub use ServerContext as Talker;

/// The release of Redis whose commands are served: clients choose by it what they send.
const VERSION: &str = "7.0.0";
/// Bytes of what a client says of itself.
const MAX_OF_NAME: usize = 256;

/// What a client says of itself, and what is known of it.
#[derive(Debug, Clone)]
pub struct Client {
    /// The number of its connection.
    pub id: u64,
    /// Where it comes from.
    pub address: IpAddr,
    /// What it has selected.
    pub database: String,
    name: String,
}

impl Client {
    /// One without a name.
    pub fn new(id: u64, address: IpAddr, database: String) -> Self {
        Client {
            id,
            address,
            database,
            name: String::new(),
        }
    }

    fn describe(&self, is_3: bool) -> String {
        let Client {
            id,
            address,
            database,
            name,
        } = self;
        let version = if is_3 { 3 } else { 2 };
        format!("id={id} addr={address}:0 name={name} db={database} resp={version} user=default\n")
    }

    pub(super) fn set_name(&mut self, name: &[u8]) -> Result<(), Halt> {
        if name.len() > MAX_OF_NAME {
            return Err("ERR Client names cannot exceed 256 bytes".into());
        }
        if !name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
            return Err("ERR Client names cannot contain spaces, newlines or special characters.".into());
        }
        self.name = String::from_utf8_lossy(name).into_owned();
        Ok(())
    }
}

/// The connection and server state that server commands can access.
pub struct ServerContext<'s> {
    /// The client.
    pub client: &'s mut Client,
    /// How many the server has.
    pub connections: usize,
    /// Since the server has started.
    pub runs_for: Duration,
    /// Those that it knows.
    pub scripts: &'s Scripts,
}

pub(super) fn ping(_: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    match words {
        [_] => out.simple("PONG"),
        [_, text] => out.bulk(text),
        _ => return Err(wrong_number("ping")),
    }
    Ok(())
}

pub(super) fn echo(_: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    out.bulk(&words[1]);
    Ok(())
}

pub(super) fn time(_: &mut ServerContext<'_>, _: &[Bytes], out: &mut Replies) -> Done {
    tell_time(out);
    Ok(())
}

pub(super) fn tell_time(out: &mut Replies) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    out.array(2);
    out.bulk(now.as_secs().to_string().as_bytes());
    out.bulk(now.subsec_micros().to_string().as_bytes());
}

/// Where the listener asks nobody for a password. Else the gate has answered.
pub(super) fn auth(_: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    match words {
        [_, _] => Err(
            "ERR AUTH <password> called without any password configured for the default user. \
                       Are you sure your configuration is correct?"
                .into(),
        ),
        [_, user, _] => {
            check_user(user)?;
            out.ok();
            Ok(())
        }
        _ => Err(SYNTAX.into()),
    }
}

fn check_user(user: &[u8]) -> Done {
    match user {
        b"default" => Ok(()),
        _ => Err("WRONGPASS invalid username-password pair or user is disabled.".into()),
    }
}

/// `HELLO`: the version of the protocol, and who they both are.
pub fn hello(context: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    let mut is_3 = out.is_3;
    if let Some(version) = words.get(1) {
        let version = whole(version).ok_or("ERR Protocol version is not an integer or out of range")?;
        is_3 = match version {
            2 => false,
            3 => true,
            _ => return Err("NOPROTO unsupported protocol version".into()),
        };
    }
    let mut options = words.get(2..).unwrap_or_default();
    while let [option, rest @ ..] = options {
        options = match (option.to_ascii_uppercase().as_slice(), rest) {
            (b"AUTH", [user, _, rest @ ..]) => {
                check_user(user)?;
                rest
            }
            (b"SETNAME", [name, rest @ ..]) => {
                context.client.set_name(name)?;
                rest
            }
            _ => {
                let option = String::from_utf8_lossy(option);
                return Err(Halt::Error(
                    format!("ERR Syntax error in HELLO option '{option}'").into(),
                ));
            }
        };
    }
    out.is_3 = is_3;
    out.map(7);
    for (name, value) in [("server", "redis"), ("version", VERSION)] {
        out.bulk(name.as_bytes());
        out.bulk(value.as_bytes());
    }
    out.bulk(b"proto");
    out.number(if is_3 { 3 } else { 2 });
    out.bulk(b"id");
    out.number(context.client.id as i64);
    for (name, value) in [("mode", "standalone"), ("role", "master")] {
        out.bulk(name.as_bytes());
        out.bulk(value.as_bytes());
    }
    out.bulk(b"modules");
    out.array(0);
    Ok(())
}

/// Refuses another number of words behind a subcommand than there may be.
fn sub(command: &str, words: &[Bytes], count: usize) -> Done {
    match words.len() == 2 + count {
        true => Ok(()),
        false => {
            let name = String::from_utf8_lossy(&words[1]).to_lowercase();
            Err(wrong_number(&format!("{command}|{name}")))
        }
    }
}

pub(super) fn unknown_sub(command: &str, words: &[Bytes]) -> Halt {
    let name = String::from_utf8_lossy(&words[1][..words[1].len().min(128)]);
    Halt::Error(format!("ERR unknown subcommand '{name}'. Try {command} HELP.").into())
}

/// For a subcommand that Redis has.
fn unsupported_sub(command: &str, words: &[Bytes]) -> Halt {
    let name = String::from_utf8_lossy(&words[1]).to_uppercase();
    Halt::Error(format!("ERR {command} {name} is not supported").into())
}

pub(super) fn client(context: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    let client = &mut *context.client;
    match words[1].to_ascii_uppercase().as_slice() {
        b"ID" => {
            sub("client", words, 0)?;
            out.number(client.id as i64);
        }
        b"GETNAME" => {
            sub("client", words, 0)?;
            out.bulk_or_null((!client.name.is_empty()).then_some(client.name.as_bytes()));
        }
        b"SETNAME" => {
            sub("client", words, 1)?;
            client.set_name(&words[2])?;
            out.ok();
        }
        // What library it is, and whether it is told of its keys' ends: nothing depends on it.
        b"SETINFO" => {
            sub("client", words, 2)?;
            out.ok();
        }
        b"NO-EVICT" | b"NO-TOUCH" => {
            sub("client", words, 1)?;
            out.ok();
        }
        // Of others nothing is told.
        b"INFO" | b"LIST" => out.verbatim(&client.describe(out.is_3)),
        b"CACHING" | b"GETREDIR" | b"HELP" | b"KILL" | b"PAUSE" | b"REPLY" | b"TRACKING" | b"TRACKINGINFO"
        | b"UNBLOCK" | b"UNPAUSE" => return Err(unsupported_sub("CLIENT", words)),
        _ => return Err(unknown_sub("CLIENT", words)),
    }
    Ok(())
}

/// What `CONFIG GET` tells. Each answered write is on the disk, as with Redis' file of appended commands.
const SETTINGS: [(&str, &str); 6] = [
    ("appendonly", "yes"),
    ("databases", "2147483647"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("proto-max-bulk-len", "16777216"),
    ("save", ""),
];

pub(super) fn config(_: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    match words[1].to_ascii_uppercase().as_slice() {
        b"GET" if words.len() > 2 => {
            let patterns = Vec::from_iter(words[2..].iter().map(|pattern| pattern.to_ascii_lowercase()));
            let mut matcher = Matcher::default();
            let mut is_asked = |name: &str| patterns.iter().any(|it| matcher.matches(it, name.as_bytes()));
            let found: Vec<_> = SETTINGS.iter().filter(|(name, _)| is_asked(name)).collect();
            matcher.check()?;
            out.map(found.len());
            for (name, value) in found {
                out.bulk(name.as_bytes());
                out.bulk(value.as_bytes());
            }
            Ok(())
        }
        b"GET" => Err(wrong_number("config|get")),
        b"SET" => Err("ERR CONFIG SET is not supported; use weir config set".into()),
        b"HELP" | b"RESETSTAT" | b"REWRITE" => Err(unsupported_sub("CONFIG", words)),
        _ => Err(unknown_sub("CONFIG", words)),
    }
}

pub(super) fn info(context: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    let sections = [
        (
            "Server",
            format!(
                "redis_version:{VERSION}\r\nweir_version:{}\r\nredis_mode:standalone\r\nos:{}\r\narch_bits:64\r\n\
                 process_id:{}\r\nuptime_in_seconds:{}\r\n",
                env!("CARGO_PKG_VERSION"),
                std::env::consts::OS,
                std::process::id(),
                context.runs_for.as_secs()
            ),
        ),
        ("Clients", format!("connected_clients:{}\r\n", context.connections)),
        ("Memory", "maxmemory:0\r\nmaxmemory_policy:noeviction\r\n".to_owned()),
        ("Persistence", "loading:0\r\naof_enabled:1\r\n".to_owned()),
        ("Replication", "role:master\r\nconnected_slaves:0\r\n".to_owned()),
        ("Cluster", "cluster_enabled:0\r\n".to_owned()),
    ];
    let all = ["all", "default", "everything"];
    let is_asked = |section: &str| {
        let is_it = |word: &Bytes| {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            is(section) || all.into_iter().any(is)
        };
        words.len() == 1 || words[1..].iter().any(is_it)
    };
    let mut text = String::new();
    for (name, lines) in sections.iter().filter(|(name, _)| is_asked(name)) {
        let gap = if text.is_empty() { "" } else { "\r\n" };
        let _ = write!(text, "{gap}# {name}\r\n{lines}");
    }
    out.verbatim(&text);
    Ok(())
}

pub(super) fn command(_: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    let named = |name: &Bytes| Command::named(name);
    let Some(what) = words.get(1) else {
        out.array(COMMANDS.len());
        COMMANDS.iter().for_each(|command| describe(command, out));
        return Ok(());
    };
    match what.to_ascii_uppercase().as_slice() {
        b"COUNT" => {
            sub("command", words, 0)?;
            out.number(COMMANDS.len() as i64);
        }
        b"LIST" => {
            sub("command", words, 0)?;
            out.set(COMMANDS.len());
            COMMANDS.iter().for_each(|command| out.bulk(command.name.as_bytes()));
        }
        b"INFO" if words.len() > 2 => {
            out.array(words.len() - 2);
            for name in &words[2..] {
                match named(name) {
                    Some(command) => describe(command, out),
                    None => out.null_array(),
                }
            }
        }
        b"INFO" => {
            out.array(COMMANDS.len());
            COMMANDS.iter().for_each(|command| describe(command, out));
        }
        b"DOCS" => {
            let asked: Vec<_> = match words.len() {
                2 => COMMANDS.iter().collect(),
                _ => words[2..].iter().filter_map(named).collect(),
            };
            out.map(asked.len());
            for command in asked {
                out.bulk(command.name.as_bytes());
                out.map(1);
                out.bulk(b"group");
                let group = match command.does {
                    Handler::Rows(_) | Handler::Whole(_) => "generic",
                    Handler::Talk(_) | Handler::Flow(_) => "connection",
                };
                out.bulk(group.as_bytes());
            }
        }
        b"GETKEYS" if words.len() < 4 => return Err(wrong_number("command|getkeys")),
        b"GETKEYS" => {
            let asked = named(&words[2]).ok_or("ERR Invalid command specified")?;
            Command::of(&words[2..]).map_err(|_| "ERR Invalid number of arguments specified for command")?;
            let keys: Vec<_> = asked.keys(&words[2..]).collect();
            if keys.is_empty() {
                return Err("ERR The command has no key arguments".into());
            }
            out.array(keys.len());
            keys.into_iter().for_each(|key| out.bulk(key));
        }
        b"GETKEYSANDFLAGS" | b"HELP" => return Err(unsupported_sub("COMMAND", words)),
        _ => return Err(unknown_sub("COMMAND", words)),
    }
    Ok(())
}

fn describe(command: &Command, out: &mut Replies) {
    out.array(10);
    out.bulk(command.name.as_bytes());
    out.number(i64::from(command.words));
    out.set(command.flags.len());
    command.flags.iter().for_each(|flag| out.simple(flag));
    let (first, last, step) = command.keys;
    [first, last, step]
        .into_iter()
        .for_each(|key| out.number(i64::from(key)));
    // Categories of access, tips, more about keys, subcommands: none of which there are here.
    out.set(0);
    (0..3).for_each(|_| out.array(0));
}
