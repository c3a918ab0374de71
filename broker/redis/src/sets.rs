//! Commands on sets.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::collection::{Collection, Kind::Set, MAX_READ, TOO_MANY, name_of};
use crate::elements::{Budget, NEGATIVE_LIMIT, NO_KEYS, how_many, is, natural, order_integers, positive};
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// How sets are put together.
pub(crate) const UNION: u8 = 0;
pub(crate) const COMMON: u8 = 1;
pub(crate) const DIFFERENCE: u8 = 2;

fn add(rows: &mut dyn Rows, set: &mut Collection, member: &[u8]) -> Result<bool, Halt> {
    Ok(set.get(rows, member)?.is_none() && set.set(rows, member, b"")?)
}

pub(crate) fn sadd(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (mut set, mut added) = (Collection::open(rows, &words[1], Set)?, 0);
    for member in &words[2..] {
        added += i64::from(add(rows, &mut set, member)?);
    }
    out.number(added);
    set.save(rows)
}

pub(crate) fn smembers(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let set = Collection::open(rows, &words[1], Set)?;
    let mut entries = set.entries(rows, 0..set.len())?;
    order_integers(&mut entries, |entry| name_of(entry));
    out.set(entries.len());
    entries.iter().for_each(|entry| out.bulk(name_of(entry)));
    Ok(())
}

pub(crate) fn smismember(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut set = Collection::open(rows, &words[1], Set)?;
    out.array(words.len() - 2);
    for member in &words[2..] {
        out.number(i64::from(set.get(rows, member)?.is_some()));
    }
    Ok(())
}

pub(crate) fn spop(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let count = how_many(&words[2..])?;
    let mut set = Collection::open(rows, &words[1], Set)?;
    let taken = count.unwrap_or(1).min(set.len());
    match count {
        Some(_) if taken == set.len() => return smembers(rows, words, out).and_then(|()| set.clear(rows)),
        Some(_) => out.set(taken as usize),
        None if taken == 0 => out.null(),
        None => {}
    }
    for _ in 0..taken {
        out.bulk(name_of(&set.remove(rows, rand::random_range(0..set.len()))?));
    }
    set.save(rows)
}

pub(crate) fn smove(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (mut from, member) = (Collection::open(rows, &words[1], Set)?, &words[3]);
    let is_there = from.get(rows, member)?.is_some();
    out.number(i64::from(is_there));
    if !from.exists() || words[1] == words[2] {
        return Ok(());
    }
    let mut to = Collection::open(rows, &words[2], Set)?;
    if from.unset(rows, member)? {
        add(rows, &mut to, member)?;
    }
    from.save(rows)?;
    to.save(rows)
}

/// The members of the result; the first `limit` that are found.
fn together(
    rows: &mut dyn Rows,
    keys: &[Bytes],
    how: u8,
    limit: u64,
    budget: &mut Budget,
) -> Result<BTreeSet<Bytes>, Halt> {
    let other_keys: BTreeSet<_> = keys.iter().filter(|key| **key != keys[0]).collect();
    let distinct = std::iter::once(&keys[0]).chain(other_keys);
    let sets = distinct.map(|key| {
        let set = Collection::open(rows, key, Set)?;
        budget.keep(size_of_val(&set) + set.root_bytes()).map(|()| set)
    });
    let mut sets = sets.collect::<Result<Vec<_>, _>>()?;
    let mut members = BTreeSet::new();
    match how {
        COMMON => sets.sort_by_key(Collection::len),
        DIFFERENCE if keys[1..].contains(&keys[0]) => return Ok(members),
        _ => {}
    }
    let mut others = sets.split_off(if how == UNION { sets.len() } else { 1 });
    for set in sets {
        set.each(rows, 0..set.len(), |rows, entry| {
            let member = name_of(&entry);
            budget.spend(member)?;
            for other in &mut others {
                budget.spend(b"")?;
                if other.get(rows, member)?.is_some() != (how == COMMON) {
                    return Ok(true);
                }
            }
            if members.insert(Bytes::copy_from_slice(member)) {
                budget.keep(member.len())?;
            }
            Ok((members.len() as u64) < limit)
        })?;
    }
    Ok(members)
}

/// `SUNION`, `SINTER`, `SDIFF`.
pub(crate) fn combine<const HOW: u8>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut budget = Budget::default();
    let mut members = Vec::from_iter(together(rows, &words[1..], HOW, MAX_READ + 1, &mut budget)?);
    if members.len() as u64 > MAX_READ || members.iter().map(Bytes::len).sum::<usize>() > MAX_BYTES {
        return Err(TOO_MANY.into());
    }
    order_integers(&mut members, |member| member);
    out.set(members.len());
    members.iter().for_each(|member| out.bulk(member));
    Ok(())
}

pub(crate) fn sintercard(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let split = words[2..].split_at_checked(positive(&words[1], NO_KEYS)? as usize);
    let (keys, options) = split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let mut limit = 0;
    for option in options.chunks(2) {
        match option {
            [name, value] if is(name, "limit") => limit = natural(value, NEGATIVE_LIMIT)?,
            _ => return Err(SYNTAX.into()),
        }
    }
    let limit = if limit == 0 { u64::MAX } else { limit };
    out.number(together(rows, keys, COMMON, limit, &mut Budget::default())?.len() as i64);
    Ok(())
}

/// The same with `STORE`.
pub(crate) fn store<const HOW: u8>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut budget = Budget::default();
    let members = together(rows, &words[2..], HOW, u64::MAX, &mut budget)?;
    let mut set = Collection::replace(rows, &words[1], Set)?;
    for member in &members {
        let number = set.number();
        set.add(rows, number, member, b"")?;
    }
    out.number(members.len() as i64);
    set.save(rows)
}
