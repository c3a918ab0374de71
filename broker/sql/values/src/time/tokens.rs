//! Splits date, time and interval input into fields, as the appendix "Date/Time Support" of PostgreSQL's manual describes.

use super::calendar::{HOUR, MINUTE, MONTHS, SECOND, WEEKDAYS};
use super::overflow;
use crate::{Error, Type};

const MAX_TOKENS: usize = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// `12`, `1.5`
    Number,
    /// `12:30:00.5`
    Clock,
    /// `2024-01-31`, `31/jan/2024`, `europe/oslo`, `utc+3`
    Compound,
    /// `+02:00`, `-1.5`
    Signed,
    /// `january`, `-infinity`
    Word,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    pub(super) is_negative: bool,
    /// The token's text without its sign.
    pub(super) text: &'a str,
}

/// A date or time parse error, before the input text is attached.
#[derive(Debug)]
pub(super) enum Fault {
    Syntax,
    Field,
    Offset,
    Unsupported,
    Other(Error),
}

pub(super) type ParseResult<T> = Result<T, Fault>;

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Fault::Other(error)
    }
}

impl Fault {
    pub(super) fn error(self, of: Type, input: &str) -> Error {
        let name = of.to_string().replace(" without time zone", "");
        match self {
            Fault::Syntax => Error::new("22007", format!("invalid input syntax for type {name}: \"{input}\"")),
            Fault::Field if of == Type::Interval => {
                Error::new("22015", format!("interval field value out of range: \"{input}\""))
            }
            Fault::Field => overflow(format!("date/time field value out of range: \"{input}\"")),
            Fault::Offset => Error::new("22009", format!("time zone displacement out of range: \"{input}\"")),
            Fault::Unsupported => Error::unsupported(format_args!("the format of the {name} \"{input}\"")),
            Fault::Other(error) if error.code == "22008" => overflow(format!("{error}: \"{input}\"")),
            Fault::Other(error) => error,
        }
    }
}

pub(super) fn require(condition: bool, fault: Fault) -> ParseResult<()> {
    if condition { Ok(()) } else { Err(fault) }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keyword {
    Month(i64),
    Weekday,
    /// `yesterday`, `today` or `tomorrow`, as days from today.
    Relative(i64),
    Now,
    Midnight,
    Epoch,
    Infinity,
    /// `AM` or `PM`, as the hours to add.
    Meridiem(i64),
    /// `AD`, or `BC` if true.
    Era(bool),
    /// The `T` of ISO 8601.
    TimeFollows,
    Noise,
    /// `DST`, or a letter that labels a number, as in `J2451187` and `y2001m02d04`.
    Unsupported,
}

pub(super) fn keyword(word: &str) -> Option<Keyword> {
    let is_named = |name: &&str| name.eq_ignore_ascii_case(word) || name[..3].eq_ignore_ascii_case(word);
    Some(match word {
        "t" => Keyword::TimeFollows,
        "am" => Keyword::Meridiem(0),
        "pm" => Keyword::Meridiem(12),
        "ad" | "bc" => Keyword::Era(word == "bc"),
        "at" | "on" => Keyword::Noise,
        "now" => Keyword::Now,
        "yesterday" => Keyword::Relative(-1),
        "today" => Keyword::Relative(0),
        "tomorrow" => Keyword::Relative(1),
        "allballs" => Keyword::Midnight,
        "epoch" => Keyword::Epoch,
        "infinity" => Keyword::Infinity,
        "sept" => Keyword::Month(9),
        "tues" | "weds" | "thur" | "thurs" => Keyword::Weekday,
        "y" | "m" | "d" | "h" | "mm" | "s" | "j" | "jd" | "julian" => Keyword::Unsupported,
        "dow" | "doy" | "isodow" | "isoyear" | "dst" => Keyword::Unsupported,
        _ if WEEKDAYS.iter().any(is_named) => Keyword::Weekday,
        _ => Keyword::Month(MONTHS.iter().position(is_named)? as i64 + 1),
    })
}

pub(super) fn is_space(it: char) -> bool {
    matches!(it, ' ' | '\t'..='\r')
}

/// Tokenizes lower-case text. `max_bytes` limits the tokens' total length, counting one byte between them.
pub(super) fn split(mut rest: &str, max_bytes: usize) -> ParseResult<Vec<Token<'_>>> {
    let (mut tokens, mut bytes) = (Vec::new(), 0);
    loop {
        rest = rest.trim_start_matches(|it: char| is_space(it) || (it.is_ascii_punctuation() && !"+-.".contains(it)));
        if rest.is_empty() {
            return Ok(tokens);
        }
        let (is_signed, is_negative) = (rest.starts_with(['+', '-']), rest.starts_with('-'));
        if is_signed {
            rest = rest[1..].trim_start_matches(is_space);
        }
        let (kind, length) = scan_token(rest, is_signed)?;
        // Only `-infinity` is a word with a sign.
        require(
            kind != Kind::Word || !is_signed || (is_negative && &rest[..length] == "infinity"),
            Fault::Syntax,
        )?;
        bytes += length + usize::from(is_signed);
        require(
            tokens.len() < MAX_TOKENS && bytes + tokens.len() <= max_bytes,
            Fault::Syntax,
        )?;
        let text;
        (text, rest) = rest.split_at(length);
        tokens.push(Token {
            kind,
            is_negative,
            text,
        });
    }
}

/// The kind and length of the first token.
fn scan_token(text: &str, is_signed: bool) -> ParseResult<(Kind, usize)> {
    let at = |index: usize| text.as_bytes().get(index).copied().unwrap_or(0);
    let skip = |from: usize, class: fn(&u8) -> bool, others: &[u8]| {
        from + text
            .bytes()
            .skip(from)
            .take_while(|it| class(it) || others.contains(it))
            .count()
    };
    let digits = |from: usize, others: &[u8]| skip(from, u8::is_ascii_digit, others);
    Ok(match at(0) {
        b'0'..=b'9' if is_signed => (Kind::Signed, digits(0, b":.-")),
        b'.' if !is_signed => (Kind::Number, digits(1, b"")),
        b'0'..=b'9' => {
            let first = digits(0, b"");
            match at(first) {
                b':' => (Kind::Clock, digits(first, b":.")),
                mark @ (b'-' | b'/' | b'.') => match digits(first + 1, b"") {
                    second if second == first + 1 => (Kind::Compound, skip(first, u8::is_ascii_alphanumeric, &[mark])),
                    second if at(second) == mark => (Kind::Compound, digits(second, &[mark])),
                    second if mark == b'.' => (Kind::Number, second),
                    second => (Kind::Compound, second),
                },
                _ => (Kind::Number, first),
            }
        }
        b'a'..=b'z' => {
            let end = skip(0, u8::is_ascii_alphabetic, b"");
            let continues = match at(end) {
                b'-' | b'/' | b'.' => true,
                b'+' | b'0'..=b'9' => keyword(&text[..end]).is_none(),
                _ => false,
            };
            match continues && !is_signed {
                true => (Kind::Compound, skip(end, u8::is_ascii_alphanumeric, b"+-/_.:")),
                false => (Kind::Word, end),
            }
        }
        _ => return Err(Fault::Syntax),
    })
}

/// Parses the leading digits (0 if there are none), and returns their value and the remaining text.
pub(super) fn leading_number(text: &str) -> ParseResult<(i128, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    match digits {
        "" => Ok((0, rest)),
        _ => Ok((digits.parse::<u64>().map_err(|_| Fault::Field)?.into(), rest)),
    }
}

/// Reads `.5`, `.` or nothing.
pub(super) fn parse_fraction(text: &str) -> ParseResult<f64> {
    match text.strip_prefix('.') {
        _ if matches!(text, "" | ".") => Ok(0.0),
        Some(digits) if digits.bytes().all(|it| it.is_ascii_digit()) => text.parse().map_err(|_| Fault::Syntax),
        _ => Err(Fault::Syntax),
    }
}

pub(super) fn fraction_in_micros(text: &str) -> ParseResult<i64> {
    Ok((parse_fraction(text)? * 1e6).round_ties_even() as i64)
}

/// Reads `h:m`, `h:m:s.f` or `m:s.f`, and returns the hours and the remaining microseconds.
pub(super) fn parse_clock_time(text: &str, prefers_seconds: bool) -> ParseResult<(i128, i64)> {
    let (first, rest) = leading_number(text)?;
    let (second, rest) = leading_number(rest.strip_prefix(':').ok_or(Fault::Syntax)?)?;
    let (hours, minutes, (seconds, rest)) = match rest.strip_prefix(':') {
        Some(rest) => (first, second, leading_number(rest)?),
        None if rest.is_empty() && !prefers_seconds => (first, second, (0, rest)),
        None => (0, first, (second, rest)),
    };
    let micros = fraction_in_micros(rest)?;
    require(minutes < 60 && seconds <= 60, Fault::Field)?;
    Ok((hours, minutes as i64 * MINUTE + seconds as i64 * SECOND + micros))
}

/// Reads `h`, `hmm`, `h:m` or `h:m:s`, and returns seconds east of Greenwich.
pub(super) fn parse_utc_offset(text: &str, is_negative: bool) -> ParseResult<i64> {
    let (mut parts, mut rest) = ([0; 3], text);
    for (at, part) in parts.iter_mut().enumerate() {
        if let Some(digits) = if at == 0 { Some(rest) } else { rest.strip_prefix(':') } {
            (*part, rest) = leading_number(digits).map_err(|_| Fault::Offset)?;
        }
    }
    if rest.is_empty() && text.len() > 2 && !text.contains(':') {
        parts = [parts[0] / 100, parts[0] % 100, 0];
    }
    require(parts[0] < 16 && parts[1] < 60 && parts[2] < 60, Fault::Offset)?;
    require(rest.is_empty(), Fault::Syntax)?;
    let seconds = parts[0] as i64 * (HOUR / SECOND) + parts[1] as i64 * 60 + parts[2] as i64;
    Ok(if is_negative { -seconds } else { seconds })
}
