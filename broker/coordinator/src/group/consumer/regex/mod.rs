//! Resolves regex subscriptions to topics (Kafka: `maybeUpdateRegularExpressions`, `TopicRegexResolver`).
//!
//! Matching is linear in the number of topics, so the shard returns a [`Lookup`] to run outside its lock, and applies
//! the result later. A group runs one lookup at a time, after a regex is added or the metadata changes.

mod class;
mod syntax;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use node::metadata::image::Image;
use regex::{Regex, RegexBuilder};

use super::rebalance;
use super::subscriptions::{ResolvedRegex, names_memory_bytes};
use crate::group::group_entry::Kind;
use crate::group::runtime::Now;
use crate::group::shard::Shard;
pub(super) use syntax::SyntaxError;

/// Minimum time between a group's lookups, so that a burst of new topics causes one assignment. Also a constant in
/// Kafka.
const MIN_LOOKUP_INTERVAL_MS: u64 = 10_000;

/// The state of a group's regex lookups.
#[derive(Debug, Default)]
pub(super) struct RegexLookupState {
    is_running: bool,
    /// The monotonic start time and the metadata offset of the last lookup.
    last: Option<(u64, i64)>,
}

/// The regular expressions of a group, to be matched against all topics.
#[derive(Debug)]
pub struct Lookup {
    group: Arc<str>,
    regexes: Vec<Arc<str>>,
    image: Arc<Image>,
    wall_ms: i64,
}

/// The result of a [`Lookup`], to pass to [`Shard::apply_lookup`].
#[derive(Debug)]
pub struct LookupResult {
    group: Arc<str>,
    found: Vec<(Arc<str>, ResolvedRegex)>,
}

impl Lookup {
    /// Matches the regular expressions against the names of the topics that pass `is_visible`.
    pub fn run(self, is_visible: impl Fn(&str) -> bool) -> LookupResult {
        let resolve = |regex: &Arc<str>| {
            let names = self.image.topics().map(|topic| &topic.name);
            let mut topics: Vec<Arc<str>> = match compile(regex) {
                Ok(compiled) => names
                    .filter(|name| compiled.is_match(name) && is_visible(name))
                    .cloned()
                    .collect(),
                Err(error) => {
                    tracing::warn!(group = &*self.group, %error, "cannot compile a subscription's regular expression; it matches no topics");
                    Vec::new()
                }
            };
            topics.sort_unstable();
            let resolved = ResolvedRegex {
                topics,
                metadata_offset: self.image.offset(),
                resolved_ms: self.wall_ms,
            };
            (Arc::clone(regex), resolved)
        };
        LookupResult {
            found: self.regexes.iter().map(resolve).collect(),
            group: self.group,
        }
    }
}

impl Shard {
    /// Returns the group's regex lookup, if one is due. The caller must pass its result to [`Shard::apply_lookup`].
    pub fn take_lookup(&mut self, group_id: &str, now: Now) -> Option<Lookup> {
        let Kind::Consumer(group) = &mut self.groups.get_mut(group_id)?.kind else {
            return None;
        };
        let (used, resolved) = (
            group.data.subscriptions.regexes().len(),
            group.data.subscriptions.resolved_regex_count(),
        );
        if used == 0 || group.data.lookups.is_running {
            return None;
        }
        let image = self.runtime.image();
        if let Some((began_ms, offset)) = group.data.lookups.last.filter(|_| resolved > 0) {
            let age_ms = now.monotonic_ms.saturating_sub(began_ms);
            let is_old = age_ms > self.runtime.config.consumer.regex_refresh_interval_ms;
            if age_ms <= MIN_LOOKUP_INTERVAL_MS || !(resolved < used || offset != image.offset() || is_old) {
                return None;
            }
        }
        group.data.lookups = RegexLookupState {
            is_running: true,
            last: Some((now.monotonic_ms, image.offset())),
        };
        Some(Lookup {
            group: Arc::clone(&group.id),
            regexes: group.data.subscriptions.regexes().cloned().collect(),
            image,
            wall_ms: now.wall_ms,
        })
    }

    /// Applies the result of a regex lookup, and bumps the group epoch if the subscribed topics changed.
    pub fn apply_lookup(&mut self, result: LookupResult, now: Now) {
        let runtime = &mut self.runtime;
        runtime.now = now;
        let Some(group) = self.groups.get_mut(&result.group) else {
            return;
        };
        let Kind::Consumer(consumer) = &mut group.kind else {
            return;
        };
        consumer.data.lookups.is_running = false;
        let mut needs_bump = false;
        for (regex, resolved) in result.found {
            let before = consumer.data.subscriptions.resolved_regex(&regex);
            let is_redundant = before.is_some_and(|before| {
                before.topics == resolved.topics || before.metadata_offset > resolved.metadata_offset
            });
            if is_redundant || !consumer.data.subscriptions.uses_regex(&regex) {
                continue;
            }
            let bytes_before = before.map_or(0, |before| names_memory_bytes(&before.topics));
            let added = names_memory_bytes(&resolved.topics).saturating_sub(bytes_before);
            if added > 0 && !runtime.config.member_memory.fits(added) {
                // An impossible metadata offset forces a retry.
                consumer.data.lookups.last = Some((now.monotonic_ms, i64::MIN));
                continue;
            }
            // A member that switched from another regex still has a target assignment, which must be redistributed.
            let mut members = consumer.members();
            needs_bump |= before.is_some()
                || !resolved.topics.is_empty()
                || members.any(|member| member.profile.subscription.regex == regex && !member.target.is_empty());
            drop(members);
            consumer.set_resolved_regex(&regex, resolved);
        }
        rebalance::maybe_bump_epoch(consumer, needs_bump, &runtime.image(), runtime);
        group.append_changes(Vec::new(), runtime);
    }
}

/// Checks that RE2/J would accept the expression. Linear in its length.
pub(super) fn check_syntax(regex: &str) -> Result<(), SyntaxError> {
    syntax::translate(regex).map(drop)
}

/// Compiles a regex that matches the same whole topic names as RE2/J would.
fn compile(regex: &str) -> Result<Regex, Box<dyn std::error::Error>> {
    Ok(RegexBuilder::new(&syntax::translate(regex)?).unicode(false).build()?)
}
