//! Commands that wait for an element. Each is tried as one that does not, again and again, while its answer is nothing.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::commands::Command;
use crate::rows::Halt;
use crate::score;
use crate::streams::XreadArgs;

/// Nobody waits longer, in seconds: a hundred years.
const FOR_EVER: f64 = 100.0 * 365.0 * 86_400.0;

/// A time to wait, told in seconds; 0 is for ever.
pub(crate) fn seconds(word: &[u8]) -> Result<Duration, Halt> {
    match score::read(word).ok_or("ERR timeout is not a float or out of range")? {
        ..0.0 => Err("ERR timeout is negative".into()),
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
        "xread" => XreadArgs::of(words).ok()?.blocks_ms.map(|ms| duration(ms as f64 / 1e3)),
        _ => seconds(words.last()?).ok(),
    }
}

/// The places of the keys of `XREAD`; as many ids follow. None for another command.
pub fn streams(command: &Command, words: &[Bytes]) -> Range<usize> {
    let asked = (command.name == "xread").then(|| XreadArgs::of(words).ok());
    asked.flatten().map_or(0..0, |asked| asked.keys)
}

/// Whether an answer is nothing.
pub fn is_nothing(answer: &[u8]) -> bool {
    matches!(answer, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}
