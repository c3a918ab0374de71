//! The subscriptions of a consumer group's members.
//!
//! Invariants: members with equal subscriptions share one; a topic is counted once for each subscription that names it and each
//! regular expression that matches it; a regular expression that no member uses has no topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::group::member_memory::{MemberMemory, MemoryCharge};
use crate::group::ref_counts::{decrement, increment};

/// Approximate memory overhead per topic name, including its list entries.
pub(super) const NAME_OVERHEAD_BYTES: usize = 48;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Subscription {
    /// Sorted and deduplicated.
    pub(crate) topics: Vec<Arc<str>>,
    /// Empty if the member has no regex subscription.
    pub(crate) regex: Arc<str>,
}

/// The topics that a regular expression matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResolvedRegex {
    /// Sorted by name.
    pub(crate) topics: Vec<Arc<str>>,
    /// Offset of the metadata image that was matched.
    pub(crate) metadata_offset: i64,
    /// Wall clock.
    pub(crate) resolved_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// Each distinct subscription, with its member count.
    shared: BTreeMap<Arc<Subscription>, usize>,
    topics: BTreeMap<Arc<str>, usize>,
    /// Each regex in use, with its subscription count.
    regexes: BTreeMap<Arc<str>, usize>,
    resolved: BTreeMap<Arc<str>, (ResolvedRegex, MemoryCharge)>,
    /// A topic was added or removed since this flag was last cleared.
    pub(super) topics_changed: bool,
}

impl Subscription {
    /// Sorts and deduplicates `topics`.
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
    /// Adds a reference to a subscription, and returns the shared instance.
    pub(super) fn add(&mut self, subscription: &Arc<Subscription>) -> Arc<Subscription> {
        let known = self.shared.get_key_value(subscription);
        let shared = Arc::clone(known.map_or(subscription, |(known, _)| known));
        if increment(&mut self.shared, &shared) {
            self.add_topics(&shared.topics);
            if !shared.regex.is_empty() {
                increment(&mut self.regexes, &shared.regex);
            }
        }
        shared
    }

    /// Removes a reference to a subscription. Returns true if that also dropped a resolved regex.
    pub(super) fn remove(&mut self, subscription: &Arc<Subscription>) -> bool {
        if !decrement(&mut self.shared, subscription) {
            return false;
        }
        self.remove_topics(&subscription.topics);
        decrement(&mut self.regexes, &subscription.regex) && self.remove_resolved_regex(&subscription.regex)
    }

    /// Stores the matching topics of a regex that is in use.
    pub(super) fn set_resolved_regex(&mut self, regex: &Arc<str>, resolved: ResolvedRegex, memory: &MemberMemory) {
        self.add_topics(&resolved.topics);
        self.remove_resolved_regex(regex);
        let mut charge = memory.new_charge();
        charge.set(names_memory_bytes(&resolved.topics));
        self.resolved.insert(Arc::clone(regex), (resolved, charge));
    }

    pub(super) fn resolved_regex(&self, regex: &str) -> Option<&ResolvedRegex> {
        self.resolved.get(regex).map(|(resolved, _)| resolved)
    }

    /// The regular expressions in use.
    pub(super) fn regexes(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.regexes.keys()
    }

    pub(super) fn uses_regex(&self, regex: &str) -> bool {
        self.regexes.contains_key(regex)
    }

    /// Number of regular expressions that have been resolved.
    pub(super) fn resolved_regex_count(&self) -> usize {
        self.resolved.len()
    }

    /// All subscribed topics, sorted.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Returns a subscription's named topics and its regex matches, each sorted.
    pub(super) fn topics_of<'a>(&'a self, subscription: &'a Subscription) -> [&'a [Arc<str>]; 2] {
        let matched = self.resolved_regex(&subscription.regex);
        [&subscription.topics, matched.map_or(&[], |matched| &matched.topics)]
    }

    fn remove_resolved_regex(&mut self, regex: &str) -> bool {
        let Some((resolved, _)) = self.resolved.remove(regex) else {
            return false;
        };
        self.remove_topics(&resolved.topics);
        true
    }

    fn add_topics(&mut self, topics: &[Arc<str>]) {
        for topic in topics {
            self.topics_changed |= increment(&mut self.topics, topic);
        }
    }

    fn remove_topics(&mut self, topics: &[Arc<str>]) {
        for topic in topics {
            self.topics_changed |= decrement(&mut self.topics, topic);
        }
    }
}

/// Approximate memory of a topic list, including its copy in the record.
pub(super) fn names_memory_bytes(names: &[Arc<str>]) -> usize {
    names.iter().map(|name| NAME_OVERHEAD_BYTES + 2 * name.len()).sum()
}
