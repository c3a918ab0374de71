//! `XINFO`: describes a stream, its groups or their consumers.

use bytes::Bytes;

use super::counters::Counters;
use super::groups::{Group, Groups};
use super::id::{self, Id};
use super::xgroup::no_group;
use super::{NO_KEY, Subcommand, at_most, first_id, help, ids, reply_entries, reply_entry, subcommand_syntax, top_id};
use crate::collection::{Collection, Kind::Stream};
use crate::elements::{integer, is};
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

pub(crate) fn xinfo(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let [_, subcommand, key, options @ ..] = words else {
        return help("XINFO", SUBCOMMANDS, out);
    };
    let mut stream = Collection::open(rows, key, Stream)?;
    if !stream.exists() {
        return Err(NO_KEY.into());
    }
    let (groups, counters) = (Groups::open(rows, &stream)?, Counters::read(rows, &stream)?);
    let limit = match options {
        [name] if is(subcommand, "consumers") => {
            let group = groups.get(rows, name)?.ok_or_else(|| no_group(key, name))?;
            return list_consumers(rows, &groups, &group, out);
        }
        [] if is(subcommand, "groups") => return list_groups(rows, &groups, &counters, out),
        [] => None,
        [full] if is(full, "full") => Some(DEFAULT_COUNT),
        [full, name, count] if is(full, "full") && is(name, "count") => Some(match integer(count)? {
            ..0 => DEFAULT_COUNT,
            0 => u64::MAX,
            count => count as u64,
        }),
        _ => return Err(subcommand_syntax("XINFO", words)),
    };
    out.map(if limit.is_some() { 9 } else { 10 });
    describe_stream(&counters, out);
    let all = groups.all(rows)?;
    let Some(limit) = limit else {
        number("groups", Some(all.len() as i64), out);
        for (name, id) in [
            ("first-entry", first_id(rows, &stream)?),
            ("last-entry", top_id(rows, &stream)?),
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
    let first = ids(rows, &stream, at_most(0..stream.len(), limit))?;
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
    number("length", Some(counters.len), out);
    // Clients expect these two. They are estimated from Redis' 100 entries per key.
    let keys = (counters.len + 99) / 100;
    number("radix-tree-keys", Some(keys), out);
    number("radix-tree-nodes", Some(keys + 1), out);
    named_id("last-generated-id", counters.last, out);
    named_id("max-deleted-entry-id", counters.max_deleted, out);
    number("entries-added", Some(counters.added), out);
    named_id("recorded-first-entry-id", counters.first, out);
}

fn list_groups(rows: &mut dyn Rows, groups: &Groups, counters: &Counters, out: &mut Replies) -> Done {
    let all = groups.all(rows)?;
    out.array(all.len());
    for group in &all {
        named(6, &group.name, out);
        number("consumers", Some(groups.consumers(rows, group)?.len() as i64), out);
        number("pending", Some(groups.pending_count(rows, group, None)? as i64), out);
        progress(group, counters, out);
    }
    Ok(())
}

fn list_consumers(rows: &mut dyn Rows, groups: &Groups, group: &Group, out: &mut Replies) -> Done {
    let consumers = groups.consumers(rows, group)?;
    out.array(consumers.len());
    for (name, seen_ms) in consumers {
        named(3, &name, out);
        number(
            "pending",
            Some(groups.pending_count(rows, group, Some(&name))? as i64),
            out,
        );
        number("idle", Some(rows.now_ms().saturating_sub(seen_ms).max(0)), out);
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
        number("pel-count", Some((ranks.end - ranks.start) as i64), out);
        let found = groups.pending_at(rows, group, at_most(ranks, limit))?;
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
    named(7, &group.name, out);
    progress(group, counters, out);
    list_pending(rows, None, out)?;
    let consumers = groups.consumers(rows, group)?;
    out.bulk(b"consumers");
    out.array(consumers.len());
    for (name, seen_ms) in consumers {
        named(4, &name, out);
        number("seen-time", Some(seen_ms), out);
        list_pending(rows, Some(&name), out)?;
    }
    Ok(())
}

fn progress(group: &Group, counters: &Counters, out: &mut Replies) {
    named_id("last-delivered-id", group.last_delivered, out);
    number("entries-read", group.entries_read, out);
    number("lag", counters.lag(group), out);
}

/// Starts a map whose first field is the name.
fn named(fields: usize, name: &[u8], out: &mut Replies) {
    out.map(fields);
    out.bulk(b"name");
    out.bulk(name);
}

fn number(field: &str, value: Option<i64>, out: &mut Replies) {
    out.bulk(field.as_bytes());
    match value {
        Some(value) => out.number(value),
        None => out.null(),
    }
}

fn named_id(field: &str, value: Id, out: &mut Replies) {
    out.bulk(field.as_bytes());
    id::reply(value, out);
}
