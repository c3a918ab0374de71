//! The APIs of consumer groups (KIP-848). Both are answered UNSUPPORTED_VERSION while the protocol is switched off.

pub(super) mod describe;
pub(super) mod heartbeat;

use node::metadata::features::GROUP_VERSION;
use weir_coordinator::group::{Family, GroupError};

use super::Context;
use super::group_members::check_switches;

/// Whether the consumer protocol is spoken.
fn check_protocol(context: &Context) -> Result<(), GroupError> {
    let is_enabled = context.config.load().groups.consumer.is_enabled;
    check_switches(context, Family::Consumer, is_enabled, GROUP_VERSION)
}
