//! Handlers and argument parsers shared by several collection types.

use std::ops::Range;

use bytes::Bytes;

use crate::blocking::parse_timeout;
use crate::collection::{Collection, Kind, MAX_READ_ENTRIES, READ_TOO_LARGE, name_of, sequence_or_score};
use crate::expiry::NOT_AN_INTEGER;
use crate::glob::Matcher;
use crate::memory::Charge;
use crate::number::whole;
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, Rows};
use crate::scan::Scan;
use crate::strings::SYNTAX;

pub(crate) const INVALID_NUMKEYS: &str = "ERR numkeys should be greater than 0";
pub(crate) const NEGATIVE_LIMIT: &str = "ERR LIMIT can't be negative";

/// Limits what a command that combines or sorts collections reads and keeps in memory.
#[derive(Default)]
pub(crate) struct Budget {
    read_bytes: usize,
    retained_bytes: usize,
    charge: Charge,
}

impl Budget {
    const MAX_BYTES: usize = 1 << 30;
    const ELEMENT_OVERHEAD: usize = 64;

    /// Charges the shared memory budget for an element. The charge lasts until this `Budget` is dropped.
    pub(crate) fn charge_retained(&mut self, bytes: usize) -> Done {
        // Count the overhead twice, because vectors and hash tables can be half empty.
        self.retained_bytes += bytes + 2 * Self::ELEMENT_OVERHEAD;
        self.charge.resize(self.retained_bytes)
    }

    pub(crate) fn charge_element_read(&mut self, element: &[u8]) -> Done {
        self.charge_bytes_read(element.len() + Self::ELEMENT_OVERHEAD)
    }

    pub(crate) fn charge_bytes_read(&mut self, bytes: usize) -> Done {
        self.read_bytes += bytes;
        match self.read_bytes > Self::MAX_BYTES {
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
    /// Whether to pop from the left (lists) or the minimum (sorted sets).
    pub(crate) takes_first: bool,
    pub(crate) count: u64,
}

impl<'w> MultiPop<'w> {
    /// `ends` are the keywords for the two ends, such as `LEFT` and `RIGHT`.
    pub(crate) fn parse(args: &'w [Bytes], blocks: bool, ends: [&str; 2]) -> Result<Self, Halt> {
        let (count, rest) = args[1 + usize::from(blocks)..].split_first().ok_or(SYNTAX)?;
        let (keys, rest) = rest
            .split_at_checked(parse_positive(count, INVALID_NUMKEYS)? as usize)
            .ok_or(SYNTAX)?;
        let (end, options) = rest.split_first().ok_or(SYNTAX)?;
        let takes_first = ends.iter().position(|name| is_keyword(end, name)).ok_or(SYNTAX)? == 0;
        let (count, rest) = match options {
            [name, count, rest @ ..] if is_keyword(name, "count") => {
                (parse_positive(count, "ERR count should be greater than 0")?, rest)
            }
            rest => (1, rest),
        };
        if !rest.is_empty() {
            return Err(SYNTAX.into());
        }
        if blocks {
            parse_timeout(&args[1])?;
        }
        Ok(MultiPop {
            keys,
            takes_first,
            count,
        })
    }
}

pub(crate) fn is_keyword(arg: &[u8], name: &str) -> bool {
    arg.eq_ignore_ascii_case(name.as_bytes())
}

pub(crate) fn parse_int(arg: &[u8]) -> Result<i64, Halt> {
    Ok(whole(arg).ok_or(NOT_AN_INTEGER)?)
}

/// Parses a non-negative integer, or fails with `error`.
pub(crate) fn parse_unsigned(arg: &[u8], error: &'static str) -> Result<u64, Halt> {
    Ok(whole(arg).and_then(|number| u64::try_from(number).ok()).ok_or(error)?)
}

pub(crate) fn parse_positive(arg: &[u8], error: &'static str) -> Result<u64, Halt> {
    Ok(Some(parse_unsigned(arg, error)?)
        .filter(|number| *number > 0)
        .ok_or(error)?)
}

/// The ranks of the first or last `count` elements.
pub(crate) fn first_or_last_ranks(collection: &Collection, count: u64, is_first: bool) -> Range<u64> {
    let (len, count) = (collection.len(), count.min(collection.len()));
    if is_first { 0..count } else { len - count..len }
}

/// Sorts the members of a small set of integers by value, as Redis does.
pub(crate) fn sort_if_intset<T>(members: &mut [T], name: impl Fn(&T) -> &[u8]) {
    const MAX_INTSET: usize = 512;
    if members.len() <= MAX_INTSET && members.iter().all(|member| whole(name(member)).is_some()) {
        members.sort_by_key(|member| whole(name(member)));
    }
}

/// Parses the optional count of a pop command.
pub(crate) fn parse_pop_count(args: &[Bytes]) -> Result<Option<u64>, Halt> {
    match args {
        [] => Ok(None),
        [count] => parse_unsigned(count, "ERR value is out of range, must be positive").map(Some),
        _ => Err(SYNTAX.into()),
    }
}

pub(crate) fn len(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    out.number(Collection::open(rows, &args[1], kind)?.len() as i64);
    Ok(())
}

pub(crate) fn has_element(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    let found = Collection::open(rows, &args[1], kind)?.get(rows, &args[2])?;
    out.number(i64::from(found.is_some()));
    Ok(())
}

pub(crate) fn remove(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    let (mut collection, mut removed) = (Collection::open(rows, &args[1], kind)?, 0);
    for name in &args[2..] {
        removed += i64::from(collection.remove_named(rows, name)?);
    }
    out.number(removed);
    collection.save(rows)
}

/// `SRANDMEMBER`, `HRANDFIELD`, `ZRANDMEMBER`.
pub(crate) fn random_elements(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    if kind == Kind::Set && args.len() > 3 {
        return Err(SYNTAX.into());
    }
    let count = args.get(2).map(|count| parse_int(count)).transpose()?;
    if count == Some(i64::MIN) {
        return Err(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807".into(),
        );
    }
    let with_values = match args.get(3..).unwrap_or_default() {
        [] => false,
        [with] if is_keyword(with, if kind == Kind::Hash { "withvalues" } else { "withscores" }) => true,
        _ => return Err(SYNTAX.into()),
    };
    if with_values && count.is_some_and(|count| count.abs() > i64::MAX / 2) {
        return Err("ERR value is out of range".into());
    }
    let mut collection = Collection::open(rows, &args[1], kind)?;
    let mut budget = Budget::default();
    let entries = random_entries(rows, &collection, count.unwrap_or(1), &mut budget)?;
    match count {
        None if entries.is_empty() => out.null(),
        None => {}
        Some(_) => out.begin_member_array(entries.len(), with_values),
    }
    for entry in entries {
        out.begin_pair(with_values);
        out.bulk(name_of(&entry));
        match kind {
            _ if !with_values => {}
            Kind::Hash => out.bulk(name_of(&collection.value(rows, &entry)?)),
            _ => out.score(crate::score::of_entry(&entry)),
        }
    }
    Ok(())
}

/// Picks `count` distinct random entries. If `count` is negative, picks `-count` entries and allows duplicates.
fn random_entries(
    rows: &mut dyn Rows,
    collection: &Collection,
    count: i64,
    budget: &mut Budget,
) -> Result<Vec<Bytes>, Halt> {
    let len = collection.len();
    if len == 0 || count >= len as i64 {
        return collection.entries(rows, 0..len);
    }
    if count.unsigned_abs() > MAX_READ_ENTRIES {
        return Err(READ_TOO_LARGE.into());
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
            return Err(READ_TOO_LARGE.into());
        }
        budget.charge_retained(entry.len())?;
        // Copied so that the entry does not keep its whole page in memory.
        found.push(Bytes::copy_from_slice(&entry));
    }
    Ok(found)
}

/// `HSCAN`, `SSCAN`, `ZSCAN`. The cursor is the next entry's sequence number or score, so members with equal scores are
/// returned together.
pub(crate) fn scan(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies, kind: Kind) -> Done {
    /// A collection up to this size is returned in one page.
    const MAX_SINGLE_PAGE_ELEMENTS: u64 = 128;
    Scan::read(&args[2..3])?;
    let mut collection = Collection::open(rows, &args[1], kind)?;
    // Redis does not look at the options if the key does not exist.
    let args = if collection.exists() { &args[2..] } else { &args[2..3] };
    let request = Scan::read(args)?;
    if request.kind.is_some() {
        return Err(SYNTAX.into());
    }
    let (len, start) = (collection.len(), collection.rank_of(rows, request.cursor, b"")?);
    let (mut end, mut next) = (len, 0);
    if len > MAX_SINGLE_PAGE_ELEMENTS && start + (request.count as u64) < len {
        let last = sequence_or_score(&collection.entry(rows, start + request.count as u64 - 1)?);
        next = last.saturating_add(1);
        end = collection.rank_of(rows, next, b"")?;
    }
    let mut entries = collection.entries(rows, start..end)?;
    if kind == Kind::Set {
        sort_if_intset(&mut entries, |entry| name_of(entry));
    }
    let mut matcher = Matcher::default();
    entries.retain(|entry| {
        request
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
            Kind::Sorted => out.bulk(crate::score::format(crate::score::of_entry(&entry)).as_bytes()),
            _ => {}
        }
    }
    Ok(())
}
