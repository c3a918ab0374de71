//! Commands on streams. An entry is an id; its record has the fields and values, each behind its length in four bytes.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use crate::collection::{Collection, DAMAGED, Kind::Stream};
use crate::commands::wrong_number;
use crate::elements::{integer, is, natural};
use crate::reply::Replies;
use crate::rows::{Done, Halt, Rows};
use crate::strings::SYNTAX;

const NO_ID: &str = "ERR Invalid stream ID specified as stream command argument";
/// With `~` so many entries are trimmed at once, at most.
const MAX_TRIMMED: u64 = 1_000;

/// Milliseconds and a number within them, in one. `within`: that number where none is said.
fn id(word: &[u8], within: u64) -> Result<u128, Halt> {
    let text = str::from_utf8(word).map_err(|_| NO_ID)?;
    let (ms, within) = match text.split_once('-') {
        Some((ms, within)) => (ms, within.parse().map_err(|_| NO_ID)?),
        None => (text, within),
    };
    Ok(u128::from(ms.parse::<u64>().map_err(|_| NO_ID)?) << 64 | u128::from(within))
}

fn id_of(mut entry: &[u8]) -> u128 {
    entry.try_get_u128().unwrap_or_default()
}

fn text(id: u128) -> String {
    format!("{}-{}", id >> 64, id as u64)
}

/// What is to be cut off a stream's beginning.
#[derive(Default)]
struct Trim {
    longest: Option<u64>,
    lowest: Option<u128>,
    is_about: bool,
    most: Option<u64>,
    only_old: bool,
}

impl Trim {
    /// Also gives the words behind the options.
    fn read(mut words: &[Bytes]) -> Result<(Self, &[Bytes]), Halt> {
        let mut trim = Trim::default();
        loop {
            words = match words {
                [name, rest @ ..] if is(name, "nomkstream") => {
                    trim.only_old = true;
                    rest
                }
                [name, most, rest @ ..] if is(name, "limit") => {
                    trim.most = Some(natural(most, "ERR The LIMIT argument must be >= 0.")?);
                    rest
                }
                [name, rest @ ..] if is(name, "maxlen") || is(name, "minid") => {
                    trim.is_about = rest.first().is_some_and(|sign| sign == "~");
                    let has_sign = trim.is_about || rest.first().is_some_and(|sign| sign == "=");
                    let (bound, rest) = rest[usize::from(has_sign)..].split_first().ok_or(SYNTAX)?;
                    match is(name, "maxlen") {
                        true => trim.longest = Some(natural(bound, "ERR The MAXLEN argument must be >= 0.")?),
                        false => trim.lowest = Some(id(bound, 0)?),
                    }
                    rest
                }
                _ if trim.longest.is_some() && trim.lowest.is_some() => return Err(SYNTAX.into()),
                _ if trim.most.is_some() && !trim.is_about => return Err(SYNTAX.into()),
                _ => return Ok((trim, words)),
            };
        }
    }

    /// How many entries go.
    fn count(&self, rows: &mut dyn Rows, stream: &Collection) -> Result<u64, Halt> {
        let count = match (self.longest, self.lowest) {
            (Some(longest), _) => stream.len().saturating_sub(longest),
            (_, Some(lowest)) => stream.rank(rows, |entry| id_of(entry) < lowest)?,
            _ => 0,
        };
        let most = self.most.filter(|most| *most > 0).unwrap_or(MAX_TRIMMED);
        Ok(if self.is_about {
            count.min(most).min(MAX_TRIMMED)
        } else {
            count
        })
    }
}

pub(crate) fn xadd(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (trim, rest) = Trim::read(&words[2..])?;
    if rest.len() < 3 || rest.len().is_multiple_of(2) {
        return Err(wrong_number("xadd"));
    }
    let (lowest, highest) = match &rest[0][..] {
        b"*" => (u128::from(rows.now_ms().max(0) as u64) << 64, u128::MAX),
        [ms @ .., b'-', b'*'] => (id(ms, 0)?, id(ms, u64::MAX)?),
        word => (id(word, 0)?, id(word, 0)?),
    };
    if highest == 0 {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    if trim.only_old && !stream.exists() {
        out.null();
        return Ok(());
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
    out.bulk(text(stream.last).as_bytes());
    let count = trim.count(rows, &stream)?;
    stream.cut(rows, 0..count)
}

pub(crate) fn xtrim(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let (trim, rest) = Trim::read(&words[2..])?;
    if !rest.is_empty() || trim.only_old {
        return Err(SYNTAX.into());
    }
    let stream = Collection::open(rows, &words[1], Stream)?;
    let count = trim.count(rows, &stream)?;
    out.number(count as i64);
    stream.cut(rows, 0..count)
}

pub(crate) fn xdel(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    let before = stream.len();
    for word in &words[2..] {
        let id = id(word, 0)?;
        for rank in between(rows, &stream, id, id)? {
            stream.remove(rows, rank)?;
        }
    }
    out.number((before - stream.len()) as i64);
    stream.save(rows)
}

fn between(rows: &mut dyn Rows, stream: &Collection, lowest: u128, highest: u128) -> Result<Range<u64>, Halt> {
    let start = stream.rank(rows, |entry| id_of(entry) < lowest)?;
    Ok(start..stream.rank(rows, |entry| id_of(entry) <= highest)?.max(start))
}

fn tell(rows: &mut dyn Rows, stream: &mut Collection, entries: &[Bytes], out: &mut Replies) -> Done {
    out.array(entries.len());
    for entry in entries {
        let (mut value, mut words) = (stream.value(rows, entry)?, Vec::new());
        while let Ok(len) = value.try_get_u32() {
            let fits = len as usize <= value.len();
            words.push(fits.then(|| value.split_to(len as usize)).ok_or(DAMAGED)?);
        }
        out.array(2);
        out.bulk(text(id_of(entry)).as_bytes());
        out.array(words.len());
        words.iter().for_each(|word| out.bulk(word));
    }
    Ok(())
}

pub(crate) fn xrange<const BACK: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let bound = |word: &[u8], is_upper: bool| match word {
        b"-" => Ok(0),
        b"+" => Ok(u128::MAX),
        [b'(', word @ ..] if is_upper => id(word, u64::MAX)?.checked_sub(1).ok_or(NO_ID.into()),
        [b'(', word @ ..] => id(word, 0)?.checked_add(1).ok_or(NO_ID.into()),
        word => id(word, if is_upper { u64::MAX } else { 0 }),
    };
    let (lower, upper) = if BACK { (3, 2) } else { (2, 3) };
    let (lowest, highest) = (bound(&words[lower], false)?, bound(&words[upper], true)?);
    let most = match &words[4..] {
        [] => u64::MAX,
        [name, count] if is(name, "count") => integer(count)?.max(0) as u64,
        _ => return Err(SYNTAX.into()),
    };
    let mut stream = Collection::open(rows, &words[1], Stream)?;
    if most == 0 && stream.exists() {
        out.null_array();
        return Ok(());
    }
    let ranks = between(rows, &stream, lowest, highest)?;
    let count = most.min(ranks.end - ranks.start);
    let start = if BACK { ranks.end - count } else { ranks.start };
    let mut entries = stream.entries(rows, start..start + count)?;
    if BACK {
        entries.reverse();
    }
    tell(rows, &mut stream, &entries, out)
}

/// The arguments of `XREAD`.
pub(crate) struct XreadArgs {
    most: u64,
    pub(crate) blocks_ms: Option<u64>,
    /// The places of the keys among the words. As many ids follow.
    pub(crate) keys: Range<usize>,
}

impl XreadArgs {
    pub(crate) fn of(words: &[Bytes]) -> Result<Self, Halt> {
        let (mut most, mut blocks_ms, mut at) = (u64::MAX, None, 1);
        loop {
            match &words[at..] {
                [name, count, ..] if is(name, "count") => {
                    most = Some(integer(count)? as u64).filter(|it| *it > 0).unwrap_or(u64::MAX)
                }
                [name, ms, ..] if is(name, "block") => {
                    blocks_ms = Some(natural(ms, "ERR timeout is negative, or not an integer")?)
                }
                [name, rest @ ..] if is(name, "streams") && !rest.is_empty() => {
                    if !rest.len().is_multiple_of(2) {
                        return Err("ERR Unbalanced XREAD list of streams: each key needs an ID or '$'".into());
                    }
                    let keys = at + 1..at + 1 + rest.len() / 2;
                    return Ok(XreadArgs { most, blocks_ms, keys });
                }
                _ => return Err(SYNTAX.into()),
            }
            at += 2;
        }
    }
}

/// One try of `XREAD`.
pub(crate) fn xread(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let asked = XreadArgs::of(words)?;
    let (mut found, mut count) = (Replies::default(), 0);
    found.is_3 = out.is_3;
    for (key, behind) in words[asked.keys.clone()].iter().zip(&words[asked.keys.end..]) {
        let mut stream = Collection::open(rows, key, Stream)?;
        let behind = if behind == "$" { stream.last } else { id(behind, 0)? };
        let start = stream.rank(rows, |entry| id_of(entry) <= behind)?;
        let entries = stream.entries(rows, start..start.saturating_add(asked.most))?;
        if !entries.is_empty() {
            count += 1;
            if !found.is_3 {
                found.array(2);
            }
            found.bulk(key);
            tell(rows, &mut stream, &entries, &mut found)?;
            found.check_length(0)?;
        }
    }
    match count {
        0 => out.null_array(),
        _ if out.is_3 => out.map(count),
        _ => out.array(count),
    }
    out.append(found.bytes());
    Ok(())
}
