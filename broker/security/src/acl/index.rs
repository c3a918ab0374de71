//! Indexes the ACLs of one resource type by name and principal.
//!
//! Invariant: maps have no empty entries, so a name is present only while an ACL uses it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock};

use super::{ALL, Hosts, Pattern, Rule};
use crate::Principal;

static WILDCARD_PRINCIPAL: LazyLock<Principal> = LazyLock::new(|| Principal::user(ALL));

/// An ACL with its parsed host.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) rule: Rule,
    pub(super) hosts: Hosts,
}

/// ACLs by principal. Duplicates are kept.
#[derive(Debug, Default)]
pub(super) struct Entries(HashMap<Arc<Principal>, Vec<Arc<Entry>>>);

#[derive(Debug, Default)]
pub(super) struct Index {
    literal: HashMap<Box<str>, Entries>,
    prefixed: HashMap<Box<str>, Entries>,
    /// The number of prefixes of each length. A lookup tries only these lengths.
    lengths: BTreeMap<usize, usize>,
    /// All ACLs regardless of name, to check whether a principal may access any resource.
    pub(super) all: Entries,
}

impl Entries {
    /// The ACLs for this principal and for `User:*`.
    pub(super) fn for_principal<'a>(&'a self, principal: &Principal) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let lists = [self.0.get(principal), self.0.get(&*WILDCARD_PRINCIPAL)];
        lists.into_iter().flatten().flatten().map(Arc::as_ref)
    }

    fn insert(&mut self, principal: &Arc<Principal>, entry: &Arc<Entry>) {
        let list = self.0.entry(principal.clone()).or_insert_with(|| Vec::with_capacity(1));
        list.push(entry.clone());
    }

    fn remove(&mut self, principal: &Principal, rule: &Rule) {
        let Some(list) = self.0.get_mut(principal) else { return };
        if let Some(index) = list.iter().position(|entry| entry.rule == *rule) {
            list.swap_remove(index);
        }
        if list.is_empty() {
            self.0.remove(principal);
        }
    }
}

impl Index {
    pub(super) fn insert(&mut self, rule: Rule) {
        let principal = Arc::new(principal_of(&rule));
        let entries = match rule.pattern {
            Pattern::Literal => self.literal.entry(rule.name.as_str().into()).or_default(),
            Pattern::Prefixed => self.prefixed.entry(rule.name.as_str().into()).or_insert_with(|| {
                *self.lengths.entry(rule.name.len()).or_default() += 1;
                Entries::default()
            }),
        };
        let hosts = Hosts::of(&rule.host);
        let entry = Arc::new(Entry { rule, hosts });
        entries.insert(&principal, &entry);
        self.all.insert(&principal, &entry);
    }

    pub(super) fn remove(&mut self, rule: &Rule) {
        let principal = principal_of(rule);
        self.all.remove(&principal, rule);
        let names = match rule.pattern {
            Pattern::Literal => &mut self.literal,
            Pattern::Prefixed => &mut self.prefixed,
        };
        let Some(entries) = names.get_mut(rule.name.as_str()) else {
            return;
        };
        entries.remove(&principal, rule);
        if !entries.0.is_empty() {
            return;
        }
        names.remove(rule.name.as_str());
        if rule.pattern == Pattern::Prefixed {
            let count = self.lengths.get_mut(&rule.name.len());
            *count.expect("each prefix is counted") -= 1;
            self.lengths.retain(|_, count| *count > 0);
        }
    }

    /// The ACLs that apply to a resource, most specific first.
    pub(super) fn entries_for_resource<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Entries> {
        let own = self.literal.get(name).into_iter();
        own.chain(self.by_prefix(name)).chain(self.literal.get(ALL))
    }

    /// The prefixed ACLs that match `name`.
    pub(super) fn by_prefix<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Entries> {
        let lengths = self.lengths.range(..=name.len()).rev();
        lengths.filter_map(move |(length, _)| self.prefixed.get(name.get(..*length)?))
    }

    /// The rules with this literal name.
    pub(super) fn by_literal(&self, name: &str) -> Option<&Entries> {
        self.literal.get(name)
    }
}

/// An invalid principal is mapped to a type that no client can have.
fn principal_of(rule: &Rule) -> Principal {
    Principal::parse(&rule.principal).unwrap_or_else(|| Principal {
        kind: ":".to_owned(),
        name: rule.principal.clone(),
    })
}
