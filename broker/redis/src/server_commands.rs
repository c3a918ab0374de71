//! Server and connection commands (`PING`, `HELLO`, `CLIENT`, `INFO`, `COMMAND`, `CONFIG`), which access no rows.

use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::commands::{COMMANDS, Command, Handler, wrong_arity};
use super::glob::Matcher;
use super::lua::Scripts;
use super::number::whole;
use super::reply::Replies;
use super::rows::{Done, Halt};
use super::strings::SYNTAX;

/// The Redis version reported to clients, which use it to decide which commands to send.
const VERSION: &str = "7.0.0";
const MAX_CLIENT_NAME_BYTES: usize = 256;

/// A connection's identity, as `CLIENT INFO` reports it.
#[derive(Debug, Clone)]
pub struct Client {
    /// The connection id.
    pub id: u64,
    /// The peer's IP address.
    pub address: IpAddr,
    /// The selected database: a number or a table name.
    pub database: String,
    name: String,
    pub details: ClientDetails,
}

/// What the gateway knows about a connection. It has nothing that changes with every command.
#[derive(Debug, Clone, Default)]
pub struct ClientDetails {
    pub port: u16,
    /// The broker's end of the socket.
    pub local: Option<SocketAddr>,
    pub connected_at: Option<Instant>,
    /// Empty before the login.
    pub principal: Arc<str>,
    /// The numbers of channels and of patterns.
    pub subscriptions: (usize, usize),
    pub is_3: bool,
    /// The node's list of clients does not have the current name yet.
    pub is_renamed: bool,
}

impl Client {
    /// Creates an unnamed client.
    pub fn new(id: u64, address: IpAddr, database: String) -> Self {
        Client {
            id,
            address,
            database,
            name: String::new(),
            details: ClientDetails::default(),
        }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.details.subscriptions != (0, 0)
    }

    /// The client's line in `CLIENT INFO` and `CLIENT LIST`.
    pub(crate) fn describe(&self, is_3: bool) -> String {
        let Client { id, name, details, .. } = self;
        let as_field = |text: &str| text.replace(|it: char| it.is_whitespace() || it.is_control(), "_");
        let user = match details.principal.trim_start_matches("User:") {
            "" | "ANONYMOUS" => "default",
            user => user,
        };
        let (channels, patterns) = details.subscriptions;
        format!(
            "id={id} addr={} laddr={} name={name} age={} flags={} db={} sub={channels} psub={patterns} resp={} user={}\n",
            SocketAddr::new(self.address, details.port),
            details.local.map(|it| it.to_string()).unwrap_or_default(),
            details.connected_at.map_or(0, |it| it.elapsed().as_secs()),
            if self.is_subscribed() { 'P' } else { 'N' },
            as_field(&self.database),
            if is_3 { 3 } else { 2 },
            as_field(user),
        )
    }

    pub(super) fn set_name(&mut self, name: &[u8]) -> Result<(), Halt> {
        if name.len() > MAX_CLIENT_NAME_BYTES {
            return Err("ERR Client names cannot exceed 256 bytes".into());
        }
        if !name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
            return Err("ERR Client names cannot contain spaces, newlines or special characters.".into());
        }
        self.name = String::from_utf8_lossy(name).into_owned();
        self.details.is_renamed = true;
        Ok(())
    }
}

/// The connection and server state that server commands can access.
pub struct ServerContext<'s> {
    /// The calling client.
    pub client: &'s mut Client,
    /// The number of open Redis connections.
    pub connections: usize,
    /// The server's uptime.
    pub runs_for: Duration,
    /// The script cache.
    pub scripts: &'s Scripts,
}

pub(super) fn ping(_: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    match args {
        [_] => out.simple("PONG"),
        [_, text] => out.bulk(text),
        _ => return Err(wrong_arity("ping")),
    }
    Ok(())
}

pub(super) fn echo(_: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    out.bulk(&args[1]);
    Ok(())
}

pub(super) fn time(_: &mut ServerContext<'_>, _: &[Bytes], out: &mut Replies) -> Done {
    reply_time(out);
    Ok(())
}

pub(super) fn reply_time(out: &mut Replies) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    out.array(2);
    out.bulk(now.as_secs().to_string().as_bytes());
    out.bulk(now.subsec_micros().to_string().as_bytes());
}

/// `AUTH` on a listener without authentication. On other listeners, the gateway handles the command.
pub(super) fn auth(_: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    match args {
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

/// `HELLO`: negotiates the RESP version and describes the server and the connection.
pub fn hello(context: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    let mut is_3 = out.is_3;
    if let Some(version) = args.get(1) {
        let version = whole(version).ok_or("ERR Protocol version is not an integer or out of range")?;
        is_3 = match version {
            2 => false,
            3 => true,
            _ => return Err("NOPROTO unsupported protocol version".into()),
        };
    }
    let mut options = args.get(2..).unwrap_or_default();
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
                return Err(format!("ERR Syntax error in HELLO option '{option}'").into());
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

/// Checks that a subcommand has exactly `count` arguments.
fn check_sub_arity(command: &str, args: &[Bytes], count: usize) -> Done {
    match args.len() == 2 + count {
        true => Ok(()),
        false => {
            let name = String::from_utf8_lossy(&args[1]).to_lowercase();
            Err(wrong_arity(&format!("{command}|{name}")))
        }
    }
}

pub(super) fn unknown_subcommand(command: &str, args: &[Bytes]) -> Halt {
    let name = String::from_utf8_lossy(&args[1][..args[1].len().min(128)]);
    format!("ERR unknown subcommand '{name}'. Try {command} HELP.").into()
}

/// The error for a subcommand that Redis has and Weir lacks.
fn unsupported_subcommand(command: &str, args: &[Bytes]) -> Halt {
    let name = String::from_utf8_lossy(&args[1]).to_uppercase();
    format!("ERR {command} {name} is not supported").into()
}

pub(super) fn client(context: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    let client = &mut *context.client;
    match args[1].to_ascii_uppercase().as_slice() {
        b"ID" => {
            check_sub_arity("client", args, 0)?;
            out.number(client.id as i64);
        }
        b"GETNAME" => {
            check_sub_arity("client", args, 0)?;
            out.bulk_or_null((!client.name.is_empty()).then_some(client.name.as_bytes()));
        }
        b"SETNAME" => {
            check_sub_arity("client", args, 1)?;
            client.set_name(&args[2])?;
            out.ok();
        }
        // `SETINFO`, `NO-EVICT` and `NO-TOUCH` are accepted and ignored.
        b"SETINFO" => {
            check_sub_arity("client", args, 2)?;
            out.ok();
        }
        b"NO-EVICT" | b"NO-TOUCH" => {
            check_sub_arity("client", args, 1)?;
            out.ok();
        }
        // The gateway serves `LIST` itself, with the other connections.
        b"INFO" | b"LIST" => out.verbatim(&client.describe(out.is_3)),
        b"CACHING" | b"GETREDIR" | b"HELP" | b"KILL" | b"PAUSE" | b"REPLY" | b"TRACKING" | b"TRACKINGINFO"
        | b"UNBLOCK" | b"UNPAUSE" => return Err(unsupported_subcommand("CLIENT", args)),
        _ => return Err(unknown_subcommand("CLIENT", args)),
    }
    Ok(())
}

/// The subcommands of `PUBSUB` that are not a [listing](crate::connections).
pub(super) fn pubsub(_: &mut ServerContext<'_>, args: &[Bytes], _: &mut Replies) -> Done {
    Err(match args[1].to_ascii_uppercase().as_slice() {
        b"HELP" | b"SHARDCHANNELS" | b"SHARDNUMSUB" => unsupported_subcommand("PUBSUB", args),
        _ => unknown_subcommand("PUBSUB", args),
    })
}

/// The settings that `CONFIG GET` reports. `appendonly` is on because every acknowledged write is on disk.
const SETTINGS: [(&str, &str); 6] = [
    ("appendonly", "yes"),
    ("databases", "2147483647"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("proto-max-bulk-len", "16777216"),
    ("save", ""),
];

pub(super) fn config(_: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    match args[1].to_ascii_uppercase().as_slice() {
        b"GET" if args.len() > 2 => {
            let patterns = Vec::from_iter(args[2..].iter().map(|pattern| pattern.to_ascii_lowercase()));
            let mut matcher = Matcher::default();
            let mut is_requested = |name: &str| patterns.iter().any(|it| matcher.matches(it, name.as_bytes()));
            let found: Vec<_> = SETTINGS.iter().filter(|(name, _)| is_requested(name)).collect();
            matcher.check()?;
            out.map(found.len());
            for (name, value) in found {
                out.bulk(name.as_bytes());
                out.bulk(value.as_bytes());
            }
            Ok(())
        }
        b"GET" => Err(wrong_arity("config|get")),
        b"SET" => Err("ERR CONFIG SET is not supported; use weir config set".into()),
        b"HELP" | b"RESETSTAT" | b"REWRITE" => Err(unsupported_subcommand("CONFIG", args)),
        _ => Err(unknown_subcommand("CONFIG", args)),
    }
}

pub(super) fn info(context: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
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
    let is_requested = |section: &str| {
        let matches = |arg: &Bytes| {
            let is = |name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
            is(section) || all.into_iter().any(is)
        };
        args.len() == 1 || args[1..].iter().any(matches)
    };
    let mut text = String::new();
    for (name, lines) in sections.iter().filter(|(name, _)| is_requested(name)) {
        let gap = if text.is_empty() { "" } else { "\r\n" };
        let _ = write!(text, "{gap}# {name}\r\n{lines}");
    }
    out.verbatim(&text);
    Ok(())
}

pub(super) fn command(_: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    let named = |name: &Bytes| Command::by_name(name);
    let subcommand = args.get(1).map_or(&b"INFO"[..], |name| name);
    match subcommand.to_ascii_uppercase().as_slice() {
        b"COUNT" => {
            check_sub_arity("command", args, 0)?;
            out.number(COMMANDS.len() as i64);
        }
        b"LIST" => {
            check_sub_arity("command", args, 0)?;
            out.set(COMMANDS.len());
            COMMANDS.iter().for_each(|command| out.bulk(command.name.as_bytes()));
        }
        b"INFO" if args.len() > 2 => {
            out.array(args.len() - 2);
            for name in &args[2..] {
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
            let requested: Vec<_> = match args.len() {
                2 => COMMANDS.iter().collect(),
                _ => args[2..].iter().filter_map(named).collect(),
            };
            out.map(requested.len());
            for command in requested {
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
        b"GETKEYS" if args.len() < 4 => return Err(wrong_arity("command|getkeys")),
        b"GETKEYS" => {
            let requested = named(&args[2]).ok_or("ERR Invalid command specified")?;
            Command::of(&args[2..]).map_err(|_| "ERR Invalid number of arguments specified for command")?;
            let keys: Vec<_> = requested.keys(&args[2..]).collect();
            if keys.is_empty() {
                return Err("ERR The command has no key arguments".into());
            }
            out.array(keys.len());
            keys.into_iter().for_each(|key| out.bulk(key));
        }
        b"GETKEYSANDFLAGS" | b"HELP" => return Err(unsupported_subcommand("COMMAND", args)),
        _ => return Err(unknown_subcommand("COMMAND", args)),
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
    // ACL categories, tips, key specifications and subcommands are all empty.
    out.set(0);
    (0..3).for_each(|_| out.array(0));
}
