//! One non-blocking attempt of `XREAD` or `XREADGROUP`. [`blocking`](crate::blocking) decides whether the client waits
//! after an empty result.

use std::ops::Range;

use bytes::Bytes;

use super::counters::Counters;
use super::groups::{Group, Groups, PendingEntry};
use super::id::{self, Id};
use super::{display_arg, has_entry, ids, limit_ranks, reply_entries, reply_entry};
use crate::collection::{CORRUPT, Collection, Kind::Stream};
use crate::elements::{is_keyword, parse_int};
use crate::number::whole;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

const UNBALANCED: &str = "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
const LAST_ID_WITH_GROUP_ERROR: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this \
                               consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just \
                               return an empty result set.";
const NEW_ID_WITHOUT_GROUP_ERROR: &str =
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";

pub(crate) struct ReadArgs<'w> {
    pub(crate) count: Option<u64>,
    pub(crate) block_ms: Option<u64>,
    /// The names of the group and the consumer.
    member: Option<(&'w Bytes, &'w Bytes)>,
    no_ack: bool,
    /// The argument indexes of the keys. One id per key follows them.
    pub(crate) keys: Range<usize>,
}

impl<'w> ReadArgs<'w> {
    pub(crate) fn parse(args: &'w [Bytes]) -> Result<Self, Halt> {
        let has_group = is_keyword(&args[0], "xreadgroup");
        let group_only = |option: &str| match has_group {
            true => Ok(()),
            false => Err(Halt::Error(
                format!("ERR The {option} option is only supported by XREADGROUP. You called XREAD instead.").into(),
            )),
        };
        let (mut count, mut block_ms, mut member, mut no_ack, mut rest) = (None, None, None, false, &args[1..]);
        let streams = loop {
            rest = match rest {
                [name, limit, rest @ ..] if is_keyword(name, "count") => {
                    count = u64::try_from(parse_int(limit)?).ok().filter(|count| *count > 0);
                    rest
                }
                [name, ms, rest @ ..] if is_keyword(name, "block") => {
                    let ms = whole(ms).ok_or("ERR timeout is not an integer or out of range")?;
                    block_ms = Some(u64::try_from(ms).map_err(|_| "ERR timeout is negative")?);
                    rest
                }
                [name, group, consumer, rest @ ..] if is_keyword(name, "group") => {
                    group_only("GROUP")?;
                    member = Some((group, consumer));
                    rest
                }
                [name, rest @ ..] if is_keyword(name, "noack") => {
                    group_only("NOACK")?;
                    no_ack = true;
                    rest
                }
                [name, rest @ ..] if is_keyword(name, "streams") && !rest.is_empty() => break rest.len(),
                _ => return Err(SYNTAX.into()),
            };
        };
        if !streams.is_multiple_of(2) {
            return Err(UNBALANCED.into());
        }
        if has_group && member.is_none() {
            return Err("ERR Missing GROUP option for XREADGROUP".into());
        }
        Ok(ReadArgs {
            count,
            block_ms,
            member,
            no_ack,
            keys: args.len() - streams..args.len() - streams / 2,
        })
    }

    /// Checks one stream's arguments. Returns the id after which to read, or `None` for the group's new entries.
    fn start_id(&self, rows: &mut dyn Rows, key: &Bytes, arg: &[u8]) -> Result<Option<Id>, Halt> {
        let stream = Collection::open(rows, key, Stream)?;
        if let Some((group, _)) = self.member
            && Groups::open(rows, &stream)?.get(rows, group)?.is_none()
        {
            let (key, group) = (display_arg(key), display_arg(group));
            let error =
                format!("NOGROUP No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option");
            return Err(Halt::Error(error.into()));
        }
        match (arg, self.member) {
            (b"$", None) => Ok(Some(stream.last_id)),
            (b"$", Some(_)) => Err(LAST_ID_WITH_GROUP_ERROR.into()),
            (b">", None) => Err(NEW_ID_WITHOUT_GROUP_ERROR.into()),
            (b">", Some(_)) => Ok(None),
            _ => id::parse(arg, 0).map(Some),
        }
    }

    /// Appends one stream's entries, unless there is nothing to report.
    fn read(&self, rows: &mut dyn Rows, key: &Bytes, after: Option<Id>, out: &mut Replies) -> Done {
        let mut stream = Collection::open(rows, key, Stream)?;
        let Some((name, consumer)) = self.member else {
            return self.read_after(rows, &mut stream, after.unwrap_or(0), out).map(drop);
        };
        let mut groups = Groups::open(rows, &stream)?;
        let mut group = groups.get(rows, name)?.ok_or(CORRUPT)?;
        match after {
            Some(after) => self.redeliver(rows, &mut stream, (&mut groups, &group, consumer), after, out)?,
            None => {
                let found = self.read_after(rows, &mut stream, group.last_delivered, out)?;
                if !found.is_empty() {
                    self.record_delivery(rows, &stream, (&mut groups, &mut group, consumer), found)?;
                }
            }
        }
        groups.save(rows)
    }

    fn read_after(
        &self,
        rows: &mut dyn Rows,
        stream: &mut Collection,
        after: Id,
        out: &mut Replies,
    ) -> Result<Vec<Id>, Halt> {
        let start = stream.rank(rows, |entry| id::decode(entry) <= after)?;
        let found = ids(
            rows,
            stream,
            limit_ranks(start..stream.len(), self.count.unwrap_or(u64::MAX)),
        )?;
        if !found.is_empty() {
            reply_entries(rows, stream, &found, out)?;
        }
        Ok(found)
    }

    /// Records the delivery of new entries to a consumer.
    fn record_delivery(
        &self,
        rows: &mut dyn Rows,
        stream: &Collection,
        (groups, group, consumer): (&mut Groups, &mut Group, &Bytes),
        found: Vec<Id>,
    ) -> Done {
        groups.touch_consumer(rows, group, consumer)?;
        let counters = Counters::read(rows, stream)?;
        for id in found {
            counters.advance_group(group, id);
            if !self.no_ack {
                let pending = PendingEntry {
                    id,
                    consumer: consumer.clone(),
                    delivered_ms: rows.now_ms(),
                    deliveries: 1,
                };
                groups.set_pending(rows, group, &pending)?;
            }
        }
        groups.update(rows, group)
    }

    /// Appends a consumer's pending entries. Those that were deleted from the stream have no fields.
    fn redeliver(
        &self,
        rows: &mut dyn Rows,
        stream: &mut Collection,
        (groups, group, consumer): (&mut Groups, &Group, &Bytes),
        after: Id,
        out: &mut Replies,
    ) -> Done {
        groups.touch_consumer(rows, group, consumer)?;
        let ranks = match after.checked_add(1) {
            Some(lowest) => groups.pending_ranks(rows, group, Some(consumer), (lowest, Id::MAX))?,
            None => 0..0,
        };
        let found = groups.pending_at(rows, group, limit_ranks(ranks, self.count.unwrap_or(u64::MAX)))?;
        out.array(found.len());
        for mut pending in found {
            if has_entry(rows, stream, pending.id)? {
                reply_entry(rows, stream, pending.id, out)?;
                (pending.delivered_ms, pending.deliveries) = (rows.now_ms(), pending.deliveries.saturating_add(1));
                groups.set_pending(rows, group, &pending)?;
            } else {
                out.array(2);
                id::reply(pending.id, out);
                out.null_array();
            }
        }
        Ok(())
    }
}

pub(crate) fn xread(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let args = ReadArgs::parse(words)?;
    let mut starts = Vec::new();
    for (key, word) in words[args.keys.clone()].iter().zip(&words[args.keys.end..]) {
        starts.push((key, args.start_id(rows, key, word)?));
    }
    let (mut found, mut count) = (Replies::default(), 0);
    found.is_3 = out.is_3;
    for (key, after) in starts {
        let begin = found.len();
        if !found.is_3 {
            found.array(2);
        }
        found.bulk(key);
        let entries = found.len();
        args.read(rows, key, after, &mut found)?;
        match found.len() > entries {
            true => count += 1,
            false => found.truncate(begin),
        }
        found.check_length(0)?;
    }
    match count {
        0 => out.null_array(),
        _ if out.is_3 => out.map(count),
        _ => out.array(count),
    }
    out.append(found.bytes());
    Ok(())
}
