//! What the members of a group subscribe to.
//!
//! Invariants: members with equal subscriptions share one; a topic is counted once for each subscription that names it and each
//! regular expression that matches it; a regular expression that no member uses has no topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::group::member_memory::{Charge, MemberMemory};

/// What a name takes beside its bytes, with its place in the lists, about.
pub(super) const NAME_BYTES: usize = 48;

/// What one member subscribes to.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Subscription {
    /// In order, each once.
    pub(crate) topics: Vec<Arc<str>>,
    /// Empty for none.
    pub(crate) regex: Arc<str>,
}

/// The topics that a regular expression matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Resolved {
    /// In order.
    pub(crate) topics: Vec<Arc<str>>,
    /// Of the metadata in which they were looked for.
    pub(crate) metadata_offset: i64,
    /// Wall clock.
    pub(crate) resolved_ms: i64,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// With the number of their members.
    shared: BTreeMap<Arc<Subscription>, usize>,
    topics: BTreeMap<Arc<str>, usize>,
    /// With the number of their subscriptions.
    regexes: BTreeMap<Arc<str>, usize>,
    resolved: BTreeMap<Arc<str>, (Resolved, Charge)>,
    /// A topic has come or gone since this was last taken.
    pub(super) has_other_topics: bool,
}

impl Subscription {
    /// Of these topics, in any order.
    pub(super) fn new<'a>(topics: impl IntoIterator<Item = &'a str>, regex: &str) -> Arc<Self> {
        let mut topics: Vec<&str> = topics.into_iter().collect();
        topics.sort_unstable();
        topics.dedup();
        Arc::new(Self {
            topics: topics.into_iter().map(Into::into).collect(),
            regex: regex.into(),
        })
    }
}

impl Subscriptions {
    /// One more member has this subscription: returns the one to share.
    pub(super) fn add(&mut self, subscription: &Arc<Subscription>) -> Arc<Subscription> {
        let known = self.shared.get_key_value(subscription);
        let shared = Arc::clone(known.map_or(subscription, |(known, _)| known));
        if count(&mut self.shared, &shared) {
            self.count_topics(&shared.topics);
            if !shared.regex.is_empty() {
                count(&mut self.regexes, &shared.regex);
            }
        }
        shared
    }

    /// One member less has it. True where its regular expression had topics, which are forgotten with it.
    pub(super) fn remove(&mut self, subscription: &Arc<Subscription>) -> bool {
        if !discount(&mut self.shared, subscription) {
            return false;
        }
        self.discount_topics(&subscription.topics);
        discount(&mut self.regexes, &subscription.regex) && self.forget(&subscription.regex)
    }

    /// Takes the topics of a regular expression that is in use.
    pub(super) fn resolve(&mut self, regex: &Arc<str>, resolved: Resolved, memory: &MemberMemory) {
        self.count_topics(&resolved.topics);
        self.forget(regex);
        let mut charge = memory.charge();
        charge.set(names_bytes(&resolved.topics));
        self.resolved.insert(Arc::clone(regex), (resolved, charge));
    }

    pub(super) fn resolved(&self, regex: &str) -> Option<&Resolved> {
        self.resolved.get(regex).map(|(resolved, _)| resolved)
    }

    /// The regular expressions in use.
    pub(super) fn regexes(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.regexes.keys()
    }

    pub(super) fn uses(&self, regex: &str) -> bool {
        self.regexes.contains_key(regex)
    }

    /// How many of them have their topics.
    pub(super) fn resolved_count(&self) -> usize {
        self.resolved.len()
    }

    /// The topics of all members, in order.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// The topics of one subscription: those that it names, and those that it matches. Each list is in order.
    pub(super) fn topics_of<'a>(&'a self, subscription: &'a Subscription) -> [&'a [Arc<str>]; 2] {
        let matched = self.resolved(&subscription.regex);
        [&subscription.topics, matched.map_or(&[], |matched| &matched.topics)]
    }

    fn forget(&mut self, regex: &str) -> bool {
        let Some((resolved, _)) = self.resolved.remove(regex) else {
            return false;
        };
        self.discount_topics(&resolved.topics);
        true
    }

    fn count_topics(&mut self, topics: &[Arc<str>]) {
        for topic in topics {
            self.has_other_topics |= count(&mut self.topics, topic);
        }
    }

    fn discount_topics(&mut self, topics: &[Arc<str>]) {
        for topic in topics {
            self.has_other_topics |= discount(&mut self.topics, topic);
        }
    }
}

/// What a list of topics takes, in memory and in its record.
pub(super) fn names_bytes(names: &[Arc<str>]) -> usize {
    names.iter().map(|name| NAME_BYTES + 2 * name.len()).sum()
}

/// One more; true for the first.
pub(super) fn count<K: Ord + Clone>(counts: &mut BTreeMap<K, usize>, key: &K) -> bool {
    let count = counts.entry(key.clone()).or_default();
    *count += 1;
    *count == 1
}

/// One less; true for the last.
pub(super) fn discount<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) -> bool {
    let Some(count) = counts.get_mut(key) else {
        return false;
    };
    *count -= 1;
    *count == 0 && counts.remove(key).is_some()
}
