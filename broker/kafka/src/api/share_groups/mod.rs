//! The APIs about the members and the offsets of share groups, and the work that their coordinators order (`orders`).
//! All answer UNSUPPORTED_VERSION while the feature `share.version` is 0.

pub(super) mod change_offsets;
pub(super) mod describe;
pub(super) mod describe_offsets;
pub(super) mod heartbeat;
mod orders;

use kafka_protocol::ResponseError;
use node::metadata::features::SHARE_VERSION;

use super::Context;

/// So many states are asked about at a time, for one request or one order.
const STATES_AT_A_TIME: usize = 256;

/// Whether share groups are switched on.
fn check_feature(context: &Context) -> Result<(), ResponseError> {
    match context.node.image().feature_level(SHARE_VERSION) {
        ..1 => Err(ResponseError::UnsupportedVersion),
        _ => Ok(()),
    }
}
