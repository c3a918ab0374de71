//! `XGROUP`: creates and deletes consumer groups and consumers.

use bytes::Bytes;

use super::groups::{Group, Groups};
use super::{Subcommand, display_arg, help, id, subcommand_syntax_error};
use crate::collection::{Collection, Kind::Stream};
use crate::elements::{is_keyword, parse_int};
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

pub(crate) fn xgroup(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let [_, subcommand, key, name, ..] = args else {
        return help("XGROUP", SUBCOMMANDS, out);
    };
    let (creates_stream, entries_read) = parse_options(args)?;
    let mut stream = Collection::open(rows, key, Stream)?;
    if !stream.exists() && !creates_stream {
        return Err(NO_STREAM.into());
    }
    let mut groups = Groups::open(rows, &stream)?;
    let group = groups.get(rows, name)?;
    let existing = |group: Option<Group>| group.ok_or_else(|| no_group(key, name));
    match subcommand.to_ascii_lowercase().as_slice() {
        b"create" if args.len() <= 8 => {
            let last = if args[4] == "$" {
                stream.last_id
            } else {
                id::parse(&args[4], 0)?
            };
            if group.is_some() {
                return Err("BUSYGROUP Consumer Group name already exists".into());
            }
            let mut group = groups.new_group(name)?;
            (group.last_delivered, group.entries_read) = (last, entries_read);
            groups.update(rows, &group)?;
            if !stream.exists() {
                stream.mark_changed();
            }
            out.ok();
        }
        b"setid" if args.len() <= 7 => {
            let mut group = existing(group)?;
            let last = if args[4] == "$" {
                stream.last_id
            } else {
                id::parse_bound(&args[4], 0)?
            };
            (group.last_delivered, group.entries_read) = (last, entries_read);
            groups.update(rows, &group)?;
            out.ok();
        }
        b"destroy" => {
            out.number(i64::from(group.is_some()));
            if let Some(group) = group {
                groups.destroy(rows, &group)?;
                // Writing the head wakes the clients that are blocked on this group.
                stream.mark_changed();
            }
        }
        b"createconsumer" => {
            let group = existing(group)?;
            let is_new = !groups.has_consumer(rows, &group, &args[4])?;
            if is_new {
                groups.touch_consumer(rows, &group, &args[4])?;
            }
            out.number(i64::from(is_new));
        }
        b"delconsumer" => out.number(groups.delete_consumer(rows, &existing(group)?, &args[4])? as i64),
        _ => return Err(subcommand_syntax_error("XGROUP", args)),
    }
    groups.save(rows)?;
    stream.save(rows)
}

/// Parses `MKSTREAM` and `ENTRIESREAD`.
fn parse_options(args: &[Bytes]) -> Result<(bool, Option<i64>), Halt> {
    let (mut creates_stream, mut entries_read, mut rest) = (false, None, args.get(5..).unwrap_or_default());
    loop {
        rest = match rest {
            [] => return Ok((creates_stream, entries_read)),
            [name, rest @ ..] if is_keyword(name, "mkstream") && is_keyword(&args[1], "create") => {
                creates_stream = true;
                rest
            }
            [name, count, rest @ ..] if is_keyword(name, "entriesread") => {
                entries_read = match parse_int(count)? {
                    ..-1 => return Err("ERR value for ENTRIESREAD must be positive or -1".into()),
                    -1 => None,
                    count => Some(count),
                };
                rest
            }
            _ => return Err(subcommand_syntax_error("XGROUP", args)),
        };
    }
}

pub(super) fn no_group(key: &[u8], name: &[u8]) -> Halt {
    let (key, name) = (display_arg(key), display_arg(name));
    format!("NOGROUP No such consumer group '{name}' for key name '{key}'").into()
}
