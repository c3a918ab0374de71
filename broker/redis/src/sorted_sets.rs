//! Sorted set commands that work on single members or on the lowest and highest ones.

use bytes::Bytes;

use crate::blocking::parse_timeout;
use crate::collection::{Collection, Kind::Sorted, name_of};
use crate::elements::{MultiPop, first_or_last_ranks, parse_pop_count};
use crate::reply::Replies;
use crate::rows::{Done, Rows};
use crate::score;
use crate::strings::SYNTAX;

const NOT_A_FLOAT: &str = "ERR value is not a valid float";

/// The flags of `ZADD`.
#[derive(Default)]
struct ZaddOptions {
    only_new: bool,
    only_existing: bool,
    only_higher: bool,
    only_lower: bool,
    counts_changed: bool,
    increments: bool,
}

pub(crate) fn zadd(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (mut options, mut pairs) = (ZaddOptions::default(), &args[2..]);
    while let [arg, rest @ ..] = pairs {
        *match arg.to_ascii_uppercase().as_slice() {
            b"NX" => &mut options.only_new,
            b"XX" => &mut options.only_existing,
            b"GT" => &mut options.only_higher,
            b"LT" => &mut options.only_lower,
            b"CH" => &mut options.counts_changed,
            b"INCR" => &mut options.increments,
            _ => break,
        } = true;
        pairs = rest;
    }
    let conditions = [options.only_new, options.only_higher, options.only_lower];
    let error = if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        SYNTAX
    } else if options.only_new && options.only_existing {
        "ERR XX and NX options at the same time are not compatible"
    } else if conditions.into_iter().filter(|is_set| *is_set).count() > 1 {
        "ERR GT, LT, and/or NX options at the same time are not compatible"
    } else if options.increments && pairs.len() > 2 {
        "ERR INCR option supports a single increment-element pair"
    } else {
        return add(rows, &args[1], pairs, &options, out);
    };
    Err(error.into())
}

pub(crate) fn zincrby(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let options = ZaddOptions {
        increments: true,
        ..ZaddOptions::default()
    };
    add(rows, &args[1], &args[2..], &options, out)
}

fn add(rows: &mut dyn Rows, key: &Bytes, pairs: &[Bytes], options: &ZaddOptions, out: &mut Replies) -> Done {
    let pairs = pairs
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| Some((score::parse_strict(&pair[0])?, &pair[1])));
    let pairs = pairs.collect::<Option<Vec<_>>>().ok_or(NOT_A_FLOAT)?;
    let (mut set, mut count, mut last) = (Collection::open(rows, key, Sorted)?, 0, None);
    for (mut score, member) in pairs {
        let before = set.get(rows, member)?.map(|(number, _)| score::decode(number));
        if options.only_new && before.is_some() || options.only_existing && before.is_none() {
            continue;
        }
        if let Some(before) = before {
            score += if options.increments { before } else { 0.0 };
            if score.is_nan() {
                return Err("ERR resulting score is not a number (NaN)".into());
            }
            if options.only_higher && score <= before || options.only_lower && score >= before {
                continue;
            }
        }
        last = Some(score);
        if before != last {
            set.remove_named(rows, member)?;
            set.add(rows, score::encode(score), member, b"")?;
            count += i64::from(before.is_none() || options.counts_changed);
        }
    }
    match (options.increments, last) {
        (false, _) => out.number(count),
        (true, Some(score)) => out.score(score),
        (true, None) => out.null(),
    }
    set.save(rows)
}

pub(crate) fn zscore(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut set = Collection::open(rows, &args[1], Sorted)?;
    for member in &args[2..] {
        match set.get(rows, member)? {
            Some((number, _)) => out.score(score::decode(number)),
            None => out.null(),
        }
    }
    Ok(())
}

pub(crate) fn zmscore(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    out.array(args.len() - 2);
    zscore(rows, args, out)
}

pub(crate) fn zrank<const REV: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut set = Collection::open(rows, &args[1], Sorted)?;
    match set.get(rows, &args[2])? {
        Some((number, _)) => {
            let rank = set.rank_of(rows, number, &args[2])? as i64;
            out.number(if REV { set.len() as i64 - 1 - rank } else { rank });
        }
        None => out.null(),
    }
    Ok(())
}

pub(crate) fn pop<const LOWEST: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let count = parse_pop_count(&args[2..])?;
    let set = Collection::open(rows, &args[1], Sorted)?;
    let taken = count.unwrap_or(1).min(set.len());
    match count {
        Some(_) => out.begin_member_array(taken as usize, true),
        None => out.array(2 * taken as usize),
    }
    let is_nested = count.is_some() && out.is_3;
    pop_many(rows, set, taken, LOWEST, is_nested, out)
}

/// Pops up to `count` members, replies with each and its score, and saves.
fn pop_many(
    rows: &mut dyn Rows,
    set: Collection,
    count: u64,
    is_lowest: bool,
    is_nested: bool,
    out: &mut Replies,
) -> Done {
    let ranks = first_or_last_ranks(&set, count, is_lowest);
    let mut entries = set.entries(rows, ranks.clone())?;
    if !is_lowest {
        entries.reverse();
    }
    for entry in entries {
        if is_nested {
            out.array(2);
        }
        out.bulk(name_of(&entry));
        out.score(score::of_entry(&entry));
    }
    set.remove_and_save(rows, ranks)
}

/// `ZMPOP`, or one non-blocking attempt of `BZMPOP`.
pub(crate) fn zmpop<const BLOCKS: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let request = MultiPop::parse(args, BLOCKS, ["min", "max"])?;
    for key in request.keys {
        let set = Collection::open(rows, key, Sorted)?;
        if set.len() > 0 {
            out.array(2);
            out.bulk(key);
            out.array(request.count.min(set.len()) as usize);
            return pop_many(rows, set, request.count, request.takes_first, true, out);
        }
    }
    out.null_array();
    Ok(())
}

/// Replaces the value of `key` with a sorted set of these distinct members, and replies with their count.
pub(crate) fn replace_with_sorted_set(
    rows: &mut dyn Rows,
    key: &Bytes,
    members: &[(f64, Bytes)],
    out: &mut Replies,
) -> Done {
    let mut set = Collection::replace_with_empty(rows, key, Sorted)?;
    for (score, member) in members {
        set.add(rows, score::encode(*score), member, b"")?;
    }
    out.number(members.len() as i64);
    set.save(rows)
}

/// One non-blocking attempt of `BZPOPMIN` or `BZPOPMAX`.
pub(crate) fn pop_first_non_empty<const LOWEST: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    parse_timeout(&args[args.len() - 1])?;
    for key in &args[1..args.len() - 1] {
        let set = Collection::open(rows, key, Sorted)?;
        if set.len() > 0 {
            out.array(3);
            out.bulk(key);
            return pop_many(rows, set, 1, LOWEST, false, out);
        }
    }
    out.null_array();
    Ok(())
}
