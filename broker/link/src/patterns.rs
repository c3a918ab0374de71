//! Which names a link is about: patterns with `*`, and with `!` before those that are left out.

use security::acl::{ALL, Pattern, Rule};

/// Patterns, of which a name has to fit one without `!` and none with it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Patterns {
    taken: Vec<String>,
    left_out: Vec<String>,
}

impl Patterns {
    /// Of a list with commas.
    pub(crate) fn new(list: &str) -> Self {
        let mut patterns = Patterns::default();
        for pattern in list.split(',').map(str::trim).filter(|pattern| !pattern.is_empty()) {
            match pattern.strip_prefix('!') {
                Some(pattern) => patterns.left_out.push(pattern.to_owned()),
                None => patterns.taken.push(pattern.to_owned()),
            }
        }
        patterns
    }

    /// Whether no name fits.
    pub(crate) fn is_empty(&self) -> bool {
        self.taken.is_empty()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        let is_of = |pattern: &String| fits(pattern, name);
        self.taken.iter().any(is_of) && !self.left_out.iter().any(is_of)
    }

    /// Whether an access rule may be about one of the names.
    pub(crate) fn meets(&self, rule: &Rule) -> bool {
        let may_begin_so = |pattern: &String| match pattern.split_once('*') {
            Some((head, _)) => head.starts_with(&rule.name) || rule.name.starts_with(head),
            None => pattern.starts_with(&rule.name),
        };
        match rule.pattern {
            Pattern::Literal if rule.name == ALL => !self.is_empty(),
            Pattern::Literal => self.has(&rule.name),
            Pattern::Prefixed => self.taken.iter().any(may_begin_so),
        }
    }
}

fn fits(pattern: &str, name: &str) -> bool {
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
