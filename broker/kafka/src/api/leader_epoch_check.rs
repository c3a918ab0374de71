//! Validates the leader epoch in a client's request, for several APIs.

use kafka_protocol::error::ResponseError;

use node::Partition;

/// "The client does not say."
const NO_EPOCH: i32 = -1;

/// Whether this node has only begun to lead a partition, and does not know yet how much of it is committed.
pub(super) fn is_beginning(partition: &Partition) -> bool {
    partition.has_company() && partition.leader_epoch().is_some() && partition.established_epoch().is_none()
}

/// Whether clients are sent to a replica that is out of service. One among several cannot tell what of its log is committed.
pub(super) fn is_read_out_of_service(partition: &Partition) -> bool {
    !partition.has_company() && partition.out_of_service().is_some()
}

/// Compares the epoch that a client believes to be current (−1: it does not say) with ours (KIP-320). Also refuses when
/// this node does not lead.
pub(super) fn check_current_epoch(partition: &Partition, claimed: i32) -> Result<i32, ResponseError> {
    let current = match partition.leader_epoch() {
        Some(epoch) => epoch,
        None if is_read_out_of_service(partition) => {
            return Ok(partition.reader().latest_epoch().unwrap_or(0));
        }
        None => return Err(ResponseError::NotLeaderOrFollower),
    };
    compare(claimed, current)
}

/// The same where another node leads, and this one serves a consumer as its follower.
pub(super) fn check_followed_epoch(partition: &Partition, claimed: i32) -> Result<i32, ResponseError> {
    let (_, current) = partition.known_leader().ok_or(ResponseError::NotLeaderOrFollower)?;
    compare(claimed, current)
}

fn compare(claimed: i32, current: i32) -> Result<i32, ResponseError> {
    match claimed {
        claimed if claimed == NO_EPOCH || claimed == current => Ok(current),
        claimed if claimed < current => Err(ResponseError::FencedLeaderEpoch),
        _ => Err(ResponseError::UnknownLeaderEpoch),
    }
}
