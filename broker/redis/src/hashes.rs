//! Commands on hashes.

use bytes::Bytes;

use crate::collection::{Collection, Kind::Hash, name_of};
use crate::commands::wrong_arity;
use crate::elements::parse_int;
use crate::number::{Sum, sum, whole};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};

fn set_fields(rows: &mut dyn Rows, args: &[Bytes], command: &str) -> Result<i64, Halt> {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(command));
    }
    let (mut hash, mut added) = (Collection::open(rows, &args[1], Hash)?, 0);
    for pair in args[2..].as_chunks::<2>().0 {
        added += i64::from(hash.set(rows, &pair[0], &pair[1])?);
    }
    hash.save(rows).map(|()| added)
}

pub(crate) fn hset(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_fields(rows, args, "hset").map(|added| out.number(added))
}

pub(crate) fn hmset(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_fields(rows, args, "hmset").map(|_| out.ok())
}

pub(crate) fn hsetnx(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut hash = Collection::open(rows, &args[1], Hash)?;
    let is_new = hash.get(rows, &args[2])?.is_none() && hash.set(rows, &args[2], &args[3])?;
    out.number(i64::from(is_new));
    hash.save(rows)
}

pub(crate) fn hget(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut hash = Collection::open(rows, &args[1], Hash)?;
    for field in &args[2..] {
        out.bulk_or_null(hash.get(rows, field)?.as_ref().map(|(_, value)| &**value));
    }
    Ok(())
}

pub(crate) fn hmget(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    out.array(args.len() - 2);
    hget(rows, args, out)
}

pub(crate) fn hstrlen(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let found = Collection::open(rows, &args[1], Hash)?.get(rows, &args[2])?;
    out.number(found.map_or(0, |(_, value)| value.len() as i64));
    Ok(())
}

/// `HGETALL`, `HKEYS`, `HVALS`.
pub(crate) fn get_all<const FIELDS: bool, const VALUES: bool>(
    rows: &mut dyn Rows,
    args: &[Bytes],
    out: &mut Replies,
) -> Done {
    let mut hash = Collection::open(rows, &args[1], Hash)?;
    let entries = hash.entries(rows, 0..hash.len())?;
    match FIELDS && VALUES {
        true => out.map(entries.len()),
        false => out.array(entries.len()),
    }
    for entry in entries {
        if FIELDS {
            out.bulk(name_of(&entry));
        }
        if VALUES {
            out.bulk(name_of(&hash.value(rows, &entry)?));
        }
    }
    Ok(())
}

pub(crate) fn hincrby(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let by = parse_int(&args[3])?;
    let mut hash = Collection::open(rows, &args[1], Hash)?;
    let before = hash.get(rows, &args[2])?.map_or(Some(0), |(_, value)| whole(&value));
    let sum = before.ok_or("ERR hash value is not an integer")?.checked_add(by);
    let sum = sum.ok_or("ERR increment or decrement would overflow")?;
    hash.set(rows, &args[2], sum.to_string().as_bytes())?;
    out.number(sum);
    hash.save(rows)
}

pub(crate) fn hincrbyfloat(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    if sum(b"0", &args[3]).ok_or("ERR value is not a valid float")? == Sum::NoNumber {
        return Err("ERR value is NaN or Infinity".into());
    }
    let mut hash = Collection::open(rows, &args[1], Hash)?;
    let before = hash.get(rows, &args[2])?;
    let before = before.map_or(Bytes::from_static(b"0"), |(_, value)| value);
    let Sum::Is(sum) = sum(&before, &args[3]).ok_or("ERR hash value is not a float")? else {
        return Err("ERR increment would produce NaN or Infinity".into());
    };
    hash.set(rows, &args[2], sum.as_bytes())?;
    out.bulk(sum.as_bytes());
    hash.save(rows)
}
