//! `XADD`, `XTRIM`, `XDEL`, `XRANGE`, `XREVRANGE` and `XSETID`.

use bytes::{BufMut, Bytes};

use super::counters::RemovedEntries;
use super::id::{self, Id};
use super::{NO_SUCH_KEY, ids, last_existing_id, ranks_between, reply_entries};
use crate::collection::{Collection, Kind::Stream};
use crate::commands::wrong_arity;
use crate::elements::{is_keyword, parse_int};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

/// `~` trims in multiples of this, as Redis does with small entries and its default `stream-node-max-entries`.
const APPROXIMATE_TRIM_STEP: u64 = 100;
const DEFAULT_TRIM_LIMIT: u64 = 100 * APPROXIMATE_TRIM_STEP;

enum TrimThreshold {
    MaxLen(u64),
    MinId(Id),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options {
    threshold: Option<TrimThreshold>,
    is_approximate: bool,
    limit: Option<u64>,
    only_existing: bool,
}

impl Options {
    /// Parses the leading options, and also returns the remaining arguments.
    fn parse(mut args: &[Bytes], is_xadd: bool) -> Result<(Self, &[Bytes]), Halt> {
        let mut options = Options::default();
        loop {
            args = match args {
                [name, rest @ ..] if is_xadd && is_keyword(name, "nomkstream") => {
                    options.only_existing = true;
                    rest
                }
                [name, limit, rest @ ..] if is_keyword(name, "limit") => {
                    options.limit = Some(parse_non_negative(limit, "ERR The LIMIT argument must be >= 0.")?);
                    rest
                }
                [name, rest @ ..] if !rest.is_empty() && (is_keyword(name, "maxlen") || is_keyword(name, "minid")) => {
                    if options.threshold.is_some() {
                        return Err(
                            "ERR syntax error, MAXLEN and MINID options at the same time are not compatible".into(),
                        );
                    }
                    let sign = usize::from(rest.len() > 1 && (rest[0] == "~" || rest[0] == "="));
                    options.is_approximate = sign == 1 && rest[0] == "~";
                    options.threshold = Some(match is_keyword(name, "maxlen") {
                        true => TrimThreshold::MaxLen(parse_non_negative(
                            &rest[sign],
                            "ERR The MAXLEN argument must be >= 0.",
                        )?),
                        false => TrimThreshold::MinId(id::parse(&rest[sign], 0)?),
                    });
                    &rest[sign + 1..]
                }
                _ => return Ok((options, args)),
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
            Some(TrimThreshold::MaxLen(len)) => stream.len().saturating_sub(len),
            Some(TrimThreshold::MinId(lowest)) => stream.rank(rows, |entry| id::decode(entry) < lowest)?,
            None => 0,
        };
        if self.is_approximate {
            count = match self.limit.unwrap_or(DEFAULT_TRIM_LIMIT) {
                0 => count,
                limit => count.min(limit),
            };
            if count < stream.len() {
                count -= count % APPROXIMATE_TRIM_STEP;
            }
        }
        RemovedEntries::add(rows, &mut stream, count, 0)?;
        stream.remove_and_save(rows, 0..count).map(|()| count)
    }
}

fn parse_non_negative(arg: &[u8], error: &'static str) -> Result<u64, Halt> {
    Ok(u64::try_from(parse_int(arg)?).map_err(|_| error)?)
}

pub(crate) fn xadd(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (options, rest) = Options::parse(&args[2..], true)?;
    let (lowest, highest) = match rest.first().map(|arg| &arg[..]) {
        None | Some(b"*") => (Id::from(rows.now_ms().max(0) as u64) << 64, Id::MAX),
        Some([ms @ .., b'-', b'*']) if !ms.contains(&b'-') => (id::parse(ms, 0)?, id::parse(ms, u64::MAX)?),
        Some(arg) => id::parse(arg, 0).map(|id| (id, id))?,
    };
    options.check(true)?;
    if rest.len() < 3 || rest.len().is_multiple_of(2) {
        return Err(wrong_arity("xadd"));
    }
    if highest == 0 {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let mut stream = Collection::open(rows, &args[1], Stream)?;
    if options.only_existing && !stream.exists() {
        out.null();
        return Ok(());
    }
    if stream.last_id == Id::MAX {
        return Err("ERR The stream has exhausted the last possible ID, unable to add more items".into());
    }
    if stream.last_id >= highest {
        return Err("ERR The ID specified in XADD is equal or smaller than the target stream top item".into());
    }
    stream.last_id = lowest.max(stream.last_id + 1);
    let mut value = Vec::new();
    for arg in &rest[1..] {
        value.put_u32(arg.len() as u32);
        value.put_slice(arg);
    }
    let entry = Bytes::copy_from_slice(&stream.last_id.to_be_bytes());
    stream.insert(rows, stream.len(), entry, value.into())?;
    id::reply(stream.last_id, out);
    options.trim(rows, stream).map(drop)
}

pub(crate) fn xtrim(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (options, []) = Options::parse(&args[2..], false)? else {
        return Err(SYNTAX.into());
    };
    options.check(false)?;
    let stream = Collection::open(rows, &args[1], Stream)?;
    out.number(options.trim(rows, stream)? as i64);
    Ok(())
}

pub(crate) fn xdel(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut stream = Collection::open(rows, &args[1], Stream)?;
    let (mut count, mut max_deleted) = (0, 0);
    if stream.exists() {
        for arg in &args[2..] {
            let id = id::parse(arg, 0)?;
            for rank in ranks_between(rows, &stream, id, id)? {
                stream.remove(rows, rank)?;
                (count, max_deleted) = (count + 1, max_deleted.max(id));
            }
        }
    }
    RemovedEntries::add(rows, &mut stream, count, max_deleted)?;
    out.number(count as i64);
    stream.save(rows)
}

pub(crate) fn xrange<const REV: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (start, end) = if REV { (3, 2) } else { (2, 3) };
    let (lowest, highest) = (id::parse_start(&args[start])?, id::parse_end(&args[end])?);
    let mut limit = u64::MAX;
    for option in args[4..].chunks(2) {
        limit = match option {
            [name, count] if is_keyword(name, "count") => parse_int(count)?.max(0) as u64,
            _ => return Err(SYNTAX.into()),
        };
    }
    let mut stream = Collection::open(rows, &args[1], Stream)?;
    if limit == 0 && stream.exists() {
        out.null_array();
        return Ok(());
    }
    let ranks = ranks_between(rows, &stream, lowest, highest)?;
    let count = limit.min(ranks.end - ranks.start);
    let start = if REV { ranks.end - count } else { ranks.start };
    let mut found = ids(rows, &stream, start..start + count)?;
    if REV {
        found.reverse();
    }
    reply_entries(rows, &mut stream, &found, out)
}

pub(crate) fn xsetid(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (last, mut added, mut max_deleted) = (id::parse(&args[2], 0)?, None, 0);
    for option in args[3..].chunks(2) {
        match option {
            [name, count] if is_keyword(name, "entriesadded") => {
                added = Some(parse_non_negative(count, "ERR entries_added must be positive")?)
            }
            [name, arg] if is_keyword(name, "maxdeletedid") => max_deleted = id::parse(arg, 0)?,
            _ => return Err(SYNTAX.into()),
        }
        if last < max_deleted {
            return Err("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id".into());
        }
    }
    let mut stream = Collection::open(rows, &args[1], Stream)?;
    if !stream.exists() {
        return Err(NO_SUCH_KEY.into());
    }
    let mut removed = RemovedEntries::read(rows, &stream)?;
    if last_existing_id(rows, &stream)?.is_some_and(|top| last < top) {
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
    stream.last_id = last;
    removed.write(rows, &mut stream)?;
    out.ok();
    stream.save(rows)
}
