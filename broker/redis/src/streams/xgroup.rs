//! `XGROUP`: creates and deletes consumer groups and consumers.

use bytes::Bytes;

use super::groups::{Group, Groups};
use super::{Subcommand, help, id, shown, subcommand_syntax};
use crate::collection::{Collection, Kind::Stream};
use crate::elements::{integer, is};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    ("create", 5..usize::MAX, "key group id|$ [MKSTREAM] [ENTRIESREAD count]"),
    ("createconsumer", 5..6, "key group consumer"),
    ("delconsumer", 5..6, "key group consumer"),
    ("destroy", 4..5, "key group"),
    ("setid", 5..usize::MAX, "key group id|$ [ENTRIESREAD count]"),
    ("help", 2..3, ""),
];

const NO_STREAM: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the \
                         MKSTREAM option to create an empty stream automatically.";

pub(crate) fn xgroup(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let [_, subcommand, key, name, ..] = words else {
        return help("XGROUP", SUBCOMMANDS, out);
    };
    let (makes_stream, entries_read) = options(words)?;
    let mut stream = Collection::open(rows, key, Stream)?;
    if !stream.exists() && !makes_stream {
        return Err(NO_STREAM.into());
    }
    let mut groups = Groups::open(rows, &stream)?;
    let group = groups.get(rows, name)?;
    let existing = |group: Option<Group>| group.ok_or_else(|| no_group(key, name));
    match subcommand.to_ascii_lowercase().as_slice() {
        b"create" if words.len() <= 8 => {
            let last = if words[4] == "$" {
                stream.last
            } else {
                id::parse(&words[4], 0)?
            };
            if group.is_some() {
                return Err("BUSYGROUP Consumer Group name already exists".into());
            }
            let mut group = groups.new_group(name)?;
            (group.last_delivered, group.entries_read) = (last, entries_read);
            groups.update(rows, &group)?;
            if !stream.exists() {
                stream.touch();
            }
            out.ok();
        }
        b"setid" if words.len() <= 7 => {
            let mut group = existing(group)?;
            let last = if words[4] == "$" {
                stream.last
            } else {
                id::parse_bound(&words[4], 0)?
            };
            (group.last_delivered, group.entries_read) = (last, entries_read);
            groups.update(rows, &group)?;
            out.ok();
        }
        b"destroy" => {
            out.number(i64::from(group.is_some()));
            if let Some(group) = group {
                groups.destroy(rows, &group)?;
                // A write of the head reaches the clients that are blocked in the group.
                stream.touch();
            }
        }
        b"createconsumer" => {
            let group = existing(group)?;
            let is_new = !groups.has_consumer(rows, &group, &words[4])?;
            if is_new {
                groups.see_consumer(rows, &group, &words[4])?;
            }
            out.number(i64::from(is_new));
        }
        b"delconsumer" => out.number(groups.delete_consumer(rows, &existing(group)?, &words[4])? as i64),
        _ => return Err(subcommand_syntax("XGROUP", words)),
    }
    groups.save(rows)?;
    stream.save(rows)
}

/// `MKSTREAM` and `ENTRIESREAD`.
fn options(words: &[Bytes]) -> Result<(bool, Option<i64>), Halt> {
    let (mut makes_stream, mut entries_read, mut rest) = (false, None, words.get(5..).unwrap_or_default());
    loop {
        rest = match rest {
            [] => return Ok((makes_stream, entries_read)),
            [name, rest @ ..] if is(name, "mkstream") && is(&words[1], "create") => {
                makes_stream = true;
                rest
            }
            [name, count, rest @ ..] if is(name, "entriesread") => {
                entries_read = match integer(count)? {
                    ..-1 => return Err("ERR value for ENTRIESREAD must be positive or -1".into()),
                    -1 => None,
                    count => Some(count),
                };
                rest
            }
            _ => return Err(subcommand_syntax("XGROUP", words)),
        };
    }
}

pub(super) fn no_group(key: &[u8], name: &[u8]) -> Halt {
    Halt::Error(
        format!(
            "NOGROUP No such consumer group '{}' for key name '{}'",
            shown(name),
            shown(key)
        )
        .into(),
    )
}
