//! Argument parsing for blocking commands. Their handlers make a single attempt; [`waiters`](crate::waiters) queues the
//! blocked clients.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::collection::Kind;
use crate::commands::Command;
use crate::rows::Halt;
use crate::score;
use crate::streams::read::ReadArgs;

/// A hundred years, which stands in for no timeout.
const MAX_TIMEOUT_SECS: f64 = 100.0 * 365.0 * 86_400.0;
/// A blocked read of a stream without `COUNT` gets at most this many entries, as in Redis.
const DEFAULT_BLOCKED_XREAD_COUNT: &str = "1000";

/// Parses a timeout in seconds; 0 means no timeout.
pub(crate) fn parse_timeout(arg: &[u8]) -> Result<Duration, Halt> {
    match score::parse_strict(arg).ok_or("ERR timeout is not a float or out of range")? {
        // Redis reports a huge timeout as negative, because its milliseconds overflow.
        seconds if seconds < 0.0 || seconds * 1e3 >= i64::MAX as f64 => Err("ERR timeout is negative".into()),
        seconds => Ok(timeout_from_secs(seconds)),
    }
}

fn timeout_from_secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(if seconds == 0.0 {
        MAX_TIMEOUT_SECS
    } else {
        seconds.min(MAX_TIMEOUT_SECS)
    })
}

/// The timeout of a blocking command. `None` if the command does not block or its arguments are invalid.
pub fn patience(command: &Command, args: &[Bytes]) -> Option<Duration> {
    match command.name {
        _ if !command.blocks() => None,
        "xread" | "xreadgroup" => ReadArgs::parse(args)
            .ok()?
            .block_ms
            .map(|ms| timeout_from_secs(ms as f64 / 1e3)),
        "blmpop" | "bzmpop" => parse_timeout(&args[1]).ok(),
        _ => parse_timeout(args.last()?).ok(),
    }
}

/// The argument indexes of the keys of `XREAD` or `XREADGROUP`; one id per key follows them. Empty for other commands.
pub fn streams(command: &Command, words: &[Bytes]) -> Range<usize> {
    let args = (command.blocks() && awaited_kind(command) == Kind::Stream).then(|| ReadArgs::parse(words).ok());
    args.flatten().map_or(0..0, |args| args.keys)
}

/// Whether `reply` is a null reply, in RESP2 or RESP3.
pub fn is_nothing(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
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
pub fn awaited_keys<'w>(command: &Command, args: &'w [Bytes]) -> impl Iterator<Item = &'w Bytes> {
    let has_destination = matches!(command.name, "blmove" | "brpoplpush");
    command.keys(args).take(if has_destination { 1 } else { usize::MAX })
}

/// Rewrites a valid blocking command to use only the awaited key at `index`. A client is served from the first key to
/// receive an element, regardless of argument order.
pub(crate) fn with_single_key(command: &Command, words: &[Bytes], index: usize) -> Vec<Bytes> {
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
                narrowed.extend(["COUNT", DEFAULT_BLOCKED_XREAD_COUNT].map(Bytes::from));
            }
            let (key, id) = (&words[args.keys.start + index], &words[args.keys.end + index]);
            narrowed.extend(["STREAMS".into(), key.clone(), id.clone()]);
            narrowed
        }
        _ => vec![words[0].clone(), words[1 + index].clone(), "0".into()],
    }
}
