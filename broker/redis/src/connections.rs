//! `CLIENT LIST` and `PUBSUB`, which report on the connections of all nodes. Each node lists its own items as an array of strings,
//! and the client's node merges the arrays.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::commands::{Command, Handler, wrong_arity};
use crate::elements::is_keyword;
use crate::glob::Matcher;
use crate::number::whole;
use crate::parse::reply::{parse_error, parse_strings};
use crate::reply::Replies;
use crate::rows::{Done, Halt};
use crate::server_commands::Client;
use crate::strings::SYNTAX;
use crate::subscriptions::{Source, Subscriptions};

/// The clients of one node, by id. An entry is a copy that its connection replaces after a change.
pub type Clients = Mutex<BTreeMap<u64, Client>>;

/// Whether a command is a [`Listing`]. The command's own handler serves its other subcommands.
#[inline]
pub fn is_listing(command: &Command, args: &[Bytes]) -> bool {
    let subcommands: &[&str] = match (command.does, command.name) {
        (Handler::Talk(_), "client") => &["list"],
        (Handler::Talk(_), "pubsub") => &["channels", "numsub", "numpat"],
        _ => return false,
    };
    subcommands.iter().any(|name| is_keyword(&args[1], name))
}

/// A parsed command.
pub enum Listing {
    /// `CLIENT LIST`. An item is a line.
    Clients(ClientFilter),
    /// `PUBSUB CHANNELS`, with its pattern. An item is a channel.
    Channels(Option<Bytes>),
    /// `PUBSUB NUMSUB`. The items are the subscriber counts of these channels.
    Subscribers(Vec<Bytes>),
    /// `PUBSUB NUMPAT`. An item is a pattern, because one that several nodes have counts once.
    Patterns,
}

/// The options of `CLIENT LIST`.
pub enum ClientFilter {
    All,
    Subscribed(bool),
    Ids(BTreeSet<i64>),
}

impl Listing {
    /// Parses the arguments that follow the command's name.
    pub fn parse(args: &[Bytes]) -> Result<Self, Halt> {
        let (subcommand, options) = args.split_first().ok_or(SYNTAX)?;
        Ok(match (&subcommand.to_ascii_lowercase()[..], options) {
            (b"list", _) => Listing::Clients(ClientFilter::parse(options)?),
            (b"channels", [] | [_]) => Listing::Channels(options.first().cloned()),
            (b"numsub", _) => Listing::Subscribers(options.to_vec()),
            (b"numpat", []) => Listing::Patterns,
            (b"numpat", _) => return Err(wrong_arity("pubsub|numpat")),
            _ => {
                let name = String::from_utf8_lossy(subcommand);
                return Err(format!(
                    "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
                )
                .into());
            }
        })
    }

    /// Encodes one node's items. Lists the clients of `principal`, or all if it is empty, and the subscriptions of `table`.
    pub fn list(
        &self,
        clients: &Clients,
        principal: &[u8],
        subscriptions: &Subscriptions,
        table: &str,
    ) -> Result<Replies, Halt> {
        let items: Vec<Bytes> = match self {
            Listing::Clients(filter) => {
                let is_visible = |it: &Client| principal.is_empty() || it.details.principal.as_bytes() == principal;
                let clients = clients.lock();
                let listed = clients.values().filter(|it| is_visible(it) && filter.matches(it));
                listed.map(|it| it.describe(it.details.is_3).into()).collect()
            }
            Listing::Channels(pattern) => {
                let (mut channels, mut matcher) = (subscriptions.names(table, Source::Channel), Matcher::default());
                channels.retain(|channel| pattern.as_ref().is_none_or(|it| matcher.matches(it, channel)));
                matcher.check()?;
                channels
            }
            Listing::Subscribers(channels) => {
                let counts = channels.iter().map(|it| subscriptions.count_by_name(table, it));
                counts.map(|count| count.to_string().into()).collect()
            }
            Listing::Patterns => subscriptions.names(table, Source::Pattern),
        };
        let mut out = Replies::default();
        reply_strings(items.iter(), &mut out)?;
        Ok(out)
    }

    /// Appends the client's reply, given each node's encoded items.
    pub fn merge<'r>(&self, replies: impl Iterator<Item = &'r [u8]>, out: &mut Replies) -> Done {
        let parse = |reply| {
            parse_strings(reply)
                .ok_or_else(|| parse_error(reply).unwrap_or("ERR unexpected reply from another node".into()))
        };
        let nodes = replies.map(parse).collect::<Result<Vec<_>, _>>()?;
        let (items, begin) = (nodes.iter().flatten(), out.len());
        match self {
            Listing::Clients(_) => out.verbatim(&items.map(|line| String::from_utf8_lossy(line)).collect::<String>()),
            Listing::Channels(_) => reply_strings(BTreeSet::from_iter(items).into_iter(), out)?,
            Listing::Subscribers(channels) => {
                out.array(2 * channels.len());
                for (index, channel) in channels.iter().enumerate() {
                    out.bulk(channel);
                    out.number(nodes.iter().filter_map(|counts| whole(counts.get(index)?)).sum());
                }
            }
            Listing::Patterns => out.number(BTreeSet::from_iter(items).len() as i64),
        }
        out.check_length(begin)
    }
}

impl ClientFilter {
    fn parse(options: &[Bytes]) -> Result<Self, Halt> {
        Ok(match options {
            [] => ClientFilter::All,
            [option, kind] if is_keyword(option, "type") => match &kind.to_ascii_lowercase()[..] {
                b"normal" => ClientFilter::Subscribed(false),
                b"pubsub" => ClientFilter::Subscribed(true),
                b"master" | b"replica" | b"slave" => ClientFilter::Ids(BTreeSet::new()),
                _ => return Err(format!("ERR Unknown client type '{}'", String::from_utf8_lossy(kind)).into()),
            },
            [option, ids @ ..] if is_keyword(option, "id") && !ids.is_empty() => {
                let ids: Option<_> = ids.iter().map(|id| whole(id)).collect();
                ClientFilter::Ids(ids.ok_or("ERR Invalid client ID")?)
            }
            _ => return Err(SYNTAX.into()),
        })
    }

    fn matches(&self, client: &Client) -> bool {
        match self {
            ClientFilter::All => true,
            ClientFilter::Subscribed(wanted) => client.is_subscribed() == *wanted,
            ClientFilter::Ids(ids) => ids.contains(&(client.id as i64)),
        }
    }
}

fn reply_strings<'s>(mut strings: impl ExactSizeIterator<Item = &'s Bytes>, out: &mut Replies) -> Done {
    let begin = out.len();
    out.array(strings.len());
    strings.try_for_each(|string| {
        out.bulk(string);
        out.check_length(begin)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_skips_old_nodes_but_reports_other_errors() {
        let merge = |third: &str| {
            let (replies, mut out) = (
                ["*1\r\n$1\r\na\r\n", "*2\r\n$1\r\na\r\n$1\r\nb\r\n", third],
                Replies::default(),
            );
            let merged = Listing::Patterns.merge(replies.into_iter().map(str::as_bytes), &mut out);
            merged.map(|()| out.bytes().to_vec())
        };
        assert_eq!(merge("*0\r\n"), Ok(b":2\r\n".to_vec()));
        assert_eq!(merge("-OOM full\r\n"), Err("OOM full".into()));
    }
}
