//! Java's regular expressions and replacements, for rules that map names to users.

use regex::{Captures, Regex};

/// What POSIX classes such as `\p{Alpha}` match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Classes {
    /// As in Java.
    Ascii,
    /// For TLS rules, where a change would rename existing users.
    Unicode,
}

pub(crate) fn compile(pattern: &str, classes: Classes) -> Result<Regex, String> {
    Regex::new(&translate(pattern, classes)).map_err(|error| error.to_string())
}

/// Compiles a pattern that must match the whole text.
pub(crate) fn compile_anchored(pattern: &str, classes: Classes) -> Result<Regex, String> {
    Regex::new(&format!(r"\A(?:{})\z", translate(pattern, classes))).map_err(|error| error.to_string())
}

/// In Java, `\d`, `\s` and `\w` match only ASCII, `\<` is not a word boundary, and `\Q` quotes.
fn translate(pattern: &str, classes: Classes) -> String {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        let class = chars.as_str().strip_prefix("p{").and_then(|it| it.split_once('}'));
        if classes == Classes::Ascii
            && let Some((name @ ("Lower" | "Upper" | "Alpha" | "Digit" | "Alnum" | "Punct"), rest)) = class
        {
            out.extend(["[[:", &name.to_ascii_lowercase(), ":]]"]);
            chars = rest.chars();
            continue;
        }
        match chars.next() {
            Some('Q') => {
                let (quoted, rest) = chars.as_str().split_once(r"\E").unwrap_or((chars.as_str(), ""));
                out.push_str(&regex::escape(quoted));
                chars = rest.chars();
            }
            Some('d') => out.push_str("[[:digit:]]"),
            Some('D') => out.push_str("[[:^digit:]]"),
            Some('s') => out.push_str("[[:space:]]"),
            Some('S') => out.push_str("[[:^space:]]"),
            Some('w') => out.push_str("[[:word:]]"),
            Some('W') => out.push_str("[[:^word:]]"),
            Some(bracket @ ('<' | '>')) => out.push(bracket),
            other => out.extend(['\\'].into_iter().chain(other)),
        }
    }
    out
}

pub(crate) struct Replaced {
    pub(crate) text: String,
    /// False if Java would have thrown an exception over the replacement.
    pub(crate) is_valid: bool,
}

/// Replaces up to `limit` matches. As in Java, an empty match directly after another match counts.
pub(crate) fn replace(pattern: &Regex, text: &str, replacement: &str, limit: usize) -> Replaced {
    let (mut out, mut copied, mut from, mut is_valid) = (String::new(), 0, Some(0), true);
    for _ in 0..limit {
        let Some(groups) = from.and_then(|from| pattern.captures_at(text, from)) else {
            break;
        };
        let found = groups.get_match();
        out.push_str(&text[copied..found.start()]);
        is_valid &= expand_replacement(pattern, &groups, replacement, &mut out);
        copied = found.end();
        from = match found.is_empty() {
            true => text[copied..].chars().next().map(|next| copied + next.len_utf8()),
            false => Some(copied),
        };
    }
    let text = out + &text[copied..];
    Replaced { text, is_valid }
}

/// Expands `$N` (the longest valid group number) and `${name}`. Any other `$` is literal, and makes the result false.
fn expand_replacement(pattern: &Regex, groups: &Captures, replacement: &str, out: &mut String) -> bool {
    let (mut chars, mut is_valid) = (replacement.chars(), true);
    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        let numbered = (1..=rest.bytes().take_while(u8::is_ascii_digit).count())
            .map_while(|digits| Some((rest[..digits].parse().ok().filter(|it| *it < groups.len())?, digits)))
            .last()
            .map(|(number, digits)| (groups.get(number), &rest[digits..]));
        let named = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
        is_valid &= match c {
            '$' => {
                numbered.is_some() || named.is_some_and(|(name, _)| pattern.capture_names().any(|it| it == Some(name)))
            }
            _ => c != '\\' || !rest.is_empty(),
        };
        match (c, numbered.or(named.map(|(name, rest)| (groups.name(name), rest)))) {
            ('\\', _) => out.extend(chars.next()),
            ('$', Some((group, rest))) => {
                out.push_str(group.map_or("", |it| it.as_str()));
                chars = rest.chars();
            }
            _ => out.push(c),
        }
    }
    is_valid
}
