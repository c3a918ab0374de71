//! `XADD`, `XTRIM`, `XDEL`, `XRANGE`, `XREVRANGE` and `XSETID`.

use bytes::{BufMut, Bytes};

use super::counters::Removed;
use super::id::{self, Id};
use super::{NO_KEY, between, ids, reply_entries, top_id};
use crate::collection::{Collection, Kind::Stream};
use crate::commands::wrong_number;
use crate::elements::{integer, is};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// `~` trims in multiples of this, as Redis does with small entries and its default `stream-node-max-entries`.
const NODE_ENTRIES: u64 = 100;
const DEFAULT_LIMIT: u64 = 100 * NODE_ENTRIES;

enum Threshold {
    MaxLen(u64),
    MinId(Id),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<u64>,
    only_existing: bool,
}

impl Options {
    /// Also returns the words from the first one that is no option.
    fn parse(mut words: &[Bytes], is_xadd: bool) -> Result<(Self, &[Bytes]), Halt> {
        let mut options = Options::default();
        loop {
            words = match words {
                [name, rest @ ..] if is_xadd && is(name, "nomkstream") => {
                    options.only_existing = true;
                    rest
                }
                [name, limit, rest @ ..] if is(name, "limit") => {
                    options.limit = Some(not_negative(limit, "ERR The LIMIT argument must be >= 0.")?);
                    rest
                }
                [name, rest @ ..] if !rest.is_empty() && (is(name, "maxlen") || is(name, "minid")) => {
                    if options.threshold.is_some() {
                        return Err(
                            "ERR syntax error, MAXLEN and MINID options at the same time are not compatible".into(),
                        );
                    }
                    let sign = usize::from(rest.len() > 1 && (rest[0] == "~" || rest[0] == "="));
                    options.is_approximate = sign == 1 && rest[0] == "~";
                    options.threshold = Some(match is(name, "maxlen") {
                        true => Threshold::MaxLen(not_negative(&rest[sign], "ERR The MAXLEN argument must be >= 0.")?),
                        false => Threshold::MinId(id::parse(&rest[sign], 0)?),
                    });
                    &rest[sign + 1..]
                }
                _ => return Ok((options, words)),
            };
        }
    }

    fn check(&self, is_xadd: bool) -> Done {
        let error = match (&self.threshold, self.limit) {
            (None, Some(1..)) => "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if !is_xadd => "ERR syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "ERR syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        };
        Err(error.into())
    }

    /// Trims and saves a stream, and returns how many entries it has removed.
    fn trim(&self, rows: &mut dyn Rows, mut stream: Collection) -> Result<u64, Halt> {
        let mut count = match self.threshold {
            Some(Threshold::MaxLen(len)) => stream.len().saturating_sub(len),
            Some(Threshold::MinId(lowest)) => stream.rank(rows, |entry| id::of(entry) < lowest)?,
            None => 0,
        };
        if self.is_approximate {
            count = match self.limit.unwrap_or(DEFAULT_LIMIT) {
                0 => count,
                limit => count.min(limit),
            };
            if count < stream.len() {
                count -= count % NODE_ENTRIES;
            }
        }
        Removed::add(rows, &mut stream, count, 0)?;
        stream.cut(rows, 0..count).map(|()| count)
    }
}

fn not_negative(word: &[u8], error: &'static str) -> Result<u64, Halt> {
    Ok(u64::try_from(integer(word)?).map_err(|_| error)?)
}

pub(crate) fn xadd(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (options, rest) = Options::parse(&words[2..], true)?;
    let (lowest, highest) = match rest.first().map(|word| &word[..]) {
        None | Some(b"*") => (Id::from(rows.now_ms().max(0) as u64) << 64, Id::MAX),
        Some([ms @ .., b'-', b'*']) if !ms.contains(&b'-') => (id::parse(ms, 0)?, id::parse(ms, u64::MAX)?),
        Some(word) => id::parse(word, 0).map(|id| (id, id))?,
    };
    options.check(true)?;
    if rest.len() < 3 || rest.len().is_multiple_of(2) {
        return Err(wrong_number("xadd"));
    }
    if highest == 0 {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    if options.only_existing && !stream.exists() {
        out.null();
        return Ok(());
    }
    if stream.last == Id::MAX {
        return Err("ERR The stream has exhausted the last possible ID, unable to add more items".into());
    }
    if stream.last >= highest {
        return Err("ERR The ID specified in XADD is equal or smaller than the target stream top item".into());
    }
    stream.last = lowest.max(stream.last + 1);
    let mut value = Vec::new();
    for word in &rest[1..] {
        value.put_u32(word.len() as u32);
        value.put_slice(word);
    }
    let entry = Bytes::copy_from_slice(&stream.last.to_be_bytes());
    stream.insert(rows, stream.len(), entry, value.into())?;
    id::reply(stream.last, out);
    options.trim(rows, stream).map(drop)
}

pub(crate) fn xtrim(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (options, []) = Options::parse(&words[2..], false)? else {
        return Err(SYNTAX.into());
    };
    options.check(false)?;
    let stream = Collection::open(rows, &words[1], Stream)?;
    out.number(options.trim(rows, stream)? as i64);
    Ok(())
}

pub(crate) fn xdel(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    let (mut count, mut max_deleted) = (0, 0);
    if stream.exists() {
        for word in &words[2..] {
            let id = id::parse(word, 0)?;
            for rank in between(rows, &stream, id, id)? {
                stream.remove(rows, rank)?;
                (count, max_deleted) = (count + 1, max_deleted.max(id));
            }
        }
    }
    Removed::add(rows, &mut stream, count, max_deleted)?;
    out.number(count as i64);
    stream.save(rows)
}

pub(crate) fn xrange<const BACK: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (start, end) = if BACK { (3, 2) } else { (2, 3) };
    let (lowest, highest) = (id::parse_start(&words[start])?, id::parse_end(&words[end])?);
    let mut limit = u64::MAX;
    for option in words[4..].chunks(2) {
        limit = match option {
            [name, count] if is(name, "count") => integer(count)?.max(0) as u64,
            _ => return Err(SYNTAX.into()),
        };
    }
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    if limit == 0 && stream.exists() {
        out.null_array();
        return Ok(());
    }
    let ranks = between(rows, &stream, lowest, highest)?;
    let count = limit.min(ranks.end - ranks.start);
    let start = if BACK { ranks.end - count } else { ranks.start };
    let mut found = ids(rows, &stream, start..start + count)?;
    if BACK {
        found.reverse();
    }
    reply_entries(rows, &mut stream, &found, out)
}

pub(crate) fn xsetid(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (last, mut added, mut max_deleted) = (id::parse(&words[2], 0)?, None, 0);
    for option in words[3..].chunks(2) {
        match option {
            [name, count] if is(name, "entriesadded") => {
                added = Some(not_negative(count, "ERR entries_added must be positive")?)
            }
            [name, word] if is(name, "maxdeletedid") => max_deleted = id::parse(word, 0)?,
            _ => return Err(SYNTAX.into()),
        }
        if last < max_deleted {
            return Err("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id".into());
        }
    }
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    if !stream.exists() {
        return Err(NO_KEY.into());
    }
    let mut removed = Removed::read(rows, &stream)?;
    if top_id(rows, &stream)?.is_some_and(|top| last < top) {
        return Err("ERR The ID specified in XSETID is smaller than the target stream top item".into());
    }
    if let Some(added) = added {
        let count = added.checked_sub(stream.len());
        removed.count =
            count.ok_or("ERR The entries_added specified in XSETID is smaller than the target stream length")?;
    }
    if max_deleted != 0 {
        removed.max_deleted = max_deleted;
    }
    stream.last = last;
    removed.write(rows, &mut stream)?;
    out.ok();
    stream.save(rows)
}
