//! `XINFO`: describes a stream, its groups or their consumers.

use bytes::Bytes;

use super::counters::Counters;
use super::groups::{Group, Groups};
use super::id::{self, Id};
use super::xgroup::no_group;
use super::{
    NO_SUCH_KEY, Subcommand, first_id, help, ids, last_existing_id, limit_ranks, reply_entries, reply_entry,
    subcommand_syntax_error,
};
use crate::collection::{Collection, Kind::Stream};
use crate::elements::{is_keyword, parse_int};
use crate::reply::Replies;
use crate::rows::{Done, Rows};

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    ("consumers", 4..5, "key group"),
    ("groups", 3..4, "key"),
    ("stream", 3..usize::MAX, "key [FULL [COUNT count]]"),
    ("help", 2..3, ""),
];

/// Entries of each list in `XINFO STREAM FULL` without `COUNT`.
const DEFAULT_COUNT: u64 = 10;

pub(crate) fn xinfo(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let [_, subcommand, key, options @ ..] = args else {
        return help("XINFO", SUBCOMMANDS, out);
    };
    let mut stream = Collection::open(rows, key, Stream)?;
    if !stream.exists() {
        return Err(NO_SUCH_KEY.into());
    }
    let (groups, counters) = (Groups::open(rows, &stream)?, Counters::read(rows, &stream)?);
    let limit = match options {
        [name] if is_keyword(subcommand, "consumers") => {
            let group = groups.get(rows, name)?.ok_or_else(|| no_group(key, name))?;
            return list_consumers(rows, &groups, &group, out);
        }
        [] if is_keyword(subcommand, "groups") => return list_groups(rows, &groups, &counters, out),
        [] => None,
        [full] if is_keyword(full, "full") => Some(DEFAULT_COUNT),
        [full, name, count] if is_keyword(full, "full") && is_keyword(name, "count") => Some(match parse_int(count)? {
            ..0 => DEFAULT_COUNT,
            0 => u64::MAX,
            count => count as u64,
        }),
        _ => return Err(subcommand_syntax_error("XINFO", args)),
    };
    out.map(if limit.is_some() { 9 } else { 10 });
    describe_stream(&counters, out);
    let all = groups.all(rows)?;
    let Some(limit) = limit else {
        int_field("groups", all.len() as i64, out);
        for (name, id) in [
            ("first-entry", first_id(rows, &stream)?),
            ("last-entry", last_existing_id(rows, &stream)?),
        ] {
            out.bulk(name.as_bytes());
            match id {
                Some(id) => reply_entry(rows, &mut stream, id, out)?,
                None => out.null(),
            }
        }
        return Ok(());
    };
    let begin = out.len();
    out.bulk(b"entries");
    let first = ids(rows, &stream, limit_ranks(0..stream.len(), limit))?;
    reply_entries(rows, &mut stream, &first, out)?;
    out.bulk(b"groups");
    out.array(all.len());
    for group in &all {
        describe_group(rows, &groups, group, (&counters, limit), out)?;
        out.check_length(begin)?;
    }
    Ok(())
}

fn describe_stream(counters: &Counters, out: &mut Replies) {
    int_field("length", counters.len, out);
    // Clients expect the radix tree fields. They are estimated from Redis' 100 entries per key.
    let keys = (counters.len + 99) / 100;
    int_field("radix-tree-keys", keys, out);
    int_field("radix-tree-nodes", keys + 1, out);
    id_field("last-generated-id", counters.last, out);
    id_field("max-deleted-entry-id", counters.max_deleted, out);
    int_field("entries-added", counters.added, out);
    id_field("recorded-first-entry-id", counters.first, out);
}

fn list_groups(rows: &mut dyn Rows, groups: &Groups, counters: &Counters, out: &mut Replies) -> Done {
    let all = groups.all(rows)?;
    out.array(all.len());
    for group in &all {
        start_named_map(6, &group.name, out);
        int_field("consumers", groups.consumers(rows, group)?.len() as i64, out);
        int_field("pending", groups.pending_count(rows, group, None)? as i64, out);
        progress_fields(group, counters, out);
    }
    Ok(())
}

fn list_consumers(rows: &mut dyn Rows, groups: &Groups, group: &Group, out: &mut Replies) -> Done {
    let consumers = groups.consumers(rows, group)?;
    out.array(consumers.len());
    for (name, seen_ms) in consumers {
        start_named_map(3, &name, out);
        int_field("pending", groups.pending_count(rows, group, Some(&name))? as i64, out);
        int_field("idle", rows.now_ms().saturating_sub(seen_ms).max(0), out);
    }
    Ok(())
}

fn describe_group(
    rows: &mut dyn Rows,
    groups: &Groups,
    group: &Group,
    (counters, limit): (&Counters, u64),
    out: &mut Replies,
) -> Done {
    let begin = out.len();
    let list_pending = |rows: &mut dyn Rows, consumer: Option<&[u8]>, out: &mut Replies| -> Done {
        let ranks = groups.pending_ranks(rows, group, consumer, (0, Id::MAX))?;
        int_field("pel-count", (ranks.end - ranks.start) as i64, out);
        let found = groups.pending_at(rows, group, limit_ranks(ranks, limit))?;
        out.bulk(b"pending");
        out.array(found.len());
        for pending in found {
            out.array(3 + usize::from(consumer.is_none()));
            id::reply(pending.id, out);
            if consumer.is_none() {
                out.bulk(&pending.consumer);
            }
            out.number(pending.delivered_ms);
            out.number(pending.deliveries);
        }
        out.check_length(begin)
    };
    start_named_map(7, &group.name, out);
    progress_fields(group, counters, out);
    list_pending(rows, None, out)?;
    let consumers = groups.consumers(rows, group)?;
    out.bulk(b"consumers");
    out.array(consumers.len());
    for (name, seen_ms) in consumers {
        start_named_map(4, &name, out);
        int_field("seen-time", seen_ms, out);
        list_pending(rows, Some(&name), out)?;
    }
    Ok(())
}

fn progress_fields(group: &Group, counters: &Counters, out: &mut Replies) {
    id_field("last-delivered-id", group.last_delivered, out);
    int_field("entries-read", group.entries_read, out);
    int_field("lag", counters.lag(group), out);
}

/// Starts a map whose first field is the name.
fn start_named_map(fields: usize, name: &[u8], out: &mut Replies) {
    out.map(fields);
    out.bulk(b"name");
    out.bulk(name);
}

fn int_field(field: &str, value: impl Into<Option<i64>>, out: &mut Replies) {
    out.bulk(field.as_bytes());
    match value.into() {
        Some(value) => out.number(value),
        None => out.null(),
    }
}

fn id_field(field: &str, value: Id, out: &mut Replies) {
    out.bulk(field.as_bytes());
    id::reply(value, out);
}
