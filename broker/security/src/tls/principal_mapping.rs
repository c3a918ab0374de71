//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name.
//!
//! Rules are comma-separated, and the first match wins. `DEFAULT` keeps the subject unchanged.
//! `RULE:pattern/replacement/` applies if the pattern matches the whole subject; a trailing `L` or `U` changes the
//! case.

use regex::{Captures, Regex};

use super::TlsError;

pub(super) const RULES: &str = "ssl.principal.mapping.rules";

pub(super) struct Rules(Vec<Rule>);

enum Rule {
    Default,
    Replace {
        anchored: Regex,
        pattern: Regex,
        replacement: String,
        case: fn(&str) -> String,
    },
}

impl Rules {
    pub(super) fn parse(text: &str) -> Result<Self, TlsError> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            let from = rest.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if from.is_empty() {
                return Ok(Rules(rules));
            }
            let invalid = |why: String| TlsError::invalid_setting(RULES, format!("at `{from}`: {why}"));
            let (rule, after) = Rule::parse(from).map_err(invalid)?;
            rules.push(rule);
            rest = after;
        }
    }

    /// Returns `None` if no rule matches.
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace {
                anchored,
                pattern,
                replacement,
                case,
            } => (anchored.is_match(subject)).then(|| case(&replace_all(pattern, subject, replacement))),
        })
    }
}

impl Rule {
    /// Parses the first rule, and returns it with the remaining text.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let form = || "a rule must be DEFAULT or RULE:pattern/replacement/, optionally followed by L or U".to_owned();
        let end = |rest: &str| rest.find(',').unwrap_or(rest.len());
        if text[..end(text)].trim_end() == "DEFAULT" {
            return Ok((Rule::Default, &text[end(text)..]));
        }
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or_else(form)?;
        let (replacement, rest) = split_at_slash(rest).ok_or_else(form)?;
        let (flag, rest) = rest.split_at(end(rest));
        let case: fn(&str) -> String = match flag.trim_end() {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(form()),
        };
        let pattern = translate_java_regex(pattern);
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let rule = Rule::Replace {
            pattern: compile(&pattern)?,
            anchored: compile(&format!(r"\A(?:{pattern})\z"))?,
            replacement: replacement.to_owned(),
            case,
        };
        Ok((rule, rest))
    }
}

/// Splits at the first unescaped slash.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut chars = text.char_indices();
    loop {
        match chars.next()? {
            (at, '/') => return Some((&text[..at], &text[at + 1..])),
            (_, '\\') => drop(chars.next()),
            _ => {}
        }
    }
}

/// In Java, `\d`, `\s` and `\w` match only ASCII, and `\<` is not a word boundary.
fn translate_java_regex(pattern: &str) -> String {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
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

/// Like Java's `replaceAll`, which also replaces an empty match directly after another match.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> String {
    let (mut out, mut copied, mut from) = (String::new(), 0, Some(0));
    while let Some(groups) = from.and_then(|from| pattern.captures_at(text, from)) {
        let found = groups.get_match();
        out.push_str(&text[copied..found.start()]);
        expand_replacement(&groups, replacement, &mut out);
        copied = found.end();
        from = match found.is_empty() {
            true => text[copied..].chars().next().map(|next| copied + next.len_utf8()),
            false => Some(copied),
        };
    }
    out + &text[copied..]
}

/// Expands `$N` (the longest valid group number) and `${name}`. Any other `$` is literal.
fn expand_replacement(groups: &Captures, replacement: &str, out: &mut String) {
    let mut chars = replacement.chars();
    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        let numbered = (1..=rest.bytes().take_while(u8::is_ascii_digit).count())
            .map_while(|digits| Some((rest[..digits].parse().ok().filter(|it| *it < groups.len())?, digits)))
            .last()
            .map(|(number, digits)| (groups.get(number), &rest[digits..]));
        let named = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
        match (c, numbered.or(named.map(|(name, rest)| (groups.name(name), rest)))) {
            ('\\', _) => out.extend(chars.next()),
            ('$', Some((group, rest))) => {
                out.push_str(group.map_or("", |it| it.as_str()));
                chars = rest.chars();
            }
            _ => out.push(c),
        }
    }
}
