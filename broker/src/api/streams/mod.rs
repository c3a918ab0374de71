//! The APIs of streams groups (KIP-1071). Both are answered UNSUPPORTED_VERSION while the protocol is switched off.

pub(super) mod describe;
pub(super) mod heartbeat;
mod internal_topics;

use node::metadata::features::STREAMS_VERSION;

use super::Context;
use super::group_members::check_switches;
use crate::group::{Family, Refusal};

/// Whether the streams protocol is spoken.
fn check_protocol(context: &Context) -> Result<(), Refusal> {
    let is_enabled = context.config.load().groups.streams.is_enabled;
    check_switches(context, Family::Streams, is_enabled, STREAMS_VERSION)
}
