//! Sorted set commands that work on a range: by rank, by score or in lexicographic order.

use std::ops::Range;

use bytes::Bytes;

use crate::collection::{Collection, Kind::Sorted, name_of};
use crate::elements::{Budget, is_keyword, parse_int};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;
use crate::{score, sorted_sets};

/// The range types, as values for const generics.
pub(crate) const RANK: u8 = 0;
pub(crate) const SCORE: u8 = 1;
pub(crate) const LEX: u8 = 2;

/// One end of a range. In `Score` and `Member`, the `bool` says whether entries equal to the value sort before the
/// bound.
enum RangeBound<'w> {
    Score(f64, bool),
    Member(&'w [u8], bool),
    /// `+` (true) or `-` (false).
    Infinite(bool),
}

impl<'w> RangeBound<'w> {
    fn parse(arg: &'w [u8], by: u8, is_upper: bool) -> Result<Self, Halt> {
        let score = |text| {
            score::parse_lenient(text)
                .map(|it| it.0)
                .ok_or("ERR min or max is not a float")
        };
        Ok(match (by, arg) {
            (SCORE, [b'(', text @ ..]) => RangeBound::Score(score(text)?, !is_upper),
            (SCORE, text) => RangeBound::Score(score(text)?, is_upper),
            (_, [b'(', member @ ..]) => RangeBound::Member(member, !is_upper),
            (_, [b'[', member @ ..]) => RangeBound::Member(member, is_upper),
            (_, b"+" | b"-") => RangeBound::Infinite(arg == b"+"),
            _ => return Err("ERR min or max not valid string range item".into()),
        })
    }

    fn is_after(&self, entry: &[u8]) -> bool {
        match *self {
            RangeBound::Score(score, equal) => {
                score::of_entry(entry) < score || equal && score::of_entry(entry) == score
            }
            RangeBound::Member(member, equal) => name_of(entry) < member || equal && name_of(entry) == member,
            RangeBound::Infinite(is_last) => is_last,
        }
    }
}

/// Opens the set `args[1]`, and converts the bounds `args[2]` and `args[3]` into ranks.
fn open_range(
    rows: &mut dyn Rows,
    args: &[Bytes],
    by: u8,
    is_reversed: bool,
) -> Result<(Collection, Range<u64>), Halt> {
    if by == RANK {
        let (start, stop) = (parse_int(&args[2])?, parse_int(&args[3])?);
        let set = Collection::open(rows, &args[1], Sorted)?;
        let (ranks, len) = (set.rank_range(start, stop), set.len());
        return Ok((
            set,
            if is_reversed {
                len - ranks.end..len - ranks.start
            } else {
                ranks
            },
        ));
    }
    let (lower, upper) = if is_reversed { (3, 2) } else { (2, 3) };
    let (lower, upper) = (
        RangeBound::parse(&args[lower], by, false)?,
        RangeBound::parse(&args[upper], by, true)?,
    );
    let set = Collection::open(rows, &args[1], Sorted)?;
    let start = set.rank(rows, |entry| lower.is_after(entry))?;
    let end = set.rank(rows, |entry| upper.is_after(entry))?;
    Ok((set, start..end.max(start)))
}

/// `ZRANGE` and its older forms.
pub(crate) fn range<const BY: u8, const REV: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let found = select_range(rows, args, (BY, REV), is_keyword(&args[0], "zrange"), false)?;
    let mut entries = found.set.entries(rows, found.ranks)?;
    if found.is_reversed {
        entries.reverse();
    }
    out.begin_member_array(entries.len(), found.with_scores);
    for entry in entries {
        out.begin_pair(found.with_scores);
        out.bulk(name_of(&entry));
        if found.with_scores {
            out.score(score::of_entry(&entry));
        }
    }
    Ok(())
}

pub(crate) fn zrangestore(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let found = select_range(rows, &args[1..], (RANK, false), true, true)?;
    let (mut members, mut budget) = (Vec::new(), Budget::default());
    found.set.for_each_entry(rows, found.ranks, |_, entry| {
        members.push((score::of_entry(&entry), entry.slice_ref(name_of(&entry))));
        budget.charge_element_read(&entry)?;
        budget.charge_retained(entry.len()).map(|()| true)
    })?;
    sorted_sets::replace_with_sorted_set(rows, &args[1], &members, out)
}

/// The members that a command has selected.
struct Selection {
    set: Collection,
    ranks: Range<u64>,
    is_reversed: bool,
    with_scores: bool,
}

/// Parses the key, range and options. If `is_general`, accepts `REV`, `BYSCORE` and `BYLEX`.
fn select_range(
    rows: &mut dyn Rows,
    args: &[Bytes],
    (mut by, mut is_reversed): (u8, bool),
    is_general: bool,
    stores: bool,
) -> Result<Selection, Halt> {
    let (mut with_scores, mut limit, mut options) = (false, (0, -1), args[4..].iter());
    while let Some(option) = options.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"WITHSCORES" if !stores => with_scores = true,
            b"LIMIT" => {
                let (offset, count) = options.next().zip(options.next()).ok_or(SYNTAX)?;
                limit = (parse_int(offset)?, parse_int(count)?);
            }
            b"REV" if is_general && !is_reversed => is_reversed = true,
            b"BYSCORE" if is_general && by == RANK => by = SCORE,
            b"BYLEX" if is_general && by == RANK => by = LEX,
            _ => return Err(SYNTAX.into()),
        }
    }
    if by == RANK && limit.1 != -1 {
        return Err("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX".into());
    }
    if by == LEX && with_scores {
        return Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX".into());
    }
    let (set, ranks) = open_range(rows, args, by, is_reversed)?;
    let len = ranks.end - ranks.start;
    // A negative offset skips everything, and a negative count means no limit.
    let skipped = if by == RANK { 0 } else { (limit.0 as u64).min(len) };
    let count = (limit.1 as u64).min(len - skipped);
    let start = if is_reversed {
        ranks.end - skipped - count
    } else {
        ranks.start + skipped
    };
    Ok(Selection {
        set,
        ranks: start..start + count,
        is_reversed,
        with_scores,
    })
}

pub(crate) fn count<const BY: u8>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (_, ranks) = open_range(rows, args, BY, false)?;
    out.number((ranks.end - ranks.start) as i64);
    Ok(())
}

pub(crate) fn remove<const BY: u8>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (set, ranks) = open_range(rows, args, BY, false)?;
    out.number((ranks.end - ranks.start) as i64);
    set.remove_and_save(rows, ranks)
}
