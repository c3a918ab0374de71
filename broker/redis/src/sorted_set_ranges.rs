//! Sorted set commands that work on a range: by rank, by score or in lexicographic order.

use std::ops::Range;

use bytes::Bytes;

use crate::collection::{Collection, Kind::Sorted, name_of};
use crate::elements::{Budget, integer, is};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;
use crate::{score, sorted_sets};

/// What a range is told by.
pub(crate) const RANK: u8 = 0;
pub(crate) const SCORE: u8 = 1;
pub(crate) const BYTES: u8 = 2;

/// A place between entries. The flag: those that are equal lie before it.
enum Cut<'w> {
    Score(f64, bool),
    Member(&'w [u8], bool),
    /// Behind all, or before all.
    End(bool),
}

impl<'w> Cut<'w> {
    fn read(word: &'w [u8], by: u8, is_upper: bool) -> Result<Self, Halt> {
        let score = |text| {
            score::read_leniently(text)
                .map(|it| it.0)
                .ok_or("ERR min or max is not a float")
        };
        Ok(match (by, word) {
            (SCORE, [b'(', text @ ..]) => Cut::Score(score(text)?, !is_upper),
            (SCORE, text) => Cut::Score(score(text)?, is_upper),
            (_, [b'(', member @ ..]) => Cut::Member(member, !is_upper),
            (_, [b'[', member @ ..]) => Cut::Member(member, is_upper),
            (_, b"+" | b"-") => Cut::End(word == b"+"),
            _ => return Err("ERR min or max not valid string range item".into()),
        })
    }

    fn is_behind(&self, entry: &[u8]) -> bool {
        match *self {
            Cut::Score(score, equal) => score::of(entry) < score || equal && score::of(entry) == score,
            Cut::Member(member, equal) => name_of(entry) < member || equal && name_of(entry) == member,
            Cut::End(is_last) => is_last,
        }
    }
}

/// The set of the second word, and the ranks between the next two. `is_back`: they are told from its end.
fn open(rows: &mut dyn Rows, words: &[Bytes], by: u8, is_back: bool) -> Result<(Collection, Range<u64>), Halt> {
    if by == RANK {
        let (start, stop) = (integer(&words[2])?, integer(&words[3])?);
        let set = Collection::open(rows, &words[1], Sorted)?;
        let (ranks, len) = (set.between(start, stop), set.len());
        return Ok((
            set,
            if is_back {
                len - ranks.end..len - ranks.start
            } else {
                ranks
            },
        ));
    }
    let (lower, upper) = if is_back { (3, 2) } else { (2, 3) };
    let (lower, upper) = (
        Cut::read(&words[lower], by, false)?,
        Cut::read(&words[upper], by, true)?,
    );
    let set = Collection::open(rows, &words[1], Sorted)?;
    let start = set.rank(rows, |entry| lower.is_behind(entry))?;
    let end = set.rank(rows, |entry| upper.is_behind(entry))?;
    Ok((set, start..end.max(start)))
}

/// `ZRANGE` and its older forms.
pub(crate) fn range<const BY: u8, const BACK: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let found = select(rows, words, (BY, BACK), is(&words[0], "zrange"), false)?;
    let mut entries = found.set.entries(rows, found.ranks)?;
    if found.is_back {
        entries.reverse();
    }
    out.pairs(entries.len(), found.with_scores);
    for entry in entries {
        out.pair(found.with_scores);
        out.bulk(name_of(&entry));
        if found.with_scores {
            out.score(score::of(&entry));
        }
    }
    Ok(())
}

pub(crate) fn zrangestore(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let found = select(rows, &words[1..], (RANK, false), true, true)?;
    let (mut members, mut budget) = (Vec::new(), Budget::default());
    found.set.each(rows, found.ranks, |_, entry| {
        members.push((score::of(&entry), entry.slice_ref(name_of(&entry))));
        budget.spend(&entry).map(|()| true)
    })?;
    sorted_sets::store(rows, &words[1], &members, out)
}

/// The members that a command has selected.
struct Selection {
    set: Collection,
    ranks: Range<u64>,
    is_back: bool,
    with_scores: bool,
}

/// Reads the key in the second word, the range and the options. `is_general`: the options choose order and type of the range.
fn select(
    rows: &mut dyn Rows,
    words: &[Bytes],
    (mut by, mut is_back): (u8, bool),
    is_general: bool,
    stores: bool,
) -> Result<Selection, Halt> {
    let (mut with_scores, mut limit, mut options) = (false, (0, -1), words[4..].iter());
    while let Some(option) = options.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"WITHSCORES" if !stores => with_scores = true,
            b"LIMIT" => {
                let (offset, count) = options.next().zip(options.next()).ok_or(SYNTAX)?;
                limit = (integer(offset)?, integer(count)?);
            }
            b"REV" if is_general && !is_back => is_back = true,
            b"BYSCORE" if is_general && by == RANK => by = SCORE,
            b"BYLEX" if is_general && by == RANK => by = BYTES,
            _ => return Err(SYNTAX.into()),
        }
    }
    if by == RANK && limit.1 != -1 {
        return Err("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX".into());
    }
    if by == BYTES && with_scores {
        return Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX".into());
    }
    let (set, ranks) = open(rows, words, by, is_back)?;
    let len = ranks.end - ranks.start;
    // A negative offset passes all, and a negative count takes all.
    let passed = if by == RANK { 0 } else { (limit.0 as u64).min(len) };
    let count = (limit.1 as u64).min(len - passed);
    let start = if is_back {
        ranks.end - passed - count
    } else {
        ranks.start + passed
    };
    Ok(Selection {
        set,
        ranks: start..start + count,
        is_back,
        with_scores,
    })
}

pub(crate) fn count<const BY: u8>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (_, ranks) = open(rows, words, BY, false)?;
    out.number((ranks.end - ranks.start) as i64);
    Ok(())
}

pub(crate) fn remove<const BY: u8>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (set, ranks) = open(rows, words, BY, false)?;
    out.number((ranks.end - ranks.start) as i64);
    set.cut(rows, ranks)
}
