//! String commands.

use bytes::{Bytes, BytesMut};

use super::expiry::{NOT_AN_INTEGER, Unit};
use super::number::{Sum, sum, whole};
use super::reply::Replies;
use super::rows::{Done, Halt, KeyRecord, Read, Rows};

pub(super) const SYNTAX: &str = "ERR syntax error";
pub(super) const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";

pub(super) fn get(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get(&args[1])?;
    out.bulk_or_null(row.as_ref().map(|row| &*row.value));
    Ok(())
}

pub(super) fn mget(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let begin = out.len();
    out.array(args.len() - 1);
    for key in &args[1..] {
        match rows.find(key, Read::Returned)? {
            Some(KeyRecord::String(row)) => out.bulk(&row.value),
            _ => out.null(),
        }
        out.check_length(begin)?;
    }
    Ok(())
}

pub(super) fn strlen(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get(&args[1])?;
    out.number(row.map_or(0, |row| row.value.len() as i64));
    Ok(())
}

pub(super) fn getrange(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let start = whole(&args[2]).ok_or(NOT_AN_INTEGER)?;
    let end = whole(&args[3]).ok_or(NOT_AN_INTEGER)?;
    let value = rows.get(&args[1])?.map(|row| row.value).unwrap_or_default();
    let len = value.len() as i64;
    // Negative indexes count from the end.
    let resolve = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let is_reversed = start < 0 && end < 0 && start > end;
    let (start, end) = (resolve(start), resolve(end).min(len - 1));
    match is_reversed || start > end {
        true => out.bulk(b""),
        false => out.bulk(&value[start as usize..=end as usize]),
    }
    Ok(())
}

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct Options<'w> {
    only_new: bool,
    only_existing: bool,
    returns_old: bool,
    keep_ttl: bool,
    persist: bool,
    expiry: Option<(Unit, &'w Bytes)>,
}

impl<'w> Options<'w> {
    fn parse(args: &'w [Bytes], is_set: bool) -> Result<Self, Halt> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            // The same option may be repeated.
            let conflicts =
                |unit| options.expiry.is_some_and(|(it, _)| it != unit) || options.keep_ttl || options.persist;
            match arg.to_ascii_uppercase().as_slice() {
                b"NX" if is_set && !options.only_existing => options.only_new = true,
                b"XX" if is_set && !options.only_new => options.only_existing = true,
                b"GET" if is_set => options.returns_old = true,
                b"KEEPTTL" if is_set && options.expiry.is_none() => options.keep_ttl = true,
                b"PERSIST" if !is_set && options.expiry.is_none() => options.persist = true,
                other => match (Unit::from_option(other), args.next()) {
                    (Some(unit), Some(number)) if !conflicts(unit) => options.expiry = Some((unit, number)),
                    _ => return Err(SYNTAX.into()),
                },
            }
        }
        Ok(options)
    }
}

pub(super) fn set(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (key, value) = (&args[1], &args[2]);
    if args.len() == 3 {
        rows.write(key, Some(value.clone()), None)?;
        out.ok();
        return Ok(());
    }
    let options = Options::parse(&args[3..], true)?;
    let expiry = options
        .expiry
        .map(|(unit, number)| unit.parse_positive_expiry(number, rows.now_ms(), "set"));
    let mut expiry = expiry.transpose()?;
    if options.only_new || options.only_existing || options.returns_old || options.keep_ttl {
        let before = rows.find(key, Read::Rests)?;
        if options.returns_old {
            out.bulk_or_null(rows.get_for_update(key)?.as_ref().map(|row| &*row.value));
        }
        if options.only_new && before.is_some() || options.only_existing && before.is_none() {
            if !options.returns_old {
                out.null();
            }
            return Ok(());
        }
        if options.keep_ttl {
            expiry = before.and_then(|found| found.expires_ms());
        }
    }
    write_with_expiry(rows, key, value.clone(), expiry)?;
    if !options.returns_old {
        out.ok();
    }
    Ok(())
}

/// Writes a string, or deletes the key if `expiry` has already passed.
fn write_with_expiry(rows: &mut dyn Rows, key: &Bytes, value: Bytes, expiry: Option<i64>) -> Done {
    match expiry.is_some_and(|expiry| expiry <= rows.now_ms()) {
        false => rows.write(key, Some(value), expiry),
        true => match rows.find(key, Read::Rests)? {
            Some(_) => rows.write(key, None, None),
            None => Ok(()),
        },
    }
}

pub(super) fn setnx(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let is_new = rows.find(&args[1], Read::Rests)?.is_none();
    if is_new {
        rows.write(&args[1], Some(args[2].clone()), None)?;
    }
    out.number(i64::from(is_new));
    Ok(())
}

pub(super) fn setex(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_with_ttl(rows, args, out, Unit::EX, "setex")
}

pub(super) fn psetex(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    set_with_ttl(rows, args, out, Unit::PX, "psetex")
}

fn set_with_ttl(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, unit: Unit, command: &str) -> Done {
    let expiry = unit.parse_positive_expiry(&args[2], rows.now_ms(), command)?;
    rows.write(&args[1], Some(args[3].clone()), Some(expiry))?;
    out.ok();
    Ok(())
}

pub(super) fn getset(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let before = rows.get_for_update(&args[1])?;
    rows.write(&args[1], Some(args[2].clone()), None)?;
    out.bulk_or_null(before.as_ref().map(|row| &*row.value));
    Ok(())
}

pub(super) fn getdel(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let before = rows.get_for_update(&args[1])?;
    if before.is_some() {
        rows.write(&args[1], None, None)?;
    }
    out.bulk_or_null(before.as_ref().map(|row| &*row.value));
    Ok(())
}

pub(super) fn getex(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let key = &args[1];
    let options = Options::parse(&args[2..], false)?;
    if options.expiry.is_none() && !options.persist {
        return get(rows, args, out);
    }
    let Some(row) = rows.get_for_update(key)? else {
        out.null();
        return Ok(());
    };
    let expiry = options
        .expiry
        .map(|(unit, number)| unit.parse_positive_expiry(number, rows.now_ms(), "getex"));
    let expiry = expiry.transpose()?;
    if expiry != row.ends_ms {
        write_with_expiry(rows, key, row.value.clone(), expiry)?;
    }
    out.bulk(&row.value);
    Ok(())
}

pub(super) fn mset(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    for pair in key_value_pairs(args, "mset")? {
        rows.write(&pair[0], Some(pair[1].clone()), None)?;
    }
    out.ok();
    Ok(())
}

pub(super) fn msetnx(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    for pair in key_value_pairs(args, "msetnx")? {
        if rows.find(&pair[0], Read::Rests)?.is_some() {
            out.number(0);
            return Ok(());
        }
    }
    for pair in key_value_pairs(args, "msetnx")? {
        rows.write(&pair[0], Some(pair[1].clone()), None)?;
    }
    out.number(1);
    Ok(())
}

fn key_value_pairs<'w>(args: &'w [Bytes], command: &str) -> Result<&'w [[Bytes; 2]], Halt> {
    match args.len().is_multiple_of(2) {
        true => Err(super::commands::wrong_arity(command)),
        false => Ok(args[1..].as_chunks().0),
    }
}

pub(super) fn append(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (key, more) = (&args[1], &args[2]);
    let row = rows.get_for_update(key)?;
    let (before, expiry) = row.map_or((Bytes::new(), None), |row| (row.value, row.ends_ms));
    let value = [&before[..], more].concat();
    out.number(value.len() as i64);
    rows.write(key, Some(value.into()), expiry)
}

pub(super) fn setrange(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (key, part) = (&args[1], &args[3]);
    let offset = whole(&args[2]).ok_or(NOT_AN_INTEGER)?;
    let offset = usize::try_from(offset).map_err(|_| "ERR offset is out of range")?;
    let row = rows.get_for_update(key)?;
    let (before, expiry) = row.map_or((Bytes::new(), None), |row| (row.value, row.ends_ms));
    if part.is_empty() {
        out.number(before.len() as i64);
        return Ok(());
    }
    let len = offset
        .checked_add(part.len())
        .filter(|len| *len <= tables::MAX_BYTES_TOGETHER);
    let len = len.ok_or(TOO_LONG)?;
    let mut value = BytesMut::from(&before[..]);
    value.resize(len.max(before.len()), 0);
    value[offset..len].copy_from_slice(part);
    out.number(value.len() as i64);
    rows.write(key, Some(value.freeze()), expiry)
}

pub(super) fn incr(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    increment(rows, &args[1], 1, out)
}

pub(super) fn decr(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    increment(rows, &args[1], -1, out)
}

pub(super) fn incrby(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    increment(rows, &args[1], whole(&args[2]).ok_or(NOT_AN_INTEGER)?, out)
}

pub(super) fn decrby(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let by = whole(&args[2]).ok_or(NOT_AN_INTEGER)?;
    let by = by.checked_neg().ok_or("ERR decrement would overflow")?;
    increment(rows, &args[1], by, out)
}

fn increment(rows: &mut dyn Rows, key: &Bytes, by: i64, out: &mut Replies) -> Done {
    let row = rows.get_for_update(key)?;
    let (before, expiry) = match &row {
        Some(row) => (whole(&row.value).ok_or(NOT_AN_INTEGER)?, row.ends_ms),
        None => (0, None),
    };
    let sum = before
        .checked_add(by)
        .ok_or("ERR increment or decrement would overflow")?;
    rows.write(key, Some(sum.to_string().into()), expiry)?;
    out.number(sum);
    Ok(())
}

pub(super) fn incrbyfloat(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get_for_update(&args[1])?;
    let (before, expiry) = row.map_or((Bytes::from_static(b"0"), None), |row| (row.value, row.ends_ms));
    let sum = match sum(&before, &args[2]).ok_or("ERR value is not a valid float")? {
        Sum::Is(sum) => sum,
        Sum::NoNumber => return Err("ERR increment would produce NaN or Infinity".into()),
    };
    out.bulk(sum.as_bytes());
    rows.write(&args[1], Some(sum.into()), expiry)
}
