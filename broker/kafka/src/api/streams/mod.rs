//! The streams group APIs (KIP-1071). All return UNSUPPORTED_VERSION while the protocol is disabled.

pub(super) mod describe;
pub(super) mod heartbeat;
mod internal_topics;
pub(super) mod topology_description;

use std::sync::Arc;

use client::streams::TopicInfo;
use node::metadata::features::STREAMS_VERSION;
use weir_coordinator::group::{Family, GroupError};

use super::Context;
use super::group_members::check_enabled;

/// Checks that the streams group protocol is enabled.
fn check_protocol_enabled(context: &Context) -> Result<(), GroupError> {
    let is_enabled = context.config.load().groups.streams.is_enabled;
    check_enabled(context, Family::Streams, is_enabled, STREAMS_VERSION)
}

/// All topics of a subtopology, including its internal topics.
fn topics_of<'a>(named: [&'a [Arc<str>]; 2], internal: [&'a [TopicInfo]; 2]) -> impl Iterator<Item = &'a str> {
    let internal = internal.into_iter().flatten().map(|topic| &topic.name);
    named.into_iter().flatten().chain(internal).map(|name| &**name)
}
