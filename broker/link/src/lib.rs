//! Cluster linking: mirrors topics of another cluster, the *source*, with identical batches and offsets.
//!
//! A link consists of a [`Definition`] in the metadata and a config on each of its topics. All other state is derived
//! from the two clusters, so either may stop at any time. On each node, the *copier* fetches for the partitions that
//! the node leads. On the controller, the *reconciler* creates topics, syncs configs, group offsets and ACLs, and
//! completes promotions. Their [reports](Report) are combined into a [`Status`].
//!
//! Invariant: a batch is appended at its source offset, and only if the preceding batch is still identical at the
//! source or has been deleted there.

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
