//! Sorted set commands that work on single members or on the lowest and highest ones.

use bytes::Bytes;

use crate::blocking::seconds;
use crate::collection::{Collection, Kind::Sorted, name_of};
use crate::elements::{MultiPop, end, how_many};
use crate::reply::Replies;
use crate::rows::{Done, Rows};
use crate::score;
use crate::strings::SYNTAX;

const NO_FLOAT: &str = "ERR value is not a valid float";

/// What `ZADD` is asked beside scores and members.
#[derive(Default)]
struct Options {
    only_new: bool,
    only_old: bool,
    only_higher: bool,
    only_lower: bool,
    counts_changed: bool,
    adds: bool,
}

pub(crate) fn zadd(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (mut options, mut pairs) = (Options::default(), &words[2..]);
    while let [word, rest @ ..] = pairs {
        *match word.to_ascii_uppercase().as_slice() {
            b"NX" => &mut options.only_new,
            b"XX" => &mut options.only_old,
            b"GT" => &mut options.only_higher,
            b"LT" => &mut options.only_lower,
            b"CH" => &mut options.counts_changed,
            b"INCR" => &mut options.adds,
            _ => break,
        } = true;
        pairs = rest;
    }
    let conditions = [options.only_new, options.only_higher, options.only_lower];
    let refusal = if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        SYNTAX
    } else if options.only_new && options.only_old {
        "ERR XX and NX options at the same time are not compatible"
    } else if conditions.into_iter().filter(|is_said| *is_said).count() > 1 {
        "ERR GT, LT, and/or NX options at the same time are not compatible"
    } else if options.adds && pairs.len() > 2 {
        "ERR INCR option supports a single increment-element pair"
    } else {
        return add(rows, &words[1], pairs, &options, out);
    };
    Err(refusal.into())
}

pub(crate) fn zincrby(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let options = Options {
        adds: true,
        ..Options::default()
    };
    add(rows, &words[1], &words[2..], &options, out)
}

fn add(rows: &mut dyn Rows, key: &Bytes, pairs: &[Bytes], options: &Options, out: &mut Replies) -> Done {
    let pairs = pairs
        .chunks_exact(2)
        .map(|pair| Some((score::read(&pair[0])?, &pair[1])));
    let pairs = pairs.collect::<Option<Vec<_>>>().ok_or(NO_FLOAT)?;
    let (mut set, mut count, mut last) = (Collection::open(rows, key, Sorted)?, 0, None);
    for (mut score, member) in pairs {
        let before = set.get(rows, member)?.map(|(number, _)| score::of_number(number));
        if options.only_new && before.is_some() || options.only_old && before.is_none() {
            continue;
        }
        if let Some(before) = before {
            score += if options.adds { before } else { 0.0 };
            if score.is_nan() {
                return Err("ERR resulting score is not a number (NaN)".into());
            }
            if options.only_higher && score <= before || options.only_lower && score >= before {
                continue;
            }
        }
        last = Some(score);
        if before != last {
            set.unset(rows, member)?;
            set.add(rows, score::number(score), member, b"")?;
            count += i64::from(before.is_none() || options.counts_changed);
        }
    }
    match (options.adds, last) {
        (false, _) => out.number(count),
        (true, Some(score)) => out.score(score),
        (true, None) => out.null(),
    }
    set.save(rows)
}

pub(crate) fn zscore(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut set = Collection::open(rows, &words[1], Sorted)?;
    for member in &words[2..] {
        match set.get(rows, member)? {
            Some((number, _)) => out.score(score::of_number(number)),
            None => out.null(),
        }
    }
    Ok(())
}

pub(crate) fn zmscore(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    out.array(words.len() - 2);
    zscore(rows, words, out)
}

pub(crate) fn zrank<const BACK: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut set = Collection::open(rows, &words[1], Sorted)?;
    match set.get(rows, &words[2])? {
        Some((number, _)) => {
            let rank = set.rank_of(rows, number, &words[2])? as i64;
            out.number(if BACK { set.len() as i64 - 1 - rank } else { rank });
        }
        None => out.null(),
    }
    Ok(())
}

pub(crate) fn pop<const LOWEST: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let count = how_many(&words[2..])?;
    let set = Collection::open(rows, &words[1], Sorted)?;
    let taken = count.unwrap_or(1).min(set.len());
    match count {
        Some(_) => out.pairs(taken as usize, true),
        None => out.array(2 * taken as usize),
    }
    let is_nested = count.is_some() && out.is_3;
    take_many(rows, set, taken, LOWEST, is_nested, out)
}

/// Pops up to `count` members, replies with each and its score, and saves.
fn take_many(
    rows: &mut dyn Rows,
    set: Collection,
    count: u64,
    is_lowest: bool,
    is_nested: bool,
    out: &mut Replies,
) -> Done {
    let ranks = end(&set, count, is_lowest);
    let mut entries = set.entries(rows, ranks.clone())?;
    if !is_lowest {
        entries.reverse();
    }
    for entry in entries {
        if is_nested {
            out.array(2);
        }
        out.bulk(name_of(&entry));
        out.score(score::of(&entry));
    }
    set.cut(rows, ranks)
}

/// `ZMPOP`, and one try of `BZMPOP`.
pub(crate) fn zmpop<const BLOCKS: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let asked = MultiPop::parse(words, BLOCKS, ["min", "max"])?;
    for key in asked.keys {
        let set = Collection::open(rows, key, Sorted)?;
        if set.len() > 0 {
            out.array(2);
            out.bulk(key);
            out.array(asked.count.min(set.len()) as usize);
            return take_many(rows, set, asked.count, asked.takes_first, true, out);
        }
    }
    out.null_array();
    Ok(())
}

/// Gives a key a sorted set of these distinct members, in place of whatever it has, and replies with their number.
pub(crate) fn store(rows: &mut dyn Rows, key: &Bytes, members: &[(f64, Bytes)], out: &mut Replies) -> Done {
    let mut set = Collection::replace(rows, key, Sorted)?;
    for (score, member) in members {
        set.add(rows, score::number(*score), member, b"")?;
    }
    out.number(members.len() as i64);
    set.save(rows)
}

/// One try of `BZPOPMIN` or `BZPOPMAX`.
pub(crate) fn pop_any<const LOWEST: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    seconds(&words[words.len() - 1])?;
    for key in &words[1..words.len() - 1] {
        let set = Collection::open(rows, key, Sorted)?;
        if set.len() > 0 {
            out.array(3);
            out.bulk(key);
            return take_many(rows, set, 1, LOWEST, false, out);
        }
    }
    out.null_array();
    Ok(())
}
