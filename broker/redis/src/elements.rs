//! What commands on several types of collections have in common.

use bytes::Bytes;

use crate::collection::{Collection, Kind, MAX_READ, TOO_MANY, name_of, number_of};
use crate::expiry::NO_NUMBER;
use crate::glob::matches;
use crate::number::whole;
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, Rows};
use crate::scan::Scan;
use crate::strings::SYNTAX;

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

/// Entries by chance: so many different ones, or if that is negative so many that may be the same.
pub(crate) fn by_chance(rows: &mut dyn Rows, collection: &Collection, count: i64) -> Result<Vec<Bytes>, Halt> {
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
        // It is not to keep its page in memory.
        found.push(Bytes::copy_from_slice(&entry));
    }
    Ok(found)
}

/// `HSCAN`, `SSCAN`, `ZSCAN`. A cursor is the number of the next entry, so those with the same number come together.
pub(crate) fn scan(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    /// One that has no more is given whole.
    const SMALL: u64 = 128;
    let asked = Scan::read(&words[2..])?;
    if asked.kind.is_some() {
        return Err(SYNTAX.into());
    }
    let mut collection = Collection::open(rows, &words[1], kind)?;
    let (len, start) = (collection.len(), collection.rank_of(rows, asked.cursor, b"")?);
    let (mut end, mut next) = (len, 0);
    if len > SMALL && start + (asked.count as u64) < len {
        let last = number_of(&collection.entry(rows, start + asked.count as u64 - 1)?);
        next = last.saturating_add(1);
        end = collection.rank_of(rows, next, b"")?;
    }
    let mut entries = collection.entries(rows, start..end)?;
    entries.retain(|entry| asked.pattern.as_ref().is_none_or(|it| matches(it, name_of(entry))));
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
