//! The rules of one type of resource, so that those for a name and a principal are found without a look at any other.
//!
//! Invariant: no map has an empty entry, so a name is in it exactly while some rule has it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock};

use super::{ALL, Hosts, Pattern, Rule};
use crate::Principal;

static EVERYBODY: LazyLock<Principal> = LazyLock::new(|| Principal::user(ALL));

/// A rule, with its host as addresses.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) rule: Rule,
    pub(super) hosts: Hosts,
}

/// Rules by their principals. One that was given twice stands here twice.
#[derive(Debug, Default)]
pub(super) struct Entries(HashMap<Arc<Principal>, Vec<Arc<Entry>>>);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Index {
    literal: HashMap<Box<str>, Entries>,
    prefixed: HashMap<Box<str>, Entries>,
    /// How many prefixes there are of each length: only these beginnings of a name are looked up.
    lengths: BTreeMap<usize, usize>,
    /// All once more, for the question whether somebody may use any resource at all.
    pub(super) all: Entries,
}

impl Entries {
    /// Those that are for this principal, by name or as one of all.
    pub(super) fn of<'a>(&'a self, principal: &Principal) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let lists = [self.0.get(principal), self.0.get(&*EVERYBODY)];
        lists.into_iter().flatten().flatten().map(Arc::as_ref)
    }

    fn insert(&mut self, principal: &Arc<Principal>, entry: &Arc<Entry>) {
        let list = self.0.entry(principal.clone()).or_insert_with(|| Vec::with_capacity(1));
        list.push(entry.clone());
    }

    fn remove(&mut self, principal: &Principal, rule: &Rule) {
        let Some(list) = self.0.get_mut(principal) else { return };
        if let Some(place) = list.iter().position(|entry| entry.rule == *rule) {
            list.swap_remove(place);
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

    /// The rules that are about the resource of this name, the most special first.
    pub(super) fn covering<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Entries> {
        let own = self.literal.get(name).into_iter();
        own.chain(self.beginning(name)).chain(self.literal.get(ALL))
    }

    /// The rules whose prefix this name has.
    pub(super) fn beginning<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Entries> {
        let lengths = self.lengths.range(..=name.len()).rev();
        lengths.filter_map(move |(length, _)| self.prefixed.get(name.get(..*length)?))
    }

    /// The rules with this literal name.
    pub(super) fn literally(&self, name: &str) -> Option<&Entries> {
        self.literal.get(name)
    }
}

/// Text that is no principal is taken for one of a kind that nobody has.
fn principal_of(rule: &Rule) -> Principal {
    Principal::parse(&rule.principal).unwrap_or_else(|| Principal {
        kind: ":".to_owned(),
        name: rule.principal.clone(),
    })
}
