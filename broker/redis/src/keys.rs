//! Commands that apply to keys of any type.

use bytes::Bytes;

use super::collection::{Collection, type_name};
use super::elements::is_keyword;
use super::expiry::{ExpireCondition, Unit};
use super::reply::Replies;
use super::rows::{Done, KeyRecord, Read, Rows};
use super::strings::SYNTAX;
use super::subscriptions::MAX_CHANNEL_BYTES;

pub(super) fn del(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut deleted = 0;
    for key in &args[1..] {
        if rows.find(key, Read::Rests)?.is_some() {
            rows.write(key, None, None)?;
            deleted += 1;
        }
    }
    out.number(deleted);
    Ok(())
}

pub(super) fn exists(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut found = 0;
    for key in &args[1..] {
        found += i64::from(rows.find(key, Read::Returned)?.is_some());
    }
    out.number(found);
    Ok(())
}

pub(super) fn key_type(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    out.simple(match rows.find(&args[1], Read::Returned)? {
        Some(KeyRecord::String(_)) => "string",
        Some(KeyRecord::Head(head)) => type_name(&head.value),
        None => "none",
    });
    Ok(())
}

/// `RENAME`, or `RENAMENX` if `REPLACES` is false.
pub(super) fn rename<const REPLACES: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (from, to) = (&args[1], &args[2]);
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
        KeyRecord::String(row) => {
            rows.write(from, None, None)?;
            rows.write(to, Some(row.value), row.ends_ms)
        }
        KeyRecord::Head(head) => {
            if is_taken {
                rows.write(to, None, None)?;
            }
            Collection::rename(rows, head, to)
        }
    }
}

pub(super) fn copy(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (from, to, mut replaces) = (&args[1], &args[2], false);
    for (index, option) in args.iter().enumerate().skip(3) {
        match option {
            _ if is_keyword(option, "replace") => replaces = true,
            _ if is_keyword(option, "db") && index + 1 < args.len() => {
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
        Some(KeyRecord::String(row)) => rows.write(to, Some(row.value), row.ends_ms),
        Some(KeyRecord::Head(head)) => {
            if is_taken {
                rows.write(to, None, None)?;
            }
            Collection::copy(rows, &head, to)
        }
        None => Ok(()),
    }
}

/// `PUBLISH`. It has no key, but runs in the same batch as the surrounding writes.
pub(super) fn publish(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    if args[1].len() > MAX_CHANNEL_BYTES {
        return Err("ERR channel name exceeds 1 KiB".into());
    }
    rows.publish(&args[1], &args[2])
        .map(|listeners| out.number(listeners as i64))
}

/// Rewrites a key's string or head record with a new expiry, or with none.
fn write_expiry(rows: &mut dyn Rows, key: &Bytes, found: KeyRecord, expires_ms: Option<i64>) -> Done {
    match found {
        KeyRecord::String(row) => rows.write(key, Some(row.value), expires_ms),
        KeyRecord::Head(head) => rows.put(&head.key, Some(head.value), expires_ms),
    }
}

pub(super) fn expire(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_expiry(rows, args, out, Unit::EX, "expire")
}

pub(super) fn pexpire(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_expiry(rows, args, out, Unit::PX, "pexpire")
}

pub(super) fn expireat(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_expiry(rows, args, out, Unit::EXAT, "expireat")
}

pub(super) fn pexpireat(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_expiry(rows, args, out, Unit::PXAT, "pexpireat")
}

fn set_expiry(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, unit: Unit, command: &str) -> Done {
    let key = &args[1];
    let only_if = ExpireCondition::parse(&args[3..])?;
    let expiry = unit.parse_expiry(&args[2], rows.now_ms(), command)?;
    let row = rows
        .find(key, Read::Rests)?
        .filter(|row| only_if.allows(row.expires_ms(), expiry));
    let is_set = row.is_some();
    if let Some(row) = row {
        match expiry > rows.now_ms() {
            true => write_expiry(rows, key, row, Some(expiry))?,
            false => rows.write(key, None, None)?,
        }
    }
    out.number(i64::from(is_set));
    Ok(())
}

pub(super) fn persist(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let row = rows
        .find(&args[1], Read::Rests)?
        .filter(|row| row.expires_ms().is_some());
    out.number(i64::from(row.is_some()));
    match row {
        Some(row) => write_expiry(rows, &args[1], row, None),
        None => Ok(()),
    }
}

pub(super) fn ttl(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let now = rows.now_ms();
    reply_expiry(rows, args, out, |expiry| round_to_seconds(expiry - now))
}

pub(super) fn pttl(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let now = rows.now_ms();
    reply_expiry(rows, args, out, |expiry| expiry - now)
}

pub(super) fn expiretime(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    reply_expiry(rows, args, out, round_to_seconds)
}

pub(super) fn pexpiretime(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    reply_expiry(rows, args, out, |expiry| expiry)
}

fn round_to_seconds(ms: i64) -> i64 {
    ms.saturating_add(500) / 1_000
}

fn reply_expiry(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, convert: impl Fn(i64) -> i64) -> Done {
    let row = rows.find(&args[1], Read::Returned)?;
    out.number(match row {
        None => -2,
        Some(row) => row.expires_ms().map_or(-1, |expiry| convert(expiry).max(0)),
    });
    Ok(())
}
