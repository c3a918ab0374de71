//! JSON that keeps the order of members and the digits of numbers, and is written as Confluent's registry writes it.

use std::collections::HashMap;
use std::fmt::Write;

use serde_json::Value;

/// A JSON value.
#[derive(Clone)]
pub(crate) enum Tree {
    /// A number, `true`, `false` or `null`, as written.
    Literal(String),
    Text(String),
    List(Vec<Tree>),
    Object(Vec<(String, Tree)>),
}

/// Serialization options for a [`Tree`].
#[derive(Clone, Copy)]
pub(crate) struct Style {
    /// Whether members are sorted by name.
    pub(crate) sort_keys: bool,
    /// Rewrites a number that has a fraction or an exponent.
    pub(crate) fraction: fn(&str) -> String,
}

/// Parses `text` into a `Value` and a `Tree`. `serde_json` checks the syntax and limits the depth.
pub(crate) fn parse(text: &str) -> Result<(Value, Tree), String> {
    let value = serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
    Ok((value, Tree::parse_value(&mut { text })))
}

impl Tree {
    pub(crate) fn get(&self, name: &str) -> Option<&Tree> {
        self.members().iter().find(|it| it.0 == name).map(|it| &it.1)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Tree::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn elements(&self) -> &[Tree] {
        match self {
            Tree::List(elements) => elements,
            _ => &[],
        }
    }

    pub(crate) fn members(&self) -> &[(String, Tree)] {
        match self {
            Tree::Object(members) => members,
            _ => &[],
        }
    }

    pub(crate) fn to_json(&self, style: Style) -> String {
        let mut out = String::new();
        self.write(style, &mut out);
        out
    }

    fn write(&self, style: Style, out: &mut String) {
        match self {
            Tree::Literal(word) if word == "-0" => out.push('0'),
            Tree::Literal(word) if word.contains(['.', 'e', 'E']) && !word.starts_with(['t', 'f']) => {
                out.push_str(&(style.fraction)(word));
            }
            Tree::Literal(word) => out.push_str(word),
            Tree::Text(text) => quote(text, out),
            Tree::List(elements) => {
                out.push('[');
                for (index, element) in elements.iter().enumerate() {
                    out.extend((index > 0).then_some(','));
                    element.write(style, out);
                }
                out.push(']');
            }
            Tree::Object(members) => {
                let mut members: Vec<_> = members.iter().collect();
                if style.sort_keys {
                    members.sort_by_key(|(name, _)| name);
                }
                out.push('{');
                for (index, (name, member)) in members.into_iter().enumerate() {
                    out.extend((index > 0).then_some(','));
                    quote(name, out);
                    out.push(':');
                    member.write(style, out);
                }
                out.push('}');
            }
        }
    }

    /// Takes one value from valid JSON. A repeated member keeps its first position and its last value.
    fn parse_value(rest: &mut &str) -> Tree {
        if eat(rest, '[') {
            return Tree::List(std::iter::from_fn(|| (!eat(rest, ']')).then(|| Tree::parse_value(rest))).collect());
        }
        if eat(rest, '{') {
            let (mut members, mut positions) = (Vec::new(), HashMap::new());
            while !eat(rest, '}') {
                let member = (parse_string(rest), Tree::parse_value(rest));
                match *positions.entry(member.0.clone()).or_insert(members.len()) {
                    position if position < members.len() => members[position] = member,
                    _ => members.push(member),
                }
            }
            return Tree::Object(members);
        }
        if rest.starts_with('"') {
            return Tree::Text(parse_string(rest));
        }
        let end = rest.find(|it| is_separator(it) || it == ']' || it == '}');
        let word;
        (word, *rest) = rest.split_at(end.unwrap_or(rest.len()));
        Tree::Literal(word.to_owned())
    }
}

fn is_separator(next: char) -> bool {
    next.is_ascii_whitespace() || next == ',' || next == ':'
}

fn eat(rest: &mut &str, bracket: char) -> bool {
    *rest = rest.trim_start_matches(is_separator);
    rest.strip_prefix(bracket).map(|after| *rest = after).is_some()
}

fn parse_string(rest: &mut &str) -> String {
    let mut stream = serde_json::Deserializer::from_str(rest).into_iter();
    let text = stream.next().and_then(Result::ok).expect("the JSON was validated");
    *rest = &rest[stream.byte_offset()..];
    text
}

fn quote(text: &str, out: &mut String) {
    out.push('"');
    for next in text.chars() {
        match "\"\\\u{8}\u{c}\n\r\t".find(next) {
            Some(index) => out.extend(['\\', char::from(b"\"\\bfnrt"[index])]),
            None if next < ' ' => _ = write!(out, "\\u{:04X}", u32::from(next)),
            None => out.push(next),
        }
    }
    out.push('"');
}

/// A number as Java prints a `double`.
pub(crate) fn format_java_double(number: &str) -> String {
    number
        .parse()
        .map_or_else(|_| number.to_owned(), format_java_float::<f64>)
}

/// A finite `float` or `double` as Java prints it.
pub(crate) fn format_java_float<F: Copy + Into<f64> + std::fmt::Debug + std::fmt::UpperExp>(number: F) -> String {
    let size = number.into().abs();
    match format!("{number:E}") {
        _ if size == 0.0 || (1e-3..1e7).contains(&size) => format!("{number:?}"),
        text if text.contains('.') => text,
        text => text.replace('E', ".0E"),
    }
}

/// A number as Java prints a `BigDecimal`, which keeps trailing zeros.
pub(crate) fn format_java_big_decimal(number: &str) -> String {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let Ok(exponent) = exponent.parse::<i32>() else {
        return number.to_owned();
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let (sign, digits) = match all.trim_start_matches(['-', '0']) {
        "" => ("", "0"),
        digits => (if all.starts_with('-') { "-" } else { "" }, digits),
    };
    let scale = fraction.len() as i64 - i64::from(exponent);
    let magnitude = digits.len() as i64 - 1 - scale;
    let point = |digits: &str, at| {
        [&digits[..at], &digits[at..]]
            .join(".")
            .trim_end_matches('.')
            .to_owned()
    };
    match usize::try_from(scale) {
        Ok(scale) if magnitude >= -6 => {
            let padded = "0".repeat((scale + 1).saturating_sub(digits.len())) + digits;
            format!("{sign}{}", point(&padded, padded.len() - scale))
        }
        _ => format!("{sign}{}E{magnitude:+}", point(digits, 1)),
    }
}

/// Replaces `//` and `/* */` comments with blanks, so that errors keep their lines and columns.
pub(crate) fn without_comments(text: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(start) = rest.find(['"', '/']) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let comment = match rest.as_bytes() {
            [b'/', b'/', ..] => Some(rest.find(['\n', '\r']).unwrap_or(rest.len())),
            [b'/', b'*', ..] => rest[2..].find("*/").map(|end| end + 4),
            _ => None,
        };
        let mut is_escaped = false;
        let closes = |next: char| {
            let closes = next == '"' && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            closes
        };
        let length = match comment {
            Some(length) => length,
            None if rest.starts_with('"') => rest[1..].find(closes).map_or(rest.len(), |end| end + 2),
            // A syntax error, which the parser reports.
            None => rest.len(),
        };
        let blanked = |next| if comment.is_none() || next == '\n' { next } else { ' ' };
        out.extend(rest[..length].chars().map(blanked));
        rest = &rest[length..];
    }
    out + rest
}
