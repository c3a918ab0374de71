//! Validates the leader epoch in a client's request, for several APIs.

use kafka_protocol::error::ResponseError;

use node::Partition;

/// The client did not send an epoch.
const NO_EPOCH: i32 = -1;

/// Whether this node has just become leader and has not yet established the high watermark.
pub(super) fn is_new_leader(partition: &Partition) -> bool {
    partition.may_be_replicated() && partition.leader_epoch().is_some() && partition.established_epoch().is_none()
}

/// Whether an offline replica still serves reads. Only a sole replica does: one of several cannot tell how much of its
/// log is committed.
pub(super) fn serves_reads_offline(partition: &Partition) -> bool {
    !partition.may_be_replicated() && partition.out_of_service().is_some()
}

/// Checks that this node leads and that the client's leader epoch, unless -1, is current (KIP-320).
pub(super) fn check_current_epoch(partition: &Partition, claimed: i32) -> Result<i32, ResponseError> {
    let current = match partition.leader_epoch() {
        Some(epoch) => epoch,
        None if serves_reads_offline(partition) => {
            return Ok(partition.reader().latest_epoch().unwrap_or(0));
        }
        None => return Err(ResponseError::NotLeaderOrFollower),
    };
    check_epoch_matches(claimed, current)
}

/// Checks the client's leader epoch for a fetch from a follower.
pub(super) fn check_follower_epoch(partition: &Partition, claimed: i32) -> Result<i32, ResponseError> {
    let (_, current) = partition.known_leader().ok_or(ResponseError::NotLeaderOrFollower)?;
    check_epoch_matches(claimed, current)
}

fn check_epoch_matches(claimed: i32, current: i32) -> Result<i32, ResponseError> {
    match claimed {
        claimed if claimed == NO_EPOCH || claimed == current => Ok(current),
        claimed if claimed < current => Err(ResponseError::FencedLeaderEpoch),
        _ => Err(ResponseError::UnknownLeaderEpoch),
    }
}
