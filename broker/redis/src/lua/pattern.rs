//! Lua's pattern matcher cannot be interrupted, and some patterns take practically forever. So each match is first
//! simulated here with a step limit.

use mlua::LuaString;

use super::{Limits, lua_error};

/// Maximum steps per match. Pattern length is limited too, because Lua's recursion depth grows with it.
const MAX_STEPS: usize = 10_000_000;
const MAX_INLINE_STEPS: usize = 100_000;
const MAX_PATTERN_BYTES: usize = 512;
/// Bytes compared per step in a plain-text search.
const PLAIN_BYTES_PER_STEP: usize = 256;
const TOO_COMPLEX: &str = "the pattern takes too long to match, exceeds 512 bytes, or uses a back-reference";

/// Fails if the Lua string function `function` would exceed the step limit on these arguments.
pub(super) fn check_cost(
    (text, pattern, function, from): (LuaString, LuaString, String, Option<f64>),
    limits: &Limits,
) -> mlua::Result<()> {
    limits.deadline.check()?;
    let max_steps = if limits.is_inline { MAX_INLINE_STEPS } else { MAX_STEPS };
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    // Lua 5.1 truncates a pattern at the first NUL byte.
    let effective = pattern.split(|byte| *byte == 0).next().unwrap_or_default();
    let is_plain =
        function == "plain" || function == "find" && !effective.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let from = match from.unwrap_or(1.0) {
        from if from.abs() > 1e15 || from.is_nan() => return lua_error("index out of range"),
        from if from <= -1.0 => text.len().saturating_sub(-from as usize),
        from => (from as usize).saturating_sub(1).min(text.len()),
    };
    let is_cheap = match is_plain {
        true => {
            (text.len() + 1)
                .saturating_sub(pattern.len())
                .saturating_mul(pattern.len())
                / PLAIN_BYTES_PER_STEP
                <= max_steps
        }
        false => {
            effective.len() <= MAX_PATTERN_BYTES && simulate_match(&text, effective, &function, from, max_steps).is_ok()
        }
    };
    match is_cheap {
        true => Ok(()),
        false => limits.before_slow_step().and(lua_error(TOO_COMPLEX)),
    }
}

struct TooComplex;

fn simulate_match(
    text: &[u8],
    pattern: &[u8],
    function: &str,
    mut at: usize,
    steps_left: usize,
) -> Result<(), TooComplex> {
    let anchored = pattern.strip_prefix(b"^").filter(|_| function != "gmatch");
    let mut search = MatchSimulator { text, steps_left };
    while at <= text.len() {
        let end = search.match_at(at, anchored.unwrap_or(pattern))?;
        if anchored.is_some() || end.is_some() && !function.starts_with('g') {
            break;
        }
        at = end.unwrap_or_default().max(at + 1);
    }
    Ok(())
}

struct MatchSimulator<'t> {
    text: &'t [u8],
    steps_left: usize,
}

impl MatchSimulator<'_> {
    fn charge_steps(&mut self, steps: usize) -> Result<(), TooComplex> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(TooComplex)?;
        Ok(())
    }

    /// Matches `pattern` at position `at`, and returns the end of the match.
    fn match_at(&mut self, mut at: usize, mut pattern: &[u8]) -> Result<Option<usize>, TooComplex> {
        loop {
            self.charge_steps(1)?;
            let rest = &self.text[at..];
            (at, pattern) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok(rest.is_empty().then_some(at)),
                [b'(' | b')', others @ ..] => (at, others),
                [b'%', b'0'..=b'9', ..] => return Err(TooComplex),
                [b'%', b'b', open, close, others @ ..] if rest.first() == Some(open) => {
                    let mut depth = 1;
                    let closed = rest[1..].iter().position(|byte| {
                        depth += if byte == close { -1 } else { i32::from(byte == open) };
                        depth == 0
                    });
                    self.charge_steps(closed.unwrap_or(rest.len()))?;
                    let Some(closed) = closed else { return Ok(None) };
                    (at + closed + 2, others)
                }
                [b'%', b'b', ..] | [b'%', b'f'] => return Ok(None),
                [b'%', b'f', others @ ..] => {
                    let (class, others) = split_first_char_class(others);
                    self.charge_steps(class.len())?;
                    let before = self.text[..at].last().unwrap_or(&0);
                    if class_matches(class, *before) || !class_matches(class, *rest.first().unwrap_or(&0)) {
                        return Ok(None);
                    }
                    (at, others)
                }
                _ => {
                    let (class, others) = split_first_char_class(pattern);
                    self.charge_steps(class.len() / 4)?;
                    match others {
                        [quantifier @ (b'*' | b'+' | b'-' | b'?'), others @ ..] => {
                            return self.match_repetition(at, class, *quantifier, others);
                        }
                        _ if rest.first().is_some_and(|byte| class_matches(class, *byte)) => (at + 1, others),
                        _ => return Ok(None),
                    }
                }
            };
        }
    }

    fn match_repetition(
        &mut self,
        at: usize,
        class: &[u8],
        quantifier: u8,
        others: &[u8],
    ) -> Result<Option<usize>, TooComplex> {
        let mut count = 0;
        loop {
            self.charge_steps(1 + class.len() / 4)?;
            if quantifier == b'-'
                && let Some(end) = self.match_at(at + count, others)?
            {
                return Ok(Some(end));
            }
            if quantifier == b'?' && count == 1
                || !self
                    .text
                    .get(at + count)
                    .is_some_and(|byte| class_matches(class, *byte))
            {
                break;
            }
            count += 1;
        }
        for count in (usize::from(quantifier == b'+')..=count)
            .rev()
            .take_while(|_| quantifier != b'-')
        {
            if let Some(end) = self.match_at(at + count, others)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }
}

/// Splits a non-empty pattern into its first character class and the rest.
fn split_first_char_class(pattern: &[u8]) -> (&[u8], &[u8]) {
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

fn class_matches(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => escape_matches(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !set_matches(set, byte),
        [b'[', set @ .., b']'] => set_matches(set, byte),
        _ => class == [byte],
    }
}

fn set_matches(mut set: &[u8], byte: u8) -> bool {
    loop {
        set = match set {
            [] => return false,
            [b'%', letter, rest @ ..] if !escape_matches(*letter, byte) => rest,
            [b'%', _, ..] => return true,
            [from, b'-', to, rest @ ..] if !(*from..=*to).contains(&byte) => rest,
            [_, b'-', _, ..] => return true,
            [other, rest @ ..] if *other != byte => rest,
            _ => return true,
        };
    }
}

fn escape_matches(letter: u8, byte: u8) -> bool {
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
