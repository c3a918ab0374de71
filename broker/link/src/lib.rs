//! Links: topics of another cluster, the *source*, are followed here, batch for batch and with the same offsets.
//!
//! A link is a [`Definition`] in the metadata, and a mark on each of its topics. All else is found anew by looking at both clusters, so
//! either may stop at any moment. On each node the *copier* fetches for the partitions that are led there. On the controller the
//! *reconciler* makes topics, follows settings, groups and access rules, and ends a promotion. What they [report](Report) is put together as
//! a [`Status`].
//!
//! Invariant: a batch is appended at the offset that it has at the source, and only behind one that the source still has the same of, or
//! has no more.

#![forbid(unsafe_code)]

mod copy;
pub mod definition;
mod links;
mod patterns;
mod pending_work;
mod reconciler;
mod report;
mod status;
mod topic_settings;

#[cfg(test)]
mod tests;

pub use definition::Definition;
pub use links::{Home, Links};
pub use report::{Report, names, reports, resource};
pub use status::{Status, TopicStatus};
