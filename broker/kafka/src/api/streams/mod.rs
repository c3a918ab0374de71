//! The APIs of streams groups (KIP-1071). All are answered UNSUPPORTED_VERSION while the protocol is switched off.

pub(super) mod describe;
pub(super) mod heartbeat;
mod internal_topics;
pub(super) mod topology_description;

use std::sync::Arc;

use client::streams::TopicInfo;
use node::metadata::features::STREAMS_VERSION;
use weir_coordinator::group::{Family, GroupError};

use super::Context;
use super::group_members::check_switches;

/// Whether the streams protocol is spoken.
fn check_protocol(context: &Context) -> Result<(), GroupError> {
    let is_enabled = context.config.load().groups.streams.is_enabled;
    check_switches(context, Family::Streams, is_enabled, STREAMS_VERSION)
}

/// The topics of a part of a topology: those that it names, and those that are made for it.
fn topics_of<'a>(named: [&'a [Arc<str>]; 2], made: [&'a [TopicInfo]; 2]) -> impl Iterator<Item = &'a str> {
    let made = made.into_iter().flatten().map(|topic| &topic.name);
    named.into_iter().flatten().chain(made).map(|name| &**name)
}
