//! The topics of regular expressions (Kafka: `maybeUpdateRegularExpressions`, `TopicRegexResolver`).
//!
//! Matching takes as long as there are topics, so the shard does not do it: it hands out a [`Lookup`], which is run apart from it,
//! and takes the result. A group has one at a time, when an expression is new or the metadata has changed.

mod class;
mod syntax;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use node::metadata::image::Image;
use regex::{Regex, RegexBuilder};

use super::rebalance;
use super::subscriptions::{Resolved, names_bytes};
use crate::group::group_entry::Kind;
use crate::group::runtime::Now;
use crate::group::shard::Shard;
pub(super) use syntax::SyntaxError;

const LOG_TARGET: &str = "broker::group::consumer::regex";

/// The least time between a group's lookups, so that many new topics cost one assignment. Fixed in Kafka as well.
const MIN_INTERVAL_MS: u64 = 10_000;

/// How a group's lookups stand.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    is_running: bool,
    /// When the last one began, on the monotonic clock, and the offset of its metadata.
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

/// What a [`Lookup`] has found, for [`Shard::looked_up`].
#[derive(Debug)]
pub struct LookupResult {
    group: Arc<str>,
    found: Vec<(Arc<str>, Resolved)>,
}

impl Lookup {
    /// Does the work.
    pub fn run(self) -> LookupResult {
        self.run_among(|_| true)
    }

    /// The same, where only some topics can match.
    pub fn run_among(self, is_seen: impl Fn(&str) -> bool) -> LookupResult {
        let resolve = |regex: &Arc<str>| {
            let names = self.image.topics().map(|topic| &topic.name);
            let mut topics: Vec<Arc<str>> = match compile(regex) {
                Ok(compiled) => names
                    .filter(|name| compiled.is_match(name) && is_seen(name))
                    .cloned()
                    .collect(),
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, group = &*self.group, %error, "cannot compile a subscription's regular expression; it matches no topics");
                    Vec::new()
                }
            };
            topics.sort_unstable();
            let resolved = Resolved {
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
    /// The lookup that a group needs now, if any. Its result has to come back.
    pub fn take_lookup(&mut self, group_id: &str, now: Now) -> Option<Lookup> {
        let Kind::Consumer(group) = &mut self.groups.get_mut(group_id)?.kind else {
            return None;
        };
        let (used, resolved) = (
            group.subscriptions.regexes().len(),
            group.subscriptions.resolved_count(),
        );
        if used == 0 || group.lookups.is_running {
            return None;
        }
        let image = self.runtime.image();
        if let Some((began_ms, offset)) = group.lookups.last.filter(|_| resolved > 0) {
            let age_ms = now.monotonic_ms.saturating_sub(began_ms);
            let is_old = age_ms > self.runtime.config.consumer.regex_refresh_interval_ms;
            if age_ms <= MIN_INTERVAL_MS || !(resolved < used || offset != image.offset() || is_old) {
                return None;
            }
        }
        group.lookups = Lookups {
            is_running: true,
            last: Some((now.monotonic_ms, image.offset())),
        };
        Some(Lookup {
            group: Arc::clone(&group.id),
            regexes: group.subscriptions.regexes().cloned().collect(),
            image,
            wall_ms: now.wall_ms,
        })
    }

    /// Takes the result of a lookup. Where it changes what members subscribe to, the group's next epoch begins.
    pub fn looked_up(&mut self, result: LookupResult, now: Now) {
        let runtime = &mut self.runtime;
        runtime.now = now;
        let Some(group) = self.groups.get_mut(&result.group) else {
            return;
        };
        let Kind::Consumer(consumer) = &mut group.kind else {
            return;
        };
        consumer.lookups.is_running = false;
        let mut needs_epoch = false;
        for (regex, resolved) in result.found {
            let before = consumer.subscriptions.resolved(&regex);
            let is_no_news = before.is_some_and(|before| {
                before.topics == resolved.topics || before.metadata_offset > resolved.metadata_offset
            });
            if is_no_news || !consumer.subscriptions.uses(&regex) {
                continue;
            }
            let bytes_before = before.map_or(0, |before| names_bytes(&before.topics));
            let more = names_bytes(&resolved.topics).saturating_sub(bytes_before);
            if more > 0 && !runtime.config.member_memory.has_room(more) {
                // No metadata has this offset, so it is tried again.
                consumer.lookups.last = Some((now.monotonic_ms, i64::MIN));
                continue;
            }
            // A member that comes from another expression has a target that others have to take over.
            let mut members = consumer.members();
            needs_epoch |= before.is_some()
                || !resolved.topics.is_empty()
                || members.any(|member| member.profile.subscription.regex == regex && !member.target.is_empty());
            drop(members);
            consumer.set_resolved(&regex, resolved);
        }
        rebalance::follow_topics(consumer, needs_epoch, &runtime.image(), runtime);
        group.write(Vec::new(), runtime);
    }
}

/// Whether RE2/J would take it. Takes time in its length only.
pub(super) fn check(regex: &str) -> Result<(), SyntaxError> {
    syntax::translate(regex).map(drop)
}

/// What matches the whole names of those topics that RE2/J would match.
fn compile(regex: &str) -> Result<Regex, Box<dyn std::error::Error>> {
    Ok(RegexBuilder::new(&syntax::translate(regex)?).unicode(false).build()?)
}
