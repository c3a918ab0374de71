//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name.
//!
//! Rules are comma-separated, and the first match wins. `DEFAULT` keeps the subject unchanged.
//! `RULE:pattern/replacement/` applies if the pattern matches the whole subject; a trailing `L` or `U` changes the
//! case.

use regex::Regex;

use super::TlsError;
use crate::java_regex::{self, Classes};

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
            } => (anchored.is_match(subject))
                .then(|| case(&java_regex::replace(pattern, subject, replacement, usize::MAX).text)),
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
        let rule = Rule::Replace {
            pattern: java_regex::compile(pattern, Classes::Unicode)?,
            anchored: java_regex::compile_anchored(pattern, Classes::Unicode)?,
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
