//! Name patterns for topics and groups: `*` is a wildcard, and a leading `!` excludes.

use security::acl::{ALL, Pattern, Rule};

/// A name matches if it matches an include pattern and no exclude pattern.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Patterns {
    include: Vec<String>,
    exclude: Vec<String>,
}

impl Patterns {
    /// Parses a comma-separated list.
    pub(crate) fn new(list: &str) -> Self {
        let mut patterns = Patterns::default();
        for pattern in list.split(',').map(str::trim).filter(|pattern| !pattern.is_empty()) {
            match pattern.strip_prefix('!') {
                Some(pattern) => patterns.exclude.push(pattern.to_owned()),
                None => patterns.include.push(pattern.to_owned()),
            }
        }
        patterns
    }

    /// Whether there is no include pattern.
    pub(crate) fn is_empty(&self) -> bool {
        self.include.is_empty()
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        let is_match = |pattern: &String| glob_matches(pattern, name);
        self.include.iter().any(is_match) && !self.exclude.iter().any(is_match)
    }

    /// Whether an ACL may apply to a matching name.
    pub(crate) fn overlaps_acl(&self, rule: &Rule) -> bool {
        let overlaps_prefix = |pattern: &String| match pattern.split_once('*') {
            Some((head, _)) => head.starts_with(&rule.name) || rule.name.starts_with(head),
            None => pattern.starts_with(&rule.name),
        };
        match rule.pattern {
            Pattern::Literal if rule.name == ALL => !self.is_empty(),
            Pattern::Literal => self.matches(&rule.name),
            Pattern::Prefixed => self.include.iter().any(overlaps_prefix),
        }
    }
}

fn glob_matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = parts.next().and_then(|head| name.strip_prefix(head)) else {
        return false;
    };
    let Some(tail) = parts.next_back() else {
        return rest.is_empty();
    };
    let rest = parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some_and(|rest| rest.ends_with(tail))
}
