//! Errors common to all group types.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;

use super::harness::{Harness, code, text};
use crate::group::config::MAX_NAME_BYTES;

#[test]
fn not_found_message_fits_wire_limit_for_longest_group_id() {
    let shard = Harness::new().shard;
    let name = "g".repeat(MAX_NAME_BYTES);
    let id = GroupId(text(&name));
    let classic = shard.describe_groups(std::slice::from_ref(&id), 6).remove(0);
    let (consumer, share) = (shard.describe_consumer_group(&id), shard.describe_share_group(&id));
    let streams = shard.describe_streams_group(&name, false);
    for (error_code, message) in [
        (classic.error_code, classic.error_message.as_deref()),
        (consumer.error_code, consumer.error_message.as_deref()),
        (share.error_code, share.error_message.as_deref()),
        (streams.error_code, streams.error_message.as_deref()),
    ] {
        assert_eq!(error_code, code(ResponseError::GroupIdNotFound));
        assert!(message.unwrap().len() <= MAX_NAME_BYTES);
    }
}
