//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name.
//!
//! A rule is `DEFAULT` or `RULE:[COMPONENTS:FORMAT](FILTER)s/PATTERN/REPLACEMENT/g/L`, in which each part after the
//! bracket is optional. The first rule that applies decides, even if its result is invalid.

use regex::Regex;

use crate::Properties;
use crate::java_regex::{self, Classes};
use crate::sasl::SaslError;

pub(super) const RULES: &str = "sasl.kerberos.principal.to.local.rules";

pub(super) struct Rules(Vec<Rule>);

enum Rule {
    Default,
    Rewrite {
        components: usize,
        format: String,
        filter: Option<Regex>,
        /// The pattern, its replacement, and the maximum number of replacements.
        substitution: Option<(Regex, String, usize)>,
        case: fn(&str) -> String,
    },
}

impl Rules {
    pub(super) fn new(properties: &Properties) -> Result<Self, SaslError> {
        if properties.exact(RULES).is_none() {
            return Ok(Rules(vec![Rule::Default]));
        }
        let parse = |text| {
            Rule::parse(text)
                .map_err(|why| SaslError::invalid_setting(RULES, format!("has the invalid rule `{text}`: {why}")))
        };
        properties
            .list(RULES)
            .into_iter()
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Rules)
    }

    /// Returns the user name, or why there is none.
    pub(super) fn apply(&self, principal: &str, default_realm: Option<&str>) -> Result<String, &'static str> {
        const MALFORMED: &str = "it is neither NAME@REALM nor NAME/HOST@REALM";
        let (name, realm) = principal.split_once('@').ok_or(MALFORMED)?;
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return Err(MALFORMED);
        }
        let mut results = self
            .0
            .iter()
            .filter_map(|rule| rule.apply(&parts, default_realm).transpose());
        match results.next().ok_or("no rule applies")?? {
            user if user.contains(['/', '@']) => Err("the rule's result still contains / or @"),
            user => Ok(user),
        }
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Self, String> {
        const FORM: &str = "expected DEFAULT or RULE:[COMPONENTS:FORMAT](FILTER)s/PATTERN/REPLACEMENT/";
        if text == "DEFAULT" {
            return Ok(Rule::Default);
        }
        let (components, rest) = text
            .strip_prefix("RULE:[")
            .and_then(|it| it.split_once(':'))
            .ok_or(FORM)?;
        let (format, mut rest) = rest.split_once(']').ok_or(FORM)?;
        let (mut filter, mut substitution) = (None, None);
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            (filter, rest) = (Some(java_regex::compile_anchored(pattern, Classes::Ascii)?), after);
        }
        if let ["s", pattern, replacement, after] = rest.splitn(4, '/').collect::<Vec<_>>()[..] {
            let (limit, after) = after.strip_prefix('g').map_or((1, after), |after| (usize::MAX, after));
            (substitution, rest) = (
                Some((
                    java_regex::compile(pattern, Classes::Ascii)?,
                    replacement.to_owned(),
                    limit,
                )),
                after,
            );
        }
        Ok(Rule::Rewrite {
            components: components.parse().map_err(|_| FORM)?,
            format: format.to_owned(),
            filter,
            substitution,
            case: match rest.strip_prefix('/').unwrap_or(rest) {
                "" => str::to_owned,
                "L" => str::to_lowercase,
                "U" => str::to_uppercase,
                _ => return Err(FORM.to_owned()),
            },
        })
    }

    /// `parts` is the realm, followed by the components. Returns `None` if the rule does not apply.
    fn apply(&self, parts: &[&str], default_realm: Option<&str>) -> Result<Option<String>, &'static str> {
        let Rule::Rewrite {
            components,
            format,
            filter,
            substitution,
            case,
        } = self
        else {
            return Ok((default_realm == Some(parts[0])).then(|| parts[1].to_owned()));
        };
        if *components != parts.len() - 1 {
            return Ok(None);
        }
        let mut name = expand_format(format, parts).ok_or("a $ in a rule's format refers to no component")?;
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return Ok(None);
        }
        if let Some((pattern, replacement, limit)) = substitution {
            let replaced = java_regex::replace(pattern, &name, replacement, *limit);
            if !replaced.is_valid {
                return Err("the rule's replacement has a stray $ or backslash");
            }
            name = replaced.text;
        }
        Ok(Some(case(&name)))
    }
}

/// Replaces each `$N` with `parts[N]`.
fn expand_format(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut name = pieces.next()?.to_owned();
    for piece in pieces {
        let (number, literal) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
        name.extend([*parts.get(number.parse::<usize>().ok()?)?, literal]);
    }
    Some(name)
}
