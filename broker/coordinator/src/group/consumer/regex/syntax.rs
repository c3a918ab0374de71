//! Translates an RE2/J regular expression into one for the `regex` crate that matches the same topic names.
//!
//! The syntaxes differ in `\Q…\E`, octal escapes, a literal `{`, `[` and `&&` in classes, `a**`, and flags. Topic names
//! have no line breaks and must match entirely, so only the `i` flag matters, and lazy repetition is irrelevant.
//!
//! Deviation from Kafka: an expression is rejected if it nests deeper than [`MAX_DEPTH`], or exceeds [`MAX_EXPANDED_SIZE`] with
//! its repetitions expanded.

use std::collections::BTreeSet;
use std::fmt::Write;

use thiserror::Error;

use super::class::Class;

const MAX_DEPTH: usize = 50;
const MAX_EXPANDED_SIZE: usize = 40_000;
/// The maximum repetition count, as in RE2/J.
const MAX_REPEAT_COUNT: usize = 1_000;

/// Why an expression is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum SyntaxError {
    #[error("Unbalanced parentheses")]
    Parentheses,
    #[error("Missing closing ]")]
    OpenClass,
    #[error("Invalid character range or class")]
    Class,
    #[error("Invalid escape sequence")]
    Escape,
    #[error("Invalid flags or group name after (? (look-around is not supported)")]
    Flags,
    #[error("Invalid or duplicate capture group name")]
    Name,
    #[error("Repetition operator without an operand, or after another repetition")]
    Repetition,
    #[error("Invalid repeat count (above 1000, or maximum below minimum)")]
    Count,
    #[error("Too much nesting or repetition")]
    TooLarge,
}

/// A parenthesized group that is not closed yet.
struct OpenGroup {
    /// The flag to restore when the group closes.
    ignores_case: bool,
    size_before: usize,
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
    ignores_case: bool,
    /// Distance in bytes from the last `:]` to the end of the input. No POSIX class can start after that point, and
    /// searching for `:]` there would take quadratic time.
    last_posix_end: usize,
    open: Vec<OpenGroup>,
    names: BTreeSet<&'a str>,
    /// Size of the expression so far, with repetitions expanded.
    size: usize,
    /// Size of the operand that a following repetition would apply to, if there is one.
    last_size: Option<usize>,
}

/// The expression for the crate `regex`, without Unicode, anchored at both ends.
pub(super) fn translate(regex: &str) -> Result<String, SyntaxError> {
    let mut translator = Translator {
        rest: regex,
        out: "^(?:".to_owned(),
        ignores_case: false,
        last_posix_end: regex.rfind(":]").map_or(usize::MAX, |index| regex.len() - index),
        open: Vec::new(),
        names: BTreeSet::new(),
        size: 0,
        last_size: None,
    };
    let mut was_repetition = false;
    while let Some(next) = translator.next() {
        let counts = translator.parse_repeat_bounds(next)?;
        match counts {
            Some(_) if was_repetition => return Err(SyntaxError::Repetition),
            Some((min, max)) => translator.emit_repetition(min, max)?,
            None => translator.translate_item(next)?,
        }
        was_repetition = counts.is_some();
        if translator.size > MAX_EXPANDED_SIZE || translator.open.len() > MAX_DEPTH {
            return Err(SyntaxError::TooLarge);
        }
    }
    if !translator.open.is_empty() {
        return Err(SyntaxError::Parentheses);
    }
    Ok(translator.out + ")$")
}

impl<'a> Translator<'a> {
    fn next(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let next = characters.next()?;
        self.rest = characters.as_str();
        Some(next)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the input through `end`, and returns the text before it.
    fn consume_through(&mut self, end: &str) -> Option<&'a str> {
        let (before, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(before)
    }

    /// Parses the minimum and maximum count if `first` starts a repetition operator.
    fn parse_repeat_bounds(&mut self, first: char) -> Result<Option<(usize, Option<usize>)>, SyntaxError> {
        let counts = match first {
            '*' => (0, None),
            '+' => (1, None),
            '?' => (0, Some(1)),
            '{' => {
                let Some((counts, rest)) = parse_braces(self.rest) else {
                    return Ok(None);
                };
                self.rest = rest;
                counts
            }
            _ => return Ok(None),
        };
        match counts {
            (min, max) if (min..=MAX_REPEAT_COUNT).contains(&max.unwrap_or(min)) => Ok(Some(counts)),
            _ => Err(SyntaxError::Count),
        }
    }

    fn emit_repetition(&mut self, min: usize, max: Option<usize>) -> Result<(), SyntaxError> {
        self.eat("?");
        let once = self.last_size.ok_or(SyntaxError::Repetition)?;
        let all = once * max.unwrap_or(min).max(1);
        self.size += all - once;
        self.last_size = Some(all);
        let max = max.map(|max| max.to_string()).unwrap_or_default();
        write!(self.out, "{{{min},{max}}}").expect("writing to a String cannot fail");
        Ok(())
    }

    fn translate_item(&mut self, first: char) -> Result<(), SyntaxError> {
        match first {
            '(' => self.open_group()?,
            ')' => {
                let open = self.open.pop().ok_or(SyntaxError::Parentheses)?;
                self.out.push(')');
                self.ignores_case = open.ignores_case;
                self.size += 1;
                self.last_size = Some(self.size - open.size_before);
            }
            '|' => {
                self.out.push('|');
                self.last_size = None;
            }
            '^' => self.emit_assertion("^"),
            '$' => self.emit_assertion("$"),
            '.' => self.emit_class(Class::ANY),
            '[' => {
                let class = self.parse_bracket_class()?;
                self.emit_class(class);
            }
            '\\' => self.translate_escape()?,
            literal => self.emit_literal(literal.into()),
        }
        Ok(())
    }

    fn emit_class(&mut self, class: Class) {
        class.write(&mut self.out);
        self.size += 1;
        self.last_size = Some(1);
    }

    fn emit_literal(&mut self, code: u32) {
        self.emit_class(Class::range(code, code, self.ignores_case));
    }

    fn emit_assertion(&mut self, text: &str) {
        self.out.extend(["(?:", text, ")"]);
        self.size += 1;
        self.last_size = Some(1);
    }

    fn open_group(&mut self) -> Result<(), SyntaxError> {
        let open = OpenGroup {
            ignores_case: self.ignores_case,
            size_before: self.size,
        };
        if self.eat("?P<") || self.eat("?<") {
            let name = self.consume_through(">").ok_or(SyntaxError::Name)?;
            let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            if !is_word || !self.names.insert(name) {
                return Err(SyntaxError::Name);
            }
        } else if self.eat("?") && !self.parse_flags()? {
            return Ok(());
        }
        self.open.push(open);
        self.out.push_str("(?:");
        self.last_size = None;
        Ok(())
    }

    /// Parses flags. Returns true if they open a group, as in `(?i:`.
    fn parse_flags(&mut self) -> Result<bool, SyntaxError> {
        let (mut sets, mut lacks_flag) = (true, false);
        loop {
            match self.next() {
                Some('i') => (self.ignores_case, lacks_flag) = (sets, false),
                Some('m' | 's' | 'U') => lacks_flag = false,
                Some('-') if sets => (sets, lacks_flag) = (false, true),
                Some(end @ (':' | ')')) if !lacks_flag => return Ok(end == ':'),
                _ => return Err(SyntaxError::Flags),
            }
        }
    }

    /// Parses an escape sequence outside a character class.
    fn translate_escape(&mut self) -> Result<(), SyntaxError> {
        for (letter, assertion) in [("A", "^"), ("z", "$"), ("b", r"\b"), ("B", r"\B")] {
            if self.eat(letter) {
                self.emit_assertion(assertion);
                return Ok(());
            }
        }
        if self.eat("Q") {
            let quoted = self
                .consume_through(r"\E")
                .unwrap_or_else(|| std::mem::take(&mut self.rest));
            quoted.chars().for_each(|literal| self.emit_literal(literal.into()));
        } else if let Some(class) = self.parse_class_escape()? {
            self.emit_class(class);
        } else {
            let code = self.parse_character_escape().ok_or(SyntaxError::Escape)?;
            self.emit_literal(code);
        }
        Ok(())
    }

    /// Parses a class escape such as `\d` or `\pL`, after the backslash.
    fn parse_class_escape(&mut self) -> Result<Option<Class>, SyntaxError> {
        let Some(letter @ ('d' | 's' | 'w' | 'p' | 'D' | 'S' | 'W' | 'P')) = self.rest.chars().next() else {
            return Ok(None);
        };
        self.next();
        let is_negated = letter.is_ascii_uppercase();
        if let Some(class) = Class::from_perl_escape(letter.to_ascii_lowercase()) {
            return Ok(Some(class.negated_if(is_negated)));
        }
        let before = self.rest;
        let name = match self.next().ok_or(SyntaxError::Class)? {
            '{' => self.consume_through("}").ok_or(SyntaxError::Class)?,
            letter => &before[..letter.len_utf8()],
        };
        Ok(Some(
            self.named_class(name, Class::from_unicode_name)?.negated_if(is_negated),
        ))
    }

    /// Looks up a class by name; a leading `^` negates it.
    fn named_class(&self, name: &str, find: fn(&str) -> Option<Class>) -> Result<Class, SyntaxError> {
        let negated = name.strip_prefix('^');
        let class = find(negated.unwrap_or(name)).ok_or(SyntaxError::Class)?;
        Ok(class.case_folded_if(self.ignores_case).negated_if(negated.is_some()))
    }

    /// Parses a character escape, after the backslash.
    fn parse_character_escape(&mut self) -> Option<u32> {
        let octal_digits = self
            .rest
            .bytes()
            .take(3)
            .take_while(|byte| (b'0'..=b'7').contains(byte));
        let (octal, rest) = self.rest.split_at(octal_digits.count());
        // A single nonzero digit would be a backreference.
        if octal.len() > 1 || octal == "0" {
            self.rest = rest;
            return u32::from_str_radix(octal, 8).ok();
        }
        Some(match self.next()? {
            'x' => {
                let digits = if self.eat("{") {
                    self.consume_through("}")?
                } else {
                    let (digits, rest) = self.rest.split_at_checked(2)?;
                    self.rest = rest;
                    digits
                };
                let code = u32::from_str_radix(digits, 16).ok();
                code.filter(|code| !digits.starts_with('+') && *code <= char::MAX.into())?
            }
            'a' => 0x07,
            't' => 0x09,
            'n' => 0x0A,
            'v' => 0x0B,
            'f' => 0x0C,
            'r' => 0x0D,
            other if other.is_ascii_alphanumeric() => return None,
            other => other.into(),
        })
    }

    /// Parses a character class, after its `[`.
    fn parse_bracket_class(&mut self) -> Result<Class, SyntaxError> {
        let is_negated = self.eat("^");
        // A leading `]` is a literal.
        let mut class = self.parse_bracket_item()?;
        while !self.eat("]") {
            class = class.or(self.parse_bracket_item()?);
        }
        Ok(class.negated_if(is_negated))
    }

    fn parse_bracket_item(&mut self) -> Result<Class, SyntaxError> {
        let before = self.rest;
        if before.len() > self.last_posix_end
            && self.eat("[:")
            && let Some(name) = self.consume_through(":]")
        {
            return self.named_class(name, Class::from_posix_name);
        }
        self.rest = before;
        if self.eat("\\")
            && let Some(class) = self.parse_class_escape()?
        {
            return Ok(class);
        }
        self.rest = before;
        let first = self.parse_bracket_character()?;
        let is_range = !self.rest.starts_with("-]") && self.eat("-");
        let last = if is_range {
            self.parse_bracket_character()?
        } else {
            first
        };
        if last < first {
            return Err(SyntaxError::Class);
        }
        Ok(Class::range(first, last, self.ignores_case))
    }

    fn parse_bracket_character(&mut self) -> Result<u32, SyntaxError> {
        match self.next().ok_or(SyntaxError::OpenClass)? {
            '\\' => self.parse_character_escape().ok_or(SyntaxError::Escape),
            literal => Ok(literal.into()),
        }
    }
}

/// Parses `n}`, `n,}` or `n,m}`, and also returns the remaining text. `None` means that the preceding `{` is a literal.
fn parse_braces(text: &str) -> Option<((usize, Option<usize>), &str)> {
    let (min, rest) = parse_number(text)?;
    let (max, rest) = match rest.strip_prefix(',') {
        None => (Some(min), rest),
        Some(rest) if rest.starts_with('}') => (None, rest),
        Some(rest) => parse_number(rest).map(|(max, rest)| (Some(max), rest))?,
    };
    Some(((min, max), rest.strip_prefix('}')?))
}

fn parse_number(text: &str) -> Option<(usize, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let is_number = digits.len() == 1 || (digits.len() > 1 && !digits.starts_with('0'));
    is_number.then(|| (digits.parse().unwrap_or(usize::MAX), rest))
}
