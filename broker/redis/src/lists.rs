//! Commands on lists. An entry is a number that names the record with the value.

use bytes::Bytes;

use crate::blocking::seconds;
use crate::collection::{Collection, Kind::List};
use crate::commands::wrong_number;
use crate::elements::{MultiPop, end, how_many, integer, is, natural};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// So many entries are read at once while a value is looked for.
const STEP: u64 = 256;
const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
                         or use negative to start from the end of the list";

fn insert(rows: &mut dyn Rows, list: &mut Collection, rank: u64, value: &Bytes) -> Done {
    let entry = Bytes::copy_from_slice(&list.number().to_be_bytes());
    list.insert(rows, rank, entry, value.clone())
}

/// Takes an end off a list that is not empty.
fn take(rows: &mut dyn Rows, list: &mut Collection, is_left: bool) -> Result<Bytes, Halt> {
    let rank = if is_left { 0 } else { list.len() - 1 };
    let entry = list.entry(rows, rank)?;
    let value = list.value(rows, &entry)?;
    list.remove(rows, rank).map(|_| value)
}

/// Pops up to `count` elements, replies with them as an array, and saves.
fn take_many(rows: &mut dyn Rows, mut list: Collection, count: u64, is_left: bool, out: &mut Replies) -> Done {
    let ranks = end(&list, count, is_left);
    let mut entries = list.entries(rows, ranks.clone())?;
    if !is_left {
        entries.reverse();
    }
    out.array(entries.len());
    for entry in entries {
        out.bulk(&list.value(rows, &entry)?);
    }
    list.cut(rows, ranks)
}

/// Gives a key a list of these values, in place of whatever it has.
pub(crate) fn store(rows: &mut dyn Rows, key: &Bytes, values: impl Iterator<Item = Bytes>) -> Done {
    let mut list = Collection::replace(rows, key, List)?;
    for value in values {
        let rank = list.len();
        insert(rows, &mut list, rank, &value)?;
    }
    list.save(rows)
}

/// `LPUSH`, `RPUSH`; and those with `X`, which make no list.
pub(crate) fn push<const LEFT: bool, const MAKES: bool>(
    rows: &mut dyn Rows,
    words: &[Bytes],
    out: &mut Replies,
) -> Done {
    let mut list = Collection::open(rows, &words[1], List)?;
    if MAKES || list.exists() {
        for value in &words[2..] {
            let rank = if LEFT { 0 } else { list.len() };
            insert(rows, &mut list, rank, value)?;
        }
    }
    out.number(list.len() as i64);
    list.save(rows)
}

pub(crate) fn pop<const LEFT: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    if words.len() > 3 {
        return Err(wrong_number(if LEFT { "lpop" } else { "rpop" }));
    }
    let count = how_many(&words[2..])?;
    let mut list = Collection::open(rows, &words[1], List)?;
    match (list.exists(), count) {
        (false, None) => out.null(),
        (false, Some(_)) => out.null_array(),
        (true, None) => out.bulk(&take(rows, &mut list, LEFT)?),
        (true, Some(count)) => return take_many(rows, list, count, LEFT, out),
    }
    list.save(rows)
}

/// `LMPOP`, and one try of `BLMPOP`.
pub(crate) fn lmpop<const BLOCKS: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let asked = MultiPop::parse(words, BLOCKS, ["left", "right"])?;
    for key in asked.keys {
        let list = Collection::open(rows, key, List)?;
        if list.len() > 0 {
            out.array(2);
            out.bulk(key);
            return take_many(rows, list, asked.count, asked.takes_first, out);
        }
    }
    out.null_array();
    Ok(())
}

/// One try of `BLPOP` or `BRPOP`.
pub(crate) fn pop_any<const LEFT: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    seconds(&words[words.len() - 1])?;
    for key in &words[1..words.len() - 1] {
        let mut list = Collection::open(rows, key, List)?;
        if list.len() > 0 {
            out.array(2);
            out.bulk(key);
            out.bulk(&take(rows, &mut list, LEFT)?);
            return list.save(rows);
        }
    }
    out.null_array();
    Ok(())
}

/// `LMOVE`, `RPOPLPUSH`, and one try of those that block: the number of words tells them apart.
pub(crate) fn shift(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let is_left = |word: &Bytes| (is(word, "left") || is(word, "right")).then(|| is(word, "left"));
    let (from_left, to_left, timeout) = match &words[3..] {
        [from, to, rest @ ..] => (is_left(from).ok_or(SYNTAX)?, is_left(to).ok_or(SYNTAX)?, rest.first()),
        rest => (false, true, rest.first()),
    };
    timeout.map(|word| seconds(word)).transpose()?;
    let mut from = Collection::open(rows, &words[1], List)?;
    if from.len() == 0 {
        out.null();
        return Ok(());
    }
    let value = take(rows, &mut from, from_left)?;
    let mut to = match words[1] == words[2] {
        true => from,
        false => from.save(rows).and_then(|()| Collection::open(rows, &words[2], List))?,
    };
    let rank = if to_left { 0 } else { to.len() };
    insert(rows, &mut to, rank, &value)?;
    out.bulk(&value);
    to.save(rows)
}

pub(crate) fn lrange(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (start, stop) = (integer(&words[2])?, integer(&words[3])?);
    let mut list = Collection::open(rows, &words[1], List)?;
    let entries = list.entries(rows, list.between(start, stop))?;
    out.array(entries.len());
    for entry in entries {
        out.bulk(&list.value(rows, &entry)?);
    }
    Ok(())
}

fn at(rows: &mut dyn Rows, list: &Collection, index: &[u8]) -> Result<Option<Bytes>, Halt> {
    let index = integer(index)?;
    Ok(list.entries(rows, list.between(index, index))?.pop())
}

pub(crate) fn lindex(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let list = Collection::open(rows, &words[1], List)?;
    match list.exists().then(|| at(rows, &list, &words[2])).transpose()?.flatten() {
        Some(entry) => out.bulk(&list.glance(rows, &entry)?),
        None => out.null(),
    }
    Ok(())
}

pub(crate) fn lset(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut list = Collection::open(rows, &words[1], List)?;
    if !list.exists() {
        return Err("ERR no such key".into());
    }
    let entry = at(rows, &list, &words[2])?.ok_or("ERR index out of range")?;
    list.set_value(rows, &entry, words[3].clone())?;
    out.ok();
    list.save(rows)
}

pub(crate) fn ltrim(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (start, stop) = (integer(&words[2])?, integer(&words[3])?);
    let mut list = Collection::open(rows, &words[1], List)?;
    let kept = list.between(start, stop);
    out.ok();
    if kept.is_empty() {
        return list.clear(rows);
    }
    list.remove_range(rows, kept.end..list.len())?;
    list.cut(rows, 0..kept.start)
}

/// The ranks of the first elements that have a value, seen from one end: `most` of them, among the first `within`.
fn find(
    rows: &mut dyn Rows,
    list: &Collection,
    value: &Bytes,
    is_back: bool,
    (most, within): (u64, u64),
) -> Result<Vec<u64>, Halt> {
    let (len, mut found) = (list.len(), Vec::new());
    for begin in (0..len.min(within)).step_by(STEP as usize) {
        let end = (begin + STEP).min(len).min(within);
        let ranks = if is_back { len - end..len - begin } else { begin..end };
        let mut entries: Vec<_> = ranks.clone().zip(list.entries(rows, ranks)?).collect();
        if is_back {
            entries.reverse();
        }
        for (rank, entry) in entries {
            if list.glance(rows, &entry)? == value {
                found.push(rank);
                if found.len() as u64 == most {
                    return Ok(found);
                }
            }
        }
    }
    Ok(found)
}

fn or_all(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

pub(crate) fn lrem(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let count = integer(&words[2])?;
    let mut list = Collection::open(rows, &words[1], List)?;
    let most = or_all(count.unsigned_abs());
    let mut ranks = find(rows, &list, &words[3], count < 0, (most, u64::MAX))?;
    ranks.sort_unstable();
    out.number(ranks.len() as i64);
    for rank in ranks.into_iter().rev() {
        list.remove(rows, rank)?;
    }
    list.save(rows)
}

pub(crate) fn linsert(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let is_behind = is(&words[2], "after");
    if !is_behind && !is(&words[2], "before") {
        return Err(SYNTAX.into());
    }
    let mut list = Collection::open(rows, &words[1], List)?;
    match find(rows, &list, &words[3], false, (1, u64::MAX))?.pop() {
        Some(rank) => {
            insert(rows, &mut list, rank + u64::from(is_behind), &words[4])?;
            out.number(list.len() as i64);
        }
        None => out.number(-i64::from(list.exists())),
    }
    list.save(rows)
}

pub(crate) fn lpos(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (mut nth, mut count, mut within) = (1_i64, None, 0);
    for option in words[3..].chunks(2) {
        match option {
            [name, value] if is(name, "rank") => {
                nth = Some(integer(value)?).filter(|nth| *nth != 0).ok_or(ZERO_RANK)?
            }
            [name, value] if is(name, "count") => count = Some(natural(value, "ERR COUNT can't be negative")?),
            [name, value] if is(name, "maxlen") => within = natural(value, "ERR MAXLEN can't be negative")?,
            _ => return Err(SYNTAX.into()),
        }
    }
    let passed = nth.unsigned_abs() - 1;
    let list = Collection::open(rows, &words[1], List)?;
    let most = or_all(count.unwrap_or(1)).saturating_add(passed);
    let found = find(rows, &list, &words[2], nth < 0, (most, or_all(within)))?;
    let found = found.get(passed as usize..).unwrap_or_default();
    match count {
        Some(_) => out.array(found.len()),
        None if found.is_empty() => out.null(),
        None => {}
    }
    found.iter().for_each(|rank| out.number(*rank as i64));
    Ok(())
}
