//! The arguments of commands that wait for an element. Their handlers make one attempt; [`waiters`](crate::waiters) has those who wait.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::collection::Kind;
use crate::commands::Command;
use crate::rows::Halt;
use crate::score;
use crate::streams::read::ReadArgs;

/// Nobody waits longer, in seconds: a hundred years.
const FOR_EVER: f64 = 100.0 * 365.0 * 86_400.0;
/// A blocked read of a stream without `COUNT` gets at most this many entries, as in Redis.
const BLOCKED_READ_COUNT: &str = "1000";

/// A time to wait, told in seconds; 0 is for ever.
pub(crate) fn seconds(word: &[u8]) -> Result<Duration, Halt> {
    match score::read(word).ok_or("ERR timeout is not a float or out of range")? {
        // Redis' milliseconds overflow.
        seconds if seconds < 0.0 || seconds * 1e3 >= i64::MAX as f64 => Err("ERR timeout is negative".into()),
        seconds => Ok(duration(seconds)),
    }
}

fn duration(seconds: f64) -> Duration {
    Duration::from_secs_f64(if seconds == 0.0 {
        FOR_EVER
    } else {
        seconds.min(FOR_EVER)
    })
}

/// How long a command waits at most. `None`: it does not, or is wrong.
pub fn patience(command: &Command, words: &[Bytes]) -> Option<Duration> {
    match command.name {
        _ if !command.blocks() => None,
        "xread" | "xreadgroup" => ReadArgs::parse(words)
            .ok()?
            .block_ms
            .map(|ms| duration(ms as f64 / 1e3)),
        "blmpop" | "bzmpop" => seconds(&words[1]).ok(),
        _ => seconds(words.last()?).ok(),
    }
}

/// The places of the keys of `XREAD` or `XREADGROUP`; as many ids follow. None for another command.
pub fn streams(command: &Command, words: &[Bytes]) -> Range<usize> {
    let args = (command.blocks() && awaited_kind(command) == Kind::Stream).then(|| ReadArgs::parse(words).ok());
    args.flatten().map_or(0..0, |args| args.keys)
}

/// Whether an answer is nothing.
pub fn is_nothing(answer: &[u8]) -> bool {
    matches!(answer, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

/// The type that a blocking command waits for.
pub(crate) fn awaited_kind(command: &Command) -> Kind {
    match command.name {
        "xread" | "xreadgroup" => Kind::Stream,
        "bzpopmin" | "bzpopmax" | "bzmpop" => Kind::Sorted,
        _ => Kind::List,
    }
}

/// The keys whose elements a blocking command waits for.
pub fn awaited_keys<'w>(command: &Command, words: &'w [Bytes]) -> impl Iterator<Item = &'w Bytes> {
    let has_destination = matches!(command.name, "blmove" | "brpoplpush");
    command.keys(words).take(if has_destination { 1 } else { usize::MAX })
}

/// A valid blocking command with only one of its [`awaited_keys`]. A client gets the key that was filled first, whichever it has named first.
pub(crate) fn narrowed(command: &Command, words: &[Bytes], index: usize) -> Vec<Bytes> {
    match command.name {
        "blmove" | "brpoplpush" => words.to_vec(),
        "blmpop" | "bzmpop" => {
            let options = &words[3 + command.keys(words).count()..];
            [&words[..2], &["1".into(), words[3 + index].clone()], options].concat()
        }
        "xread" | "xreadgroup" => {
            let args = ReadArgs::parse(words).expect("only a valid command waits");
            let mut narrowed = words[..args.keys.start - 1].to_vec();
            if args.count.is_none() {
                narrowed.extend(["COUNT", BLOCKED_READ_COUNT].map(Bytes::from));
            }
            let (key, id) = (&words[args.keys.start + index], &words[args.keys.end + index]);
            narrowed.extend(["STREAMS".into(), key.clone(), id.clone()]);
            narrowed
        }
        _ => vec![words[0].clone(), words[1 + index].clone(), "0".into()],
    }
}
