//! The consumer group APIs (KIP-848). Both return UNSUPPORTED_VERSION while the protocol is disabled.

pub(super) mod describe;
pub(super) mod heartbeat;

use node::metadata::features::GROUP_VERSION;
use weir_coordinator::group::{Family, GroupError};

use super::Context;
use super::group_members::check_enabled;

/// Checks that the consumer group protocol is enabled.
fn check_protocol_enabled(context: &Context) -> Result<(), GroupError> {
    let is_enabled = context.config.load().groups.consumer.is_enabled;
    check_enabled(context, Family::Consumer, is_enabled, GROUP_VERSION)
}
