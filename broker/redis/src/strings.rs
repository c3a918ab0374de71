//! Commands on the values of keys.

use bytes::{Bytes, BytesMut};

use super::expiry::{NO_NUMBER, Unit};
use super::number::{Sum, sum, whole};
use super::reply::Replies;
use super::rows::{Done, Found, Halt, Read, Rows};

pub(super) const SYNTAX: &str = "ERR syntax error";
pub(super) const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";

pub(super) fn get(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get(&words[1])?;
    out.bulk_or_null(row.as_ref().map(|row| &*row.value));
    Ok(())
}

pub(super) fn mget(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let begin = out.len();
    out.array(words.len() - 1);
    for key in &words[1..] {
        match rows.find(key, Read::Told)? {
            Some(Found::String(row)) => out.bulk(&row.value),
            _ => out.null(),
        }
        out.check_length(begin)?;
    }
    Ok(())
}

pub(super) fn strlen(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get(&words[1])?;
    out.number(row.map_or(0, |row| row.value.len() as i64));
    Ok(())
}

pub(super) fn getrange(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let start = whole(&words[2]).ok_or(NO_NUMBER)?;
    let end = whole(&words[3]).ok_or(NO_NUMBER)?;
    let value = rows.get(&words[1])?.map(|row| row.value).unwrap_or_default();
    let len = value.len() as i64;
    // A negative one counts from the end.
    let place = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let is_turned = start < 0 && end < 0 && start > end;
    let (start, end) = (place(start), place(end).min(len - 1));
    match is_turned || start > end {
        true => out.bulk(b""),
        false => out.bulk(&value[start as usize..=end as usize]),
    }
    Ok(())
}

/// What `SET` is asked beside key and value.
#[derive(Default)]
struct Options<'w> {
    only_new: bool,
    only_old: bool,
    gets: bool,
    keeps_end: bool,
    never_ends: bool,
    end: Option<(Unit, &'w Bytes)>,
}

impl<'w> Options<'w> {
    fn read(words: &'w [Bytes], is_set: bool) -> Result<Self, Halt> {
        let mut options = Options::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            // The same option may be repeated.
            let conflicts =
                |unit| options.end.is_some_and(|(it, _)| it != unit) || options.keeps_end || options.never_ends;
            match word.to_ascii_uppercase().as_slice() {
                b"NX" if is_set && !options.only_old => options.only_new = true,
                b"XX" if is_set && !options.only_new => options.only_old = true,
                b"GET" if is_set => options.gets = true,
                b"KEEPTTL" if is_set && options.end.is_none() => options.keeps_end = true,
                b"PERSIST" if !is_set && options.end.is_none() => options.never_ends = true,
                other => match (Unit::of_option(other), words.next()) {
                    (Some(unit), Some(number)) if !conflicts(unit) => options.end = Some((unit, number)),
                    _ => return Err(SYNTAX.into()),
                },
            }
        }
        Ok(options)
    }
}

pub(super) fn set(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (key, value) = (&words[1], &words[2]);
    if words.len() == 3 {
        rows.write(key, Some(value.clone()), None)?;
        out.ok();
        return Ok(());
    }
    let options = Options::read(&words[3..], true)?;
    let end = options
        .end
        .map(|(unit, number)| unit.end_of_new(number, rows.now_ms(), "set"));
    let mut end = end.transpose()?;
    if options.only_new || options.only_old || options.gets || options.keeps_end {
        let before = rows.find(key, Read::Rests)?;
        if options.gets {
            out.bulk_or_null(rows.get_to_write(key)?.as_ref().map(|row| &*row.value));
        }
        if options.only_new && before.is_some() || options.only_old && before.is_none() {
            if !options.gets {
                out.null();
            }
            return Ok(());
        }
        if options.keeps_end {
            end = before.and_then(|found| found.ends_ms());
        }
    }
    write_until(rows, key, value.clone(), end)?;
    if !options.gets {
        out.ok();
    }
    Ok(())
}

/// One whose end has passed is gone at once.
fn write_until(rows: &mut dyn Rows, key: &Bytes, value: Bytes, end: Option<i64>) -> Done {
    match end.is_some_and(|end| end <= rows.now_ms()) {
        false => rows.write(key, Some(value), end),
        true => match rows.find(key, Read::Rests)? {
            Some(_) => rows.write(key, None, None),
            None => Ok(()),
        },
    }
}

pub(super) fn setnx(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let is_new = rows.find(&words[1], Read::Rests)?.is_none();
    if is_new {
        rows.write(&words[1], Some(words[2].clone()), None)?;
    }
    out.number(i64::from(is_new));
    Ok(())
}

pub(super) fn setex(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    set_for(rows, words, out, Unit::EX, "setex")
}

pub(super) fn psetex(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    set_for(rows, words, out, Unit::PX, "psetex")
}

fn set_for(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, unit: Unit, command: &str) -> Done {
    let end = unit.end_of_new(&words[2], rows.now_ms(), command)?;
    rows.write(&words[1], Some(words[3].clone()), Some(end))?;
    out.ok();
    Ok(())
}

pub(super) fn getset(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let before = rows.get_to_write(&words[1])?;
    rows.write(&words[1], Some(words[2].clone()), None)?;
    out.bulk_or_null(before.as_ref().map(|row| &*row.value));
    Ok(())
}

pub(super) fn getdel(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let before = rows.get_to_write(&words[1])?;
    if before.is_some() {
        rows.write(&words[1], None, None)?;
    }
    out.bulk_or_null(before.as_ref().map(|row| &*row.value));
    Ok(())
}

pub(super) fn getex(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let key = &words[1];
    let options = Options::read(&words[2..], false)?;
    if options.end.is_none() && !options.never_ends {
        return get(rows, words, out);
    }
    let Some(row) = rows.get_to_write(key)? else {
        out.null();
        return Ok(());
    };
    let end = options
        .end
        .map(|(unit, number)| unit.end_of_new(number, rows.now_ms(), "getex"));
    let end = end.transpose()?;
    if end != row.ends_ms {
        write_until(rows, key, row.value.clone(), end)?;
    }
    out.bulk(&row.value);
    Ok(())
}

pub(super) fn mset(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    for pair in pairs(words, "mset")? {
        rows.write(&pair[0], Some(pair[1].clone()), None)?;
    }
    out.ok();
    Ok(())
}

pub(super) fn msetnx(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    for pair in pairs(words, "msetnx")? {
        if rows.find(&pair[0], Read::Rests)?.is_some() {
            out.number(0);
            return Ok(());
        }
    }
    for pair in pairs(words, "msetnx")? {
        rows.write(&pair[0], Some(pair[1].clone()), None)?;
    }
    out.number(1);
    Ok(())
}

fn pairs<'w>(words: &'w [Bytes], command: &str) -> Result<std::slice::ChunksExact<'w, Bytes>, Halt> {
    match words.len().is_multiple_of(2) {
        true => Err(super::commands::wrong_number(command)),
        false => Ok(words[1..].chunks_exact(2)),
    }
}

pub(super) fn append(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (key, more) = (&words[1], &words[2]);
    let row = rows.get_to_write(key)?;
    let (before, end) = row.map_or((Bytes::new(), None), |row| (row.value, row.ends_ms));
    let mut value = BytesMut::with_capacity(before.len() + more.len());
    value.extend_from_slice(&before);
    value.extend_from_slice(more);
    out.number(value.len() as i64);
    rows.write(key, Some(value.freeze()), end)
}

pub(super) fn setrange(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (key, part) = (&words[1], &words[3]);
    let offset = whole(&words[2]).ok_or(NO_NUMBER)?;
    let offset = usize::try_from(offset).map_err(|_| "ERR offset is out of range")?;
    let row = rows.get_to_write(key)?;
    let (before, end) = row.map_or((Bytes::new(), None), |row| (row.value, row.ends_ms));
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
    rows.write(key, Some(value.freeze()), end)
}

pub(super) fn incr(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    add(rows, &words[1], 1, out)
}

pub(super) fn decr(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    add(rows, &words[1], -1, out)
}

pub(super) fn incrby(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    add(rows, &words[1], whole(&words[2]).ok_or(NO_NUMBER)?, out)
}

pub(super) fn decrby(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let by = whole(&words[2]).ok_or(NO_NUMBER)?;
    let by = by.checked_neg().ok_or("ERR decrement would overflow")?;
    add(rows, &words[1], by, out)
}

fn add(rows: &mut dyn Rows, key: &Bytes, by: i64, out: &mut Replies) -> Done {
    let row = rows.get_to_write(key)?;
    let (before, end) = match &row {
        Some(row) => (whole(&row.value).ok_or(NO_NUMBER)?, row.ends_ms),
        None => (0, None),
    };
    let sum = before
        .checked_add(by)
        .ok_or("ERR increment or decrement would overflow")?;
    rows.write(key, Some(sum.to_string().into()), end)?;
    out.number(sum);
    Ok(())
}

pub(super) fn incrbyfloat(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let row = rows.get_to_write(&words[1])?;
    let (before, end) = row.map_or((Bytes::from_static(b"0"), None), |row| (row.value, row.ends_ms));
    let sum = match sum(&before, &words[2]).ok_or("ERR value is not a valid float")? {
        Sum::Is(sum) => sum,
        Sum::NoNumber => return Err("ERR increment would produce NaN or Infinity".into()),
    };
    out.bulk(sum.as_bytes());
    rows.write(&words[1], Some(sum.into()), end)
}
