//! Commands on keys, whatever their values are.

use bytes::Bytes;

use super::collection::{Collection, type_name};
use super::elements::is;
use super::expiry::{OnlyIf, Unit};
use super::reply::Replies;
use super::rows::{Done, Found, Read, Rows};
use super::strings::SYNTAX;
use super::subscriptions::LONGEST_CHANNEL;

pub(super) fn del(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut deleted = 0;
    for key in &words[1..] {
        if rows.find(key, Read::Rests)?.is_some() {
            rows.write(key, None, None)?;
            deleted += 1;
        }
    }
    out.number(deleted);
    Ok(())
}

pub(super) fn exists(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut found = 0;
    for key in &words[1..] {
        found += i64::from(rows.find(key, Read::Told)?.is_some());
    }
    out.number(found);
    Ok(())
}

pub(super) fn kind(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    out.simple(match rows.find(&words[1], Read::Told)? {
        Some(Found::String(_)) => "string",
        Some(Found::Head(head)) => type_name(&head.value),
        None => "none",
    });
    Ok(())
}

/// `RENAME`, and `RENAMENX`, which replaces nothing.
pub(super) fn rename<const REPLACES: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (from, to) = (&words[1], &words[2]);
    let found = rows.find(from, Read::Rests)?.ok_or("ERR no such key")?;
    let is_taken = rows.find(to, Read::Rests)?.is_some();
    match REPLACES {
        true => out.ok(),
        false => out.number(i64::from(!is_taken)),
    }
    if from == to || is_taken && !REPLACES {
        return Ok(());
    }
    match found {
        Found::String(row) => {
            rows.write(from, None, None)?;
            rows.write(to, Some(row.value), row.ends_ms)
        }
        Found::Head(head) => {
            if is_taken {
                rows.write(to, None, None)?;
            }
            Collection::rename(rows, head, to)
        }
    }
}

pub(super) fn copy(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (from, to, mut replaces) = (&words[1], &words[2], false);
    for (place, option) in words.iter().enumerate().skip(3) {
        match option {
            _ if is(option, "replace") => replaces = true,
            _ if is(option, "db") && place + 1 < words.len() => {
                return Err("ERR COPY with DB is not supported: each database is a separate topic".into());
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    if from == to {
        return Err("ERR source and destination objects are the same".into());
    }
    let (found, is_taken) = (rows.find(from, Read::Rests)?, rows.find(to, Read::Rests)?.is_some());
    let found = found.filter(|_| replaces || !is_taken);
    out.number(i64::from(found.is_some()));
    match found {
        Some(Found::String(row)) => rows.write(to, Some(row.value), row.ends_ms),
        Some(Found::Head(head)) => {
            if is_taken {
                rows.write(to, None, None)?;
            }
            Collection::copy(rows, &head, to)
        }
        None => Ok(()),
    }
}

/// `PUBLISH`: its channel is no key, but it is done with the writes around it.
pub(super) fn publish(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    if words[1].len() > LONGEST_CHANNEL {
        return Err("ERR channel name exceeds 1 KiB".into());
    }
    rows.publish(&words[1], &words[2])
        .map(|listeners| out.number(listeners as i64))
}

/// Gives what a key has another end, or none.
fn write_end(rows: &mut dyn Rows, key: &Bytes, found: Found, ends_ms: Option<i64>) -> Done {
    match found {
        Found::String(row) => rows.write(key, Some(row.value), ends_ms),
        Found::Head(head) => rows.put(&head.key, Some(head.value), ends_ms),
    }
}

pub(super) fn expire(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    set_end(rows, words, out, Unit::EX, "expire")
}

pub(super) fn pexpire(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    set_end(rows, words, out, Unit::PX, "pexpire")
}

pub(super) fn expireat(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    set_end(rows, words, out, Unit::EXAT, "expireat")
}

pub(super) fn pexpireat(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    set_end(rows, words, out, Unit::PXAT, "pexpireat")
}

fn set_end(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, unit: Unit, command: &str) -> Done {
    let key = &words[1];
    let only_if = OnlyIf::read(&words[3..])?;
    let end = unit.end(&words[2], rows.now_ms(), command)?;
    let row = rows
        .find(key, Read::Rests)?
        .filter(|row| only_if.allows(row.ends_ms(), end));
    let is_set = row.is_some();
    if let Some(row) = row {
        match end > rows.now_ms() {
            true => write_end(rows, key, row, Some(end))?,
            false => rows.write(key, None, None)?,
        }
    }
    out.number(i64::from(is_set));
    Ok(())
}

pub(super) fn persist(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.find(&words[1], Read::Rests)?.filter(|row| row.ends_ms().is_some());
    out.number(i64::from(row.is_some()));
    match row {
        Some(row) => write_end(rows, &words[1], row, None),
        None => Ok(()),
    }
}

pub(super) fn ttl(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let now = rows.now_ms();
    tell_end(rows, words, out, |end| in_seconds(end - now))
}

pub(super) fn pttl(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let now = rows.now_ms();
    tell_end(rows, words, out, |end| end - now)
}

pub(super) fn expiretime(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    tell_end(rows, words, out, in_seconds)
}

pub(super) fn pexpiretime(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    tell_end(rows, words, out, |end| end)
}

fn in_seconds(ms: i64) -> i64 {
    ms.saturating_add(500) / 1_000
}

fn tell_end(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, tell: impl Fn(i64) -> i64) -> Done {
    let row = rows.find(&words[1], Read::Told)?;
    out.number(match row {
        None => -2,
        Some(row) => row.ends_ms().map_or(-1, |end| tell(end).max(0)),
    });
    Ok(())
}
