//! Streams, with the replies of Redis 7.0. A tree entry is a stream id. Its record holds the fields and values, each
//! prefixed with a 4-byte length.
//!
//! [`entries`] adds, trims and reads entries, and [`read`] has `XREAD` and `XREADGROUP`. [`groups`] stores consumer groups, on which
//! [`xgroup`], [`pending`] and [`xinfo`] work.

mod counters;
pub(crate) mod entries;
mod groups;
mod id;
pub(crate) mod pending;
pub(crate) mod read;
#[cfg(test)]
mod tests;
pub(crate) mod xgroup;
pub(crate) mod xinfo;

use std::borrow::Cow;
use std::ops::Range;

use bytes::{Buf, Bytes};

use crate::collection::{CORRUPT, Collection};
use crate::commands::wrong_arity;
use crate::elements::is_keyword;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::server_commands::unknown_subcommand;
use id::Id;

const NO_SUCH_KEY: &str = "ERR no such key";

/// Checks the name and the number of arguments of a subcommand, which Redis does before it queues one in a transaction.
pub(crate) fn check_subcommand(command: &str, args: &[Bytes]) -> Done {
    let subcommands = match command {
        "xgroup" => xgroup::SUBCOMMANDS,
        "xinfo" => xinfo::SUBCOMMANDS,
        _ => return Ok(()),
    };
    match subcommands.iter().find(|(name, ..)| is_keyword(&args[1], name)) {
        Some((_, arity, _)) if arity.contains(&args.len()) => Ok(()),
        Some((name, ..)) => Err(wrong_arity(&format!("{command}|{name}"))),
        None => Err(unknown_subcommand(&command.to_uppercase(), args)),
    }
}

/// A subcommand's name, its allowed argument counts, and its syntax for `HELP`.
type Subcommand = (&'static str, Range<usize>, &'static str);

fn help(command: &str, subcommands: &[Subcommand], out: &mut Replies) -> Done {
    out.array(subcommands.len());
    for (name, _, arguments) in subcommands {
        out.simple(format!("{command} {} {arguments}", name.to_uppercase()).trim_end());
    }
    Ok(())
}

fn subcommand_syntax_error(command: &str, args: &[Bytes]) -> Halt {
    let name = display_arg(&args[1]);
    format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP.").into()
}

/// Formats a client's argument for an error message.
fn display_arg(word: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(word.split(|byte| *byte == 0).next().unwrap_or_default())
}

/// The ranks of the entries from `lowest` to `highest`.
fn ranks_between(rows: &mut dyn Rows, stream: &Collection, lowest: Id, highest: Id) -> Result<Range<u64>, Halt> {
    let start = stream.rank(rows, |entry| id::decode(entry) < lowest)?;
    Ok(start..stream.rank(rows, |entry| id::decode(entry) <= highest)?.max(start))
}

fn has_entry(rows: &mut dyn Rows, stream: &Collection, id: Id) -> Result<bool, Halt> {
    Ok(!ranks_between(rows, stream, id, id)?.is_empty())
}

fn ids(rows: &mut dyn Rows, stream: &Collection, ranks: Range<u64>) -> Result<Vec<Id>, Halt> {
    Ok(stream
        .entries(rows, ranks)?
        .iter()
        .map(|entry| id::decode(entry))
        .collect())
}

fn first_id(rows: &mut dyn Rows, stream: &Collection) -> Result<Option<Id>, Halt> {
    Ok(ids(rows, stream, 0..1)?.pop())
}

/// The id of the last existing entry. After a deletion it can be lower than `stream.last_id`.
fn last_existing_id(rows: &mut dyn Rows, stream: &Collection) -> Result<Option<Id>, Halt> {
    Ok(ids(rows, stream, stream.len().saturating_sub(1)..stream.len())?.pop())
}

/// Truncates `ranks` to at most `limit` ranks.
fn limit_ranks(ranks: Range<u64>, limit: u64) -> Range<u64> {
    ranks.start..ranks.end.min(ranks.start.saturating_add(limit))
}

fn reply_entries(rows: &mut dyn Rows, stream: &mut Collection, ids: &[Id], out: &mut Replies) -> Done {
    out.array(ids.len());
    ids.iter().try_for_each(|id| reply_entry(rows, stream, *id, out))
}

fn reply_entry(rows: &mut dyn Rows, stream: &mut Collection, id: Id, out: &mut Replies) -> Done {
    let (mut value, mut fields) = (stream.value(rows, &id.to_be_bytes())?, Vec::new());
    while let Ok(len) = value.try_get_u32() {
        let fits = len as usize <= value.len();
        fields.push(fits.then(|| value.split_to(len as usize)).ok_or(CORRUPT)?);
    }
    out.array(2);
    id::reply(id, out);
    out.array(fields.len());
    fields.iter().for_each(|field| out.bulk(field));
    Ok(())
}
