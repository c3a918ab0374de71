//! List commands. A tree entry is a sequence number, which identifies the record that holds the value.

use bytes::Bytes;

use crate::blocking::parse_timeout;
use crate::collection::{Collection, Kind::List};
use crate::commands::wrong_arity;
use crate::elements::{MultiPop, first_or_last_ranks, is_keyword, parse_int, parse_pop_count, parse_unsigned};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// Entries read at a time while searching for a value.
const SEARCH_CHUNK: u64 = 256;
const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
                         or use negative to start from the end of the list";

fn insert(rows: &mut dyn Rows, list: &mut Collection, rank: u64, value: &Bytes) -> Done {
    let entry = Bytes::copy_from_slice(&list.allocate_sequence_number().to_be_bytes());
    list.insert(rows, rank, entry, value.clone())
}

/// Pops one element from a non-empty list.
fn pop_one(rows: &mut dyn Rows, list: &mut Collection, is_left: bool) -> Result<Bytes, Halt> {
    let rank = if is_left { 0 } else { list.len() - 1 };
    let entry = list.entry(rows, rank)?;
    let value = list.value(rows, &entry)?;
    list.remove(rows, rank).map(|_| value)
}

/// Pops up to `count` elements, replies with them as an array, and saves.
fn pop_many(rows: &mut dyn Rows, mut list: Collection, count: u64, is_left: bool, out: &mut Replies) -> Done {
    let ranks = first_or_last_ranks(&list, count, is_left);
    let mut entries = list.entries(rows, ranks.clone())?;
    if !is_left {
        entries.reverse();
    }
    out.array(entries.len());
    for entry in entries {
        out.bulk(&list.value(rows, &entry)?);
    }
    list.remove_and_save(rows, ranks)
}

/// Replaces the value of `key` with a list of `values`.
pub(crate) fn replace_with_list(rows: &mut dyn Rows, key: &Bytes, values: impl Iterator<Item = Bytes>) -> Done {
    let mut list = Collection::replace_with_empty(rows, key, List)?;
    for value in values {
        let rank = list.len();
        insert(rows, &mut list, rank, &value)?;
    }
    list.save(rows)
}

/// `LPUSH` and `RPUSH`, and `LPUSHX` and `RPUSHX`, which do not create the list.
pub(crate) fn push<const LEFT: bool, const CREATES: bool>(
    rows: &mut dyn Rows,
    args: &[Bytes],
    out: &mut Replies,
) -> Done {
    let mut list = Collection::open(rows, &args[1], List)?;
    if CREATES || list.exists() {
        for value in &args[2..] {
            let rank = if LEFT { 0 } else { list.len() };
            insert(rows, &mut list, rank, value)?;
        }
    }
    out.number(list.len() as i64);
    list.save(rows)
}

pub(crate) fn pop<const LEFT: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    if args.len() > 3 {
        return Err(wrong_arity(if LEFT { "lpop" } else { "rpop" }));
    }
    let count = parse_pop_count(&args[2..])?;
    let mut list = Collection::open(rows, &args[1], List)?;
    match (list.exists(), count) {
        (false, None) => out.null(),
        (false, Some(_)) => out.null_array(),
        (true, None) => out.bulk(&pop_one(rows, &mut list, LEFT)?),
        (true, Some(count)) => return pop_many(rows, list, count, LEFT, out),
    }
    list.save(rows)
}

/// `LMPOP`, or one non-blocking attempt of `BLMPOP`.
pub(crate) fn lmpop<const BLOCKS: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let request = MultiPop::parse(args, BLOCKS, ["left", "right"])?;
    for key in request.keys {
        let list = Collection::open(rows, key, List)?;
        if list.len() > 0 {
            out.array(2);
            out.bulk(key);
            return pop_many(rows, list, request.count, request.takes_first, out);
        }
    }
    out.null_array();
    Ok(())
}

/// One non-blocking attempt of `BLPOP` or `BRPOP`.
pub(crate) fn pop_first_non_empty<const LEFT: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    parse_timeout(&args[args.len() - 1])?;
    for key in &args[1..args.len() - 1] {
        let mut list = Collection::open(rows, key, List)?;
        if list.len() > 0 {
            out.array(2);
            out.bulk(key);
            out.bulk(&pop_one(rows, &mut list, LEFT)?);
            return list.save(rows);
        }
    }
    out.null_array();
    Ok(())
}

/// `LMOVE`, `RPOPLPUSH`, or one attempt of their blocking forms. The argument count distinguishes them.
pub(crate) fn lmove(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let is_left = |arg: &Bytes| (is_keyword(arg, "left") || is_keyword(arg, "right")).then(|| is_keyword(arg, "left"));
    let (from_left, to_left, timeout) = match &args[3..] {
        [from, to, rest @ ..] => (is_left(from).ok_or(SYNTAX)?, is_left(to).ok_or(SYNTAX)?, rest.first()),
        rest => (false, true, rest.first()),
    };
    timeout.map(|arg| parse_timeout(arg)).transpose()?;
    let mut from = Collection::open(rows, &args[1], List)?;
    if from.len() == 0 {
        out.null();
        return Ok(());
    }
    let value = pop_one(rows, &mut from, from_left)?;
    let mut to = match args[1] == args[2] {
        true => from,
        false => from.save(rows).and_then(|()| Collection::open(rows, &args[2], List))?,
    };
    let rank = if to_left { 0 } else { to.len() };
    insert(rows, &mut to, rank, &value)?;
    out.bulk(&value);
    to.save(rows)
}

pub(crate) fn lrange(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (start, stop) = (parse_int(&args[2])?, parse_int(&args[3])?);
    let mut list = Collection::open(rows, &args[1], List)?;
    let entries = list.entries(rows, list.rank_range(start, stop))?;
    out.array(entries.len());
    for entry in entries {
        out.bulk(&list.value(rows, &entry)?);
    }
    Ok(())
}

fn entry_at(rows: &mut dyn Rows, list: &Collection, index: &[u8]) -> Result<Option<Bytes>, Halt> {
    let index = parse_int(index)?;
    Ok(list.entries(rows, list.rank_range(index, index))?.pop())
}

pub(crate) fn lindex(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let list = Collection::open(rows, &args[1], List)?;
    match list
        .exists()
        .then(|| entry_at(rows, &list, &args[2]))
        .transpose()?
        .flatten()
    {
        Some(entry) => out.bulk(&list.peek_value(rows, &entry)?),
        None => out.null(),
    }
    Ok(())
}

pub(crate) fn lset(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut list = Collection::open(rows, &args[1], List)?;
    if !list.exists() {
        return Err("ERR no such key".into());
    }
    let entry = entry_at(rows, &list, &args[2])?.ok_or("ERR index out of range")?;
    list.set_value(rows, &entry, args[3].clone())?;
    out.ok();
    list.save(rows)
}

pub(crate) fn ltrim(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (start, stop) = (parse_int(&args[2])?, parse_int(&args[3])?);
    let mut list = Collection::open(rows, &args[1], List)?;
    let kept = list.rank_range(start, stop);
    out.ok();
    if kept.is_empty() {
        return list.clear(rows);
    }
    list.remove_range(rows, kept.end..list.len())?;
    list.remove_and_save(rows, 0..kept.start)
}

/// The ranks of up to `limit` elements equal to `value`, searching at most `max_len` elements from one end.
fn find_positions(
    rows: &mut dyn Rows,
    list: &Collection,
    value: &Bytes,
    from_tail: bool,
    (limit, max_len): (u64, u64),
) -> Result<Vec<u64>, Halt> {
    let (len, mut found) = (list.len(), Vec::new());
    for begin in (0..len.min(max_len)).step_by(SEARCH_CHUNK as usize) {
        let end = (begin + SEARCH_CHUNK).min(len).min(max_len);
        let ranks = if from_tail { len - end..len - begin } else { begin..end };
        let mut entries: Vec<_> = ranks.clone().zip(list.entries(rows, ranks)?).collect();
        if from_tail {
            entries.reverse();
        }
        for (rank, entry) in entries {
            if list.peek_value(rows, &entry)? == value {
                found.push(rank);
                if found.len() as u64 == limit {
                    return Ok(found);
                }
            }
        }
    }
    Ok(found)
}

fn zero_as_unlimited(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

pub(crate) fn lrem(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let count = parse_int(&args[2])?;
    let mut list = Collection::open(rows, &args[1], List)?;
    let limit = zero_as_unlimited(count.unsigned_abs());
    let mut ranks = find_positions(rows, &list, &args[3], count < 0, (limit, u64::MAX))?;
    ranks.sort_unstable();
    out.number(ranks.len() as i64);
    for rank in ranks.into_iter().rev() {
        list.remove(rows, rank)?;
    }
    list.save(rows)
}

pub(crate) fn linsert(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let is_after = is_keyword(&args[2], "after");
    if !is_after && !is_keyword(&args[2], "before") {
        return Err(SYNTAX.into());
    }
    let mut list = Collection::open(rows, &args[1], List)?;
    match find_positions(rows, &list, &args[3], false, (1, u64::MAX))?.pop() {
        Some(rank) => {
            insert(rows, &mut list, rank + u64::from(is_after), &args[4])?;
            out.number(list.len() as i64);
        }
        None => out.number(-i64::from(list.exists())),
    }
    list.save(rows)
}

pub(crate) fn lpos(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (mut nth, mut count, mut max_len) = (1_i64, None, 0);
    for option in args[3..].chunks(2) {
        match option {
            [name, value] if is_keyword(name, "rank") => {
                nth = Some(parse_int(value)?).filter(|nth| *nth != 0).ok_or(ZERO_RANK)?
            }
            [name, value] if is_keyword(name, "count") => {
                count = Some(parse_unsigned(value, "ERR COUNT can't be negative")?)
            }
            [name, value] if is_keyword(name, "maxlen") => {
                max_len = parse_unsigned(value, "ERR MAXLEN can't be negative")?
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    let skipped = nth.unsigned_abs() - 1;
    let list = Collection::open(rows, &args[1], List)?;
    let limit = zero_as_unlimited(count.unwrap_or(1)).saturating_add(skipped);
    let found = find_positions(rows, &list, &args[2], nth < 0, (limit, zero_as_unlimited(max_len)))?;
    let found = found.get(skipped as usize..).unwrap_or_default();
    match count {
        Some(_) => out.array(found.len()),
        None if found.is_empty() => out.null(),
        None => {}
    }
    found.iter().for_each(|rank| out.number(*rank as i64));
    Ok(())
}
