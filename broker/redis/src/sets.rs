//! Commands on sets.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::collection::{Collection, Kind::Set, MAX_READ_ENTRIES, READ_TOO_LARGE, name_of};
use crate::elements::{
    Budget, INVALID_NUMKEYS, NEGATIVE_LIMIT, is_keyword, parse_pop_count, parse_positive, parse_unsigned,
    sort_if_intset,
};
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// The set operations, as values for const generics.
pub(crate) const UNION: u8 = 0;
pub(crate) const INTERSECTION: u8 = 1;
pub(crate) const DIFFERENCE: u8 = 2;

fn add(rows: &mut dyn Rows, set: &mut Collection, member: &[u8]) -> Result<bool, Halt> {
    Ok(set.get(rows, member)?.is_none() && set.set(rows, member, b"")?)
}

pub(crate) fn sadd(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (mut set, mut added) = (Collection::open(rows, &args[1], Set)?, 0);
    for member in &args[2..] {
        added += i64::from(add(rows, &mut set, member)?);
    }
    out.number(added);
    set.save(rows)
}

pub(crate) fn smembers(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let set = Collection::open(rows, &args[1], Set)?;
    let mut entries = set.entries(rows, 0..set.len())?;
    sort_if_intset(&mut entries, |entry| name_of(entry));
    out.set(entries.len());
    entries.iter().for_each(|entry| out.bulk(name_of(entry)));
    Ok(())
}

pub(crate) fn smismember(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut set = Collection::open(rows, &args[1], Set)?;
    out.array(args.len() - 2);
    for member in &args[2..] {
        out.number(i64::from(set.get(rows, member)?.is_some()));
    }
    Ok(())
}

pub(crate) fn spop(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let count = parse_pop_count(&args[2..])?;
    let mut set = Collection::open(rows, &args[1], Set)?;
    let taken = count.unwrap_or(1).min(set.len());
    match count {
        Some(_) if taken == set.len() => return smembers(rows, args, out).and_then(|()| set.clear(rows)),
        Some(_) => out.set(taken as usize),
        None if taken == 0 => out.null(),
        None => {}
    }
    for _ in 0..taken {
        out.bulk(name_of(&set.remove(rows, rand::random_range(0..set.len()))?));
    }
    set.save(rows)
}

pub(crate) fn smove(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (mut from, member) = (Collection::open(rows, &args[1], Set)?, &args[3]);
    let is_member = from.get(rows, member)?.is_some();
    out.number(i64::from(is_member));
    if !from.exists() || args[1] == args[2] {
        return Ok(());
    }
    let mut to = Collection::open(rows, &args[2], Set)?;
    if from.remove_named(rows, member)? {
        add(rows, &mut to, member)?;
    }
    from.save(rows)?;
    to.save(rows)
}

/// Computes a union, intersection or difference, stopping after `limit` members.
fn set_operation(
    rows: &mut dyn Rows,
    keys: &[Bytes],
    operation: u8,
    limit: u64,
    budget: &mut Budget,
) -> Result<BTreeSet<Bytes>, Halt> {
    let other_keys: BTreeSet<_> = keys.iter().filter(|key| **key != keys[0]).collect();
    let distinct = std::iter::once(&keys[0]).chain(other_keys);
    let sets = distinct.map(|key| {
        let set = Collection::open(rows, key, Set)?;
        budget
            .charge_retained(size_of_val(&set) + set.root_bytes())
            .map(|()| set)
    });
    let mut sets = sets.collect::<Result<Vec<_>, _>>()?;
    let mut members = BTreeSet::new();
    match operation {
        INTERSECTION => sets.sort_by_key(Collection::len),
        DIFFERENCE if keys[1..].contains(&keys[0]) => return Ok(members),
        _ => {}
    }
    let mut others = sets.split_off(if operation == UNION { sets.len() } else { 1 });
    for set in sets {
        set.for_each_entry(rows, 0..set.len(), |rows, entry| {
            let member = name_of(&entry);
            budget.charge_element_read(member)?;
            for other in &mut others {
                budget.charge_element_read(b"")?;
                if other.get(rows, member)?.is_some() != (operation == INTERSECTION) {
                    return Ok(true);
                }
            }
            if members.insert(Bytes::copy_from_slice(member)) {
                budget.charge_retained(member.len())?;
            }
            Ok((members.len() as u64) < limit)
        })?;
    }
    Ok(members)
}

/// `SUNION`, `SINTER`, `SDIFF`.
pub(crate) fn reply_set_operation<const OP: u8>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut budget = Budget::default();
    let mut members = Vec::from_iter(set_operation(rows, &args[1..], OP, MAX_READ_ENTRIES + 1, &mut budget)?);
    if members.len() as u64 > MAX_READ_ENTRIES || members.iter().map(Bytes::len).sum::<usize>() > MAX_BYTES {
        return Err(READ_TOO_LARGE.into());
    }
    sort_if_intset(&mut members, |member| member);
    out.set(members.len());
    members.iter().for_each(|member| out.bulk(member));
    Ok(())
}

pub(crate) fn sintercard(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let split = args[2..].split_at_checked(parse_positive(&args[1], INVALID_NUMKEYS)? as usize);
    let (keys, options) = split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let mut limit = 0;
    for option in options.chunks(2) {
        match option {
            [name, value] if is_keyword(name, "limit") => limit = parse_unsigned(value, NEGATIVE_LIMIT)?,
            _ => return Err(SYNTAX.into()),
        }
    }
    let limit = if limit == 0 { u64::MAX } else { limit };
    out.number(set_operation(rows, keys, INTERSECTION, limit, &mut Budget::default())?.len() as i64);
    Ok(())
}

/// `SUNIONSTORE`, `SINTERSTORE`, `SDIFFSTORE`.
pub(crate) fn store_set_operation<const OP: u8>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut budget = Budget::default();
    let members = set_operation(rows, &args[2..], OP, u64::MAX, &mut budget)?;
    let mut set = Collection::replace_with_empty(rows, &args[1], Set)?;
    for member in &members {
        let number = set.allocate_sequence_number();
        set.add(rows, number, member, b"")?;
    }
    out.number(members.len() as i64);
    set.save(rows)
}
