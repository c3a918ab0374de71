//! Nothing can stop Lua's own search for a pattern, and some take for ever. So each is rehearsed here first, with its steps counted.

use mlua::{Lua, LuaString};

use super::refusal;

/// Steps of one search, and bytes of a pattern: Lua goes deeper into its stack for each.
const MAX_STEPS: usize = 10_000_000;
const LONGEST: usize = 512;
/// So many bytes are compared in one step where the pattern is plain text.
const AT_ONCE: usize = 256;
const TOO_HARD: &str = "the pattern takes too long to match, exceeds 512 bytes, or uses a back-reference";

/// Fails unless the function `how` of Lua's strings comes to an end soon.
pub(super) fn probe(
    _: &Lua,
    (text, pattern, how, from): (LuaString, LuaString, String, Option<f64>),
) -> mlua::Result<()> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    // Lua 5.1 sees a pattern up to its first zero.
    let seen = pattern.split(|byte| *byte == 0).next().unwrap_or_default();
    let is_plain = how == "plain" || how == "find" && !seen.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let from = match from.unwrap_or(1.0) {
        from if from.abs() > 1e15 || from.is_nan() => return refusal("index out of range"),
        from if from <= -1.0 => text.len().saturating_sub(-from as usize),
        from => (from as usize).saturating_sub(1).min(text.len()),
    };
    let ends = match is_plain {
        true => {
            (text.len() + 1)
                .saturating_sub(pattern.len())
                .saturating_mul(pattern.len())
                / AT_ONCE
                <= MAX_STEPS
        }
        false => seen.len() <= LONGEST && rehearse(&text, seen, &how, from).is_ok(),
    };
    if ends { Ok(()) } else { refusal(TOO_HARD) }
}

struct TooHard;

fn rehearse(text: &[u8], pattern: &[u8], how: &str, mut at: usize) -> Result<(), TooHard> {
    let anchored = pattern.strip_prefix(b"^").filter(|_| how != "gmatch");
    let mut search = Search { text, steps: 0 };
    while at <= text.len() {
        let end = search.end(at, anchored.unwrap_or(pattern))?;
        if anchored.is_some() || end.is_some() && !how.starts_with('g') {
            break;
        }
        at = end.unwrap_or_default().max(at + 1);
    }
    Ok(())
}

struct Search<'t> {
    text: &'t [u8],
    steps: usize,
}

impl Search<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), TooHard> {
        self.steps += steps;
        if self.steps > MAX_STEPS { Err(TooHard) } else { Ok(()) }
    }

    /// Where a match ends that begins at a place.
    fn end(&mut self, mut at: usize, mut pattern: &[u8]) -> Result<Option<usize>, TooHard> {
        loop {
            self.spend(1)?;
            let rest = &self.text[at..];
            (at, pattern) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok(rest.is_empty().then_some(at)),
                [b'(' | b')', others @ ..] => (at, others),
                [b'%', b'0'..=b'9', ..] => return Err(TooHard),
                [b'%', b'b', open, close, others @ ..] if rest.first() == Some(open) => {
                    let mut depth = 1;
                    let closed = rest[1..].iter().position(|byte| {
                        depth += if byte == close { -1 } else { i32::from(byte == open) };
                        depth == 0
                    });
                    self.spend(closed.unwrap_or(rest.len()))?;
                    let Some(closed) = closed else { return Ok(None) };
                    (at + closed + 2, others)
                }
                [b'%', b'b', ..] | [b'%', b'f'] => return Ok(None),
                [b'%', b'f', others @ ..] => {
                    let (class, others) = first_class(others);
                    self.spend(class.len())?;
                    let before = self.text[..at].last().unwrap_or(&0);
                    if has(class, *before) || !has(class, *rest.first().unwrap_or(&0)) {
                        return Ok(None);
                    }
                    (at, others)
                }
                _ => {
                    let (class, others) = first_class(pattern);
                    self.spend(class.len() / 4)?;
                    match others {
                        [sign @ (b'*' | b'+' | b'-' | b'?'), others @ ..] => {
                            return self.repeat(at, class, *sign, others);
                        }
                        _ if rest.first().is_some_and(|byte| has(class, *byte)) => (at + 1, others),
                        _ => return Ok(None),
                    }
                }
            };
        }
    }

    fn repeat(&mut self, at: usize, class: &[u8], sign: u8, others: &[u8]) -> Result<Option<usize>, TooHard> {
        let mut count = 0;
        loop {
            self.spend(1 + class.len() / 4)?;
            if sign == b'-'
                && let Some(end) = self.end(at + count, others)?
            {
                return Ok(Some(end));
            }
            if sign == b'?' && count == 1 || !self.text.get(at + count).is_some_and(|byte| has(class, *byte)) {
                break;
            }
            count += 1;
        }
        for count in (usize::from(sign == b'+')..=count).rev().take_while(|_| sign != b'-') {
            if let Some(end) = self.end(at + count, others)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }
}

/// What stands for one byte at the beginning of a pattern that is not empty, and the rest.
fn first_class(pattern: &[u8]) -> (&[u8], &[u8]) {
    let mut len = 1 + usize::from(pattern[0] == b'%' || pattern.starts_with(b"[^"));
    if pattern[0] == b'[' {
        while let Some(byte) = pattern.get(len) {
            len += 1 + usize::from(*byte == b'%');
            if pattern.get(len) == Some(&b']') {
                break;
            }
        }
        len += 1;
    }
    pattern.split_at(len.min(pattern.len()))
}

fn has(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_of(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in(set, byte),
        [b'[', set @ .., b']'] => is_in(set, byte),
        _ => class == [byte],
    }
}

fn is_in(mut set: &[u8], byte: u8) -> bool {
    loop {
        set = match set {
            [] => return false,
            [b'%', letter, rest @ ..] if !is_of(*letter, byte) => rest,
            [b'%', _, ..] => return true,
            [from, b'-', to, rest @ ..] if !(*from..=*to).contains(&byte) => rest,
            [_, b'-', _, ..] => return true,
            [other, rest @ ..] if *other != byte => rest,
            _ => return true,
        };
    }
}

fn is_of(letter: u8, byte: u8) -> bool {
    let is = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | 9..=13),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is == letter.is_ascii_lowercase()
}
