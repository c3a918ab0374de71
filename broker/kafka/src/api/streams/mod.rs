//! The streams group APIs (KIP-1071). All return UNSUPPORTED_VERSION while the protocol is disabled.

pub(super) mod describe;
pub(super) mod heartbeat;
mod internal_topics;
pub(super) mod topology_description;

use node::metadata::features::STREAMS_VERSION;
use weir_coordinator::group::{Family, GroupError};

use super::Context;
use super::group_members::check_enabled;

/// Checks that the streams group protocol is enabled.
fn check_protocol_enabled(context: &Context) -> Result<(), GroupError> {
    let is_enabled = context.config.load().groups.streams.is_enabled;
    check_enabled(context, Family::Streams, is_enabled, STREAMS_VERSION)
}
