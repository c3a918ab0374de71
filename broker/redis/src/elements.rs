//! What commands on several types of collections have in common.

use std::ops::Range;

use bytes::Bytes;

use crate::blocking::seconds;
use crate::collection::{Collection, Kind, MAX_READ, TOO_MANY, name_of, number_of};
use crate::expiry::NO_NUMBER;
use crate::glob::Matcher;
use crate::memory::Charge;
use crate::number::whole;
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, Rows};
use crate::scan::Scan;
use crate::strings::SYNTAX;

pub(crate) const NO_KEYS: &str = "ERR numkeys should be greater than 0";
pub(crate) const NEGATIVE_LIMIT: &str = "ERR LIMIT can't be negative";

/// Limits what a command that combines or sorts collections reads and keeps in memory.
#[derive(Default)]
pub(crate) struct Budget {
    bytes: usize,
    kept: usize,
    charge: Charge,
}

impl Budget {
    const MAX_BYTES: usize = 1 << 30;
    const PER_ELEMENT: usize = 64;

    /// Charges an element that stays in memory until this is dropped.
    pub(crate) fn keep(&mut self, bytes: usize) -> Done {
        // Vectors and hash tables can be half empty.
        self.kept += bytes + 2 * Self::PER_ELEMENT;
        self.charge.resize(self.kept)
    }

    pub(crate) fn spend(&mut self, element: &[u8]) -> Done {
        self.spend_bytes(element.len() + Self::PER_ELEMENT)
    }

    pub(crate) fn spend_bytes(&mut self, bytes: usize) -> Done {
        self.bytes += bytes;
        match self.bytes > Self::MAX_BYTES {
            true => {
                Err("ERR a command can combine or sort at most 1 GiB, counting 64 bytes more for each element".into())
            }
            false => Ok(()),
        }
    }
}

/// The arguments of `LMPOP`, `ZMPOP` and their blocking forms.
pub(crate) struct MultiPop<'w> {
    pub(crate) keys: &'w [Bytes],
    /// Whether it takes from the left or the lowest end.
    pub(crate) takes_first: bool,
    pub(crate) count: u64,
}

impl<'w> MultiPop<'w> {
    /// `ends`: the names of the first and the last end.
    pub(crate) fn parse(words: &'w [Bytes], blocks: bool, ends: [&str; 2]) -> Result<Self, Halt> {
        let (count, rest) = words[1 + usize::from(blocks)..].split_first().ok_or(SYNTAX)?;
        let (keys, rest) = rest
            .split_at_checked(positive(count, NO_KEYS)? as usize)
            .ok_or(SYNTAX)?;
        let (end, options) = rest.split_first().ok_or(SYNTAX)?;
        let takes_first = ends.iter().position(|name| is(end, name)).ok_or(SYNTAX)? == 0;
        let (count, rest) = match options {
            [name, count, rest @ ..] if is(name, "count") => {
                (positive(count, "ERR count should be greater than 0")?, rest)
            }
            rest => (1, rest),
        };
        if !rest.is_empty() {
            return Err(SYNTAX.into());
        }
        if blocks {
            seconds(&words[1])?;
        }
        Ok(MultiPop {
            keys,
            takes_first,
            count,
        })
    }
}

pub(crate) fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

pub(crate) fn integer(word: &[u8]) -> Result<i64, Halt> {
    Ok(whole(word).ok_or(NO_NUMBER)?)
}

/// A number that is not negative, or this error.
pub(crate) fn natural(word: &[u8], error: &'static str) -> Result<u64, Halt> {
    Ok(whole(word).and_then(|number| u64::try_from(number).ok()).ok_or(error)?)
}

pub(crate) fn positive(word: &[u8], error: &'static str) -> Result<u64, Halt> {
    Ok(Some(natural(word, error)?).filter(|number| *number > 0).ok_or(error)?)
}

/// The ranks of up to `count` elements at one end.
pub(crate) fn end(collection: &Collection, count: u64, is_first: bool) -> Range<u64> {
    let (len, count) = (collection.len(), count.min(collection.len()));
    if is_first { 0..count } else { len - count..len }
}

/// Sorts the members of a small set of integers by value, as Redis does.
pub(crate) fn order_integers<T>(members: &mut [T], name: impl Fn(&T) -> &[u8]) {
    const MAX_INTSET: usize = 512;
    if members.len() <= MAX_INTSET && members.iter().all(|member| whole(name(member)).is_some()) {
        members.sort_by_key(|member| whole(name(member)));
    }
}

/// How many are to be popped, if that is said.
pub(crate) fn how_many(words: &[Bytes]) -> Result<Option<u64>, Halt> {
    match words {
        [] => Ok(None),
        [count] => natural(count, "ERR value is out of range, must be positive").map(Some),
        _ => Err(SYNTAX.into()),
    }
}

pub(crate) fn len(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    out.number(Collection::open(rows, &words[1], kind)?.len() as i64);
    Ok(())
}

pub(crate) fn has(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    let found = Collection::open(rows, &words[1], kind)?.get(rows, &words[2])?;
    out.number(i64::from(found.is_some()));
    Ok(())
}

pub(crate) fn remove(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    let (mut collection, mut removed) = (Collection::open(rows, &words[1], kind)?, 0);
    for name in &words[2..] {
        removed += i64::from(collection.unset(rows, name)?);
    }
    out.number(removed);
    collection.save(rows)
}

/// `SRANDMEMBER`, `HRANDFIELD`, `ZRANDMEMBER`.
pub(crate) fn random(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    if kind == Kind::Set && words.len() > 3 {
        return Err(SYNTAX.into());
    }
    let count = words.get(2).map(|count| integer(count)).transpose()?;
    if count == Some(i64::MIN) {
        return Err(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807".into(),
        );
    }
    let with_values = match words.get(3..).unwrap_or_default() {
        [] => false,
        [with] if is(with, if kind == Kind::Hash { "withvalues" } else { "withscores" }) => true,
        _ => return Err(SYNTAX.into()),
    };
    if with_values && count.is_some_and(|count| count.abs() > i64::MAX / 2) {
        return Err("ERR value is out of range".into());
    }
    let mut collection = Collection::open(rows, &words[1], kind)?;
    let mut budget = Budget::default();
    let entries = by_chance(rows, &collection, count.unwrap_or(1), &mut budget)?;
    match count {
        None if entries.is_empty() => out.null(),
        None => {}
        Some(_) => out.pairs(entries.len(), with_values),
    }
    for entry in entries {
        out.pair(with_values);
        out.bulk(name_of(&entry));
        match kind {
            _ if !with_values => {}
            Kind::Hash => out.bulk(name_of(&collection.value(rows, &entry)?)),
            _ => out.score(crate::score::of(&entry)),
        }
    }
    Ok(())
}

/// Entries by chance: so many different ones, or if that is negative so many that may be the same.
fn by_chance(
    rows: &mut dyn Rows,
    collection: &Collection,
    count: i64,
    budget: &mut Budget,
) -> Result<Vec<Bytes>, Halt> {
    let len = collection.len();
    if len == 0 || count >= len as i64 {
        return collection.entries(rows, 0..len);
    }
    if count.unsigned_abs() > MAX_READ {
        return Err(TOO_MANY.into());
    }
    let ranks: Vec<_> = match count {
        ..0 => (count..0).map(|_| rand::random_range(0..len as usize)).collect(),
        _ => rand::seq::index::sample(&mut rand::rng(), len as usize, count as usize).into_vec(),
    };
    let (mut found, mut bytes) = (Vec::new(), 0);
    for rank in ranks {
        let entry = collection.entry(rows, rank as u64)?;
        bytes += entry.len();
        if bytes > MAX_BYTES {
            return Err(TOO_MANY.into());
        }
        budget.keep(entry.len())?;
        // It is not to keep its page in memory.
        found.push(Bytes::copy_from_slice(&entry));
    }
    Ok(found)
}

/// `HSCAN`, `SSCAN`, `ZSCAN`. A cursor is the number of the next entry, so those with the same number come together.
pub(crate) fn scan(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    /// One that has no more is given whole.
    const SMALL: u64 = 128;
    Scan::read(&words[2..3])?;
    let mut collection = Collection::open(rows, &words[1], kind)?;
    // Redis does not look at the options if the key does not exist.
    let words = if collection.exists() { &words[2..] } else { &words[2..3] };
    let asked = Scan::read(words)?;
    if asked.kind.is_some() {
        return Err(SYNTAX.into());
    }
    let (len, start) = (collection.len(), collection.rank_of(rows, asked.cursor, b"")?);
    let (mut end, mut next) = (len, 0);
    if len > SMALL && start + (asked.count as u64) < len {
        let last = number_of(&collection.entry(rows, start + asked.count as u64 - 1)?);
        next = last.saturating_add(1);
        end = collection.rank_of(rows, next, b"")?;
    }
    let mut entries = collection.entries(rows, start..end)?;
    if kind == Kind::Set {
        order_integers(&mut entries, |entry| name_of(entry));
    }
    let mut matcher = Matcher::default();
    entries.retain(|entry| {
        asked
            .pattern
            .as_ref()
            .is_none_or(|it| matcher.matches(it, name_of(entry)))
    });
    matcher.check()?;
    out.array(2);
    out.bulk(next.to_string().as_bytes());
    out.array(entries.len() * if kind == Kind::Set { 1 } else { 2 });
    for entry in entries {
        out.bulk(name_of(&entry));
        match kind {
            Kind::Hash => out.bulk(name_of(&collection.value(rows, &entry)?)),
            Kind::Sorted => out.bulk(crate::score::text(crate::score::of(&entry)).as_bytes()),
            _ => {}
        }
    }
    Ok(())
}
