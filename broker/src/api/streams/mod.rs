//! The APIs of streams groups (KIP-1071). Both are answered UNSUPPORTED_VERSION while the protocol is switched off.

pub(super) mod describe;
pub(super) mod heartbeat;
mod internal_topics;

use kafka_protocol::ResponseError;
use node::metadata::features::STREAMS_VERSION;

use super::Context;
use crate::group::Refusal;

/// Whether the streams protocol is spoken.
fn check_protocol(context: &Context) -> Result<(), Refusal> {
    let why = if !context.config.load().groups.streams.is_enabled {
        "The streams protocol is off: group.coordinator.rebalance.protocols does not name it."
    } else if context.node.image().feature_level(STREAMS_VERSION) < 1 {
        "The streams protocol is off: the feature streams.version is 0."
    } else {
        return Ok(());
    };
    Err(Refusal::new(ResponseError::UnsupportedVersion, why))
}
