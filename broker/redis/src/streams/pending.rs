//! Commands on a group's pending entries: `XACK`, `XPENDING`, `XCLAIM` and `XAUTOCLAIM`.

use bytes::Bytes;

use super::groups::{Group, Groups, PENDING_READ_CHUNK, PendingEntry};
use super::id::{self, Id};
use super::{display_arg, has_entry, limit_ranks, reply_entries};
use crate::collection::{CORRUPT, Collection, Kind::Stream};
use crate::elements::{is_keyword, parse_int};
use crate::number::whole;
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// `XAUTOCLAIM` examines at most `COUNT` times this many entries.
const ATTEMPTS_PER_CLAIM: u64 = 10;

/// Opens the stream `args[1]` and its group `args[2]`.
fn open_stream_and_group(rows: &mut dyn Rows, args: &[Bytes]) -> Result<(Collection, Groups, Group), Halt> {
    let stream = Collection::open(rows, &args[1], Stream)?;
    let groups = Groups::open(rows, &stream)?;
    let Some(group) = groups.get(rows, &args[2])? else {
        let (key, group) = (display_arg(&args[1]), display_arg(&args[2]));
        return Err(format!("NOGROUP No such key '{key}' or consumer group '{group}'").into());
    };
    Ok((stream, groups, group))
}

pub(crate) fn xack(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let stream = Collection::open(rows, &args[1], Stream)?;
    let (mut groups, mut count) = (Groups::open(rows, &stream)?, 0);
    if let Some(group) = groups.get(rows, &args[2])? {
        for arg in &args[3..] {
            count += i64::from(groups.acknowledge(rows, &group, id::parse(arg, 0)?)?);
        }
    }
    out.number(count);
    groups.save(rows)
}

pub(crate) fn xpending(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (min_idle, rest) = match &args[3..] {
        [] => return xpending_summary(rows, args, out),
        rest if !(3..=6).contains(&rest.len()) => return Err(SYNTAX.into()),
        [name, idle, rest @ ..] if is_keyword(name, "idle") => (parse_int(idle)?, rest),
        rest => (0, rest),
    };
    let [start, end, count, rest @ ..] = rest else {
        return Err(SYNTAX.into());
    };
    let count = parse_int(count)?.max(0) as usize;
    let interval = (id::parse_start(start)?, id::parse_end(end)?);
    let (_, groups, group) = open_stream_and_group(rows, args)?;
    let mut ranks = groups.pending_ranks(rows, &group, rest.first().map(|name| &name[..]), interval)?;
    let (now, mut found, mut listed) = (rows.now_ms(), 0, Replies::default());
    while !ranks.is_empty() && found < count {
        let chunk = limit_ranks(
            ranks.clone(),
            if min_idle > 0 {
                PENDING_READ_CHUNK
            } else {
                PENDING_READ_CHUNK.min((count - found) as u64)
            },
        );
        ranks.start = chunk.end;
        let examined = groups.pending_at(rows, &group, chunk)?.into_iter();
        for pending in examined.filter(|it| it.idle_ms(now) >= min_idle).take(count - found) {
            listed.array(4);
            id::reply(pending.id, &mut listed);
            listed.bulk(&pending.consumer);
            listed.number(pending.idle_ms(now));
            listed.number(pending.deliveries);
            found += 1;
        }
        listed.check_length(0)?;
    }
    out.array(found);
    out.append(listed.bytes());
    Ok(())
}

fn xpending_summary(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (_, groups, group) = open_stream_and_group(rows, args)?;
    let ranks = groups.pending_ranks(rows, &group, None, (0, Id::MAX))?;
    out.array(4);
    out.number((ranks.end - ranks.start) as i64);
    if ranks.is_empty() {
        out.null();
        out.null();
        out.null_array();
        return Ok(());
    }
    for rank in [ranks.start, ranks.end - 1] {
        id::reply(
            groups
                .pending_at(rows, &group, rank..rank + 1)?
                .pop()
                .ok_or(CORRUPT)?
                .id,
            out,
        );
    }
    let mut counts = Vec::new();
    for (name, _) in groups.consumers(rows, &group)? {
        let count = groups.pending_count(rows, &group, Some(&name))?;
        counts.extend((count > 0).then_some((name, count)));
    }
    out.array(counts.len());
    for (name, count) in counts {
        out.array(2);
        out.bulk(&name);
        out.bulk(count.to_string().as_bytes());
    }
    Ok(())
}

/// The options and results of `XCLAIM` or `XAUTOCLAIM`.
struct Claim {
    consumer: Bytes,
    min_idle_ms: i64,
    delivered_ms: i64,
    deliveries: Option<i64>,
    only_ids: bool,
    claimed: Vec<Id>,
}

impl Claim {
    fn new(rows: &dyn Rows, args: &[Bytes], invalid: &'static str) -> Result<Self, Halt> {
        Ok(Claim {
            consumer: args[3].clone(),
            min_idle_ms: whole(&args[4]).ok_or(invalid)?,
            delivered_ms: rows.now_ms(),
            deliveries: None,
            only_ids: false,
            claimed: Vec::new(),
        })
    }

    fn claim_entry(
        &mut self,
        rows: &mut dyn Rows,
        groups: &mut Groups,
        group: &Group,
        id: Id,
        deliveries: i64,
    ) -> Done {
        if self.claimed.is_empty() {
            groups.touch_consumer(rows, group, &self.consumer)?;
        }
        self.claimed.push(id);
        let pending = PendingEntry {
            id,
            consumer: self.consumer.clone(),
            delivered_ms: self.delivered_ms,
            deliveries: (self.deliveries).unwrap_or(deliveries.saturating_add(i64::from(!self.only_ids))),
        };
        groups.set_pending(rows, group, &pending)
    }

    fn reply(&self, rows: &mut dyn Rows, stream: &mut Collection, out: &mut Replies) -> Done {
        match self.only_ids {
            true => reply_ids(&self.claimed, out),
            false => reply_entries(rows, stream, &self.claimed, out)?,
        }
        Ok(())
    }
}

fn reply_ids(ids: &[Id], out: &mut Replies) {
    out.array(ids.len());
    ids.iter().for_each(|id| id::reply(*id, out));
}

pub(crate) fn xclaim(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (mut stream, mut groups, mut group) = open_stream_and_group(rows, args)?;
    let mut claim = Claim::new(rows, args, "ERR Invalid min-idle-time argument for XCLAIM")?;
    let ids: Vec<Id> = args[5..].iter().map_while(|arg| id::parse(arg, 0).ok()).collect();
    let (now, mut forces, mut last, mut options) = (rows.now_ms(), false, 0, args[5 + ids.len()..].iter());
    while let Some(name) = options.next() {
        let invalid = |option: &str| Halt::Error(format!("ERR Invalid {option} option argument for XCLAIM").into());
        let number = |arg: &Bytes, option| whole(arg).ok_or_else(|| invalid(option));
        if is_keyword(name, "force") || is_keyword(name, "justid") {
            forces |= is_keyword(name, "force");
            claim.only_ids |= is_keyword(name, "justid");
            continue;
        }
        match options.next() {
            Some(ms) if is_keyword(name, "idle") => claim.delivered_ms = now.saturating_sub(number(ms, "IDLE")?),
            Some(ms) if is_keyword(name, "time") => claim.delivered_ms = number(ms, "TIME")?,
            Some(count) if is_keyword(name, "retrycount") => {
                claim.deliveries = Some(number(count, "RETRYCOUNT")?).filter(|count| *count >= 0)
            }
            Some(arg) if is_keyword(name, "lastid") => last = id::parse(arg, 0)?,
            _ => {
                return Err(format!("ERR Unrecognized XCLAIM option '{}'", display_arg(name)).into());
            }
        }
    }
    if !(0..=now).contains(&claim.delivered_ms) {
        claim.delivered_ms = now;
    }
    group.last_delivered = group.last_delivered.max(last);
    groups.update(rows, &group)?;
    for id in ids {
        match groups.pending(rows, &group, id)? {
            _ if !has_entry(rows, &stream, id)? => _ = groups.acknowledge(rows, &group, id)?,
            Some(it) if it.idle_ms(now) >= claim.min_idle_ms => {
                claim.claim_entry(rows, &mut groups, &group, id, it.deliveries)?
            }
            None if forces => claim.claim_entry(rows, &mut groups, &group, id, 1)?,
            _ => {}
        }
    }
    claim.reply(rows, &mut stream, out)?;
    groups.save(rows)
}

pub(crate) fn xautoclaim(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut claim = Claim::new(rows, args, "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let (start, mut count, mut options) = (id::parse_start(&args[5])?, 100, &args[6..]);
    while !options.is_empty() {
        options = match options {
            [name, arg, rest @ ..] if is_keyword(name, "count") => {
                let given = whole(arg).filter(|count| (1..=i64::MAX / 16).contains(count));
                count = given.ok_or("ERR COUNT must be > 0")? as u64;
                rest
            }
            [name, rest @ ..] if is_keyword(name, "justid") => {
                claim.only_ids = true;
                rest
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    let (mut stream, mut groups, group) = open_stream_and_group(rows, args)?;
    let ranks = groups.pending_ranks(rows, &group, None, (start, Id::MAX))?;
    let attempts = count * ATTEMPTS_PER_CLAIM;
    // The extra entry supplies the next cursor.
    let candidates = groups.pending_at(rows, &group, limit_ranks(ranks, attempts + 1))?;
    let (mut deleted, mut cursor) = (Vec::new(), 0);
    for (examined, pending) in (0..).zip(candidates) {
        if examined == attempts || (deleted.len() + claim.claimed.len()) as u64 == count {
            cursor = pending.id;
            break;
        }
        if !has_entry(rows, &stream, pending.id)? {
            groups.acknowledge(rows, &group, pending.id)?;
            deleted.push(pending.id);
        } else if pending.idle_ms(rows.now_ms()) >= claim.min_idle_ms {
            claim.claim_entry(rows, &mut groups, &group, pending.id, pending.deliveries)?;
        }
    }
    out.array(3);
    id::reply(cursor, out);
    claim.reply(rows, &mut stream, out)?;
    reply_ids(&deleted, out);
    groups.save(rows)
}
