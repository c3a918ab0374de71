//! The share group membership and offset APIs. All return UNSUPPORTED_VERSION while the feature `share.version` is 0.

pub(super) mod change_offsets;
pub(super) mod describe;
pub(super) mod describe_offsets;
pub(super) mod heartbeat;

use kafka_protocol::ResponseError;
use node::metadata::features::SHARE_VERSION;

use super::Context;

/// Checks that share groups are enabled.
fn check_feature(context: &Context) -> Result<(), ResponseError> {
    match context.node.image().feature_level(SHARE_VERSION) {
        ..1 => Err(ResponseError::UnsupportedVersion),
        _ => Ok(()),
    }
}
