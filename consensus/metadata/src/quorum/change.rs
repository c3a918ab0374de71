//! The operator adds or removes a voter (KIP-853).
//!
//! A change stores the current voters, plus or minus one node, as the configured quorum. From then on the nodes' voter
//! lists serve only for discovery. The controller then reconfigures the Raft group as usual.

use std::collections::BTreeSet;

use consensus::{member_of, node_of};
use uuid::Uuid;

use super::{ADDED, EXPLICIT_VOTERS_SECTION, Health, Quorum, QuorumState, REMOVED};
use crate::Decision;
use crate::image::{Image, Roles};
use crate::record::Record;

/// A request to change the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterChange {
    pub node_id: i32,
    /// The id of the node's data directory.
    pub directory: Uuid,
    /// `true` to add the voter, `false` to remove it.
    pub votes: bool,
}

/// Why the voters cannot be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    /// Only one change may be in progress at a time.
    #[error("another change of the voters is in progress: retry")]
    InProgress,
    /// The node to add votes already.
    #[error("node {0} is already a voter")]
    Duplicate(i32),
    /// The node to add has not joined the cluster with this directory, or is not in sync.
    #[error("node {0} is not running with this directory id, or has not caught up with the metadata log")]
    NotReady(i32),
    /// The node to add is broker-only or cordoned.
    #[error("node {0} cannot vote: it must have the controller role (process.roles), and must not be drained")]
    Ineligible(i32),
    /// The node to remove does not vote with this directory.
    #[error("node {0} with this directory id is not a voter")]
    NotFound(i32),
    /// The node to remove is the only voter.
    #[error("node {0} is the only voter: add another one first")]
    LastVoter(i32),
    /// The quorum would tolerate fewer failures than it could.
    #[error("node {0} cannot be removed while another voter is unreachable: start that voter, or remove it first")]
    Unsafe(i32),
}

/// Validates a voter change and returns its records. `state` must not be a joint configuration.
pub fn change_voters(
    image: &Image,
    state: &QuorumState,
    change: VoterChange,
) -> Decision<Result<(), VoterChangeError>> {
    match voter_change_records(image, state, change) {
        Ok(records) => Decision::new(records, Ok(())),
        Err(error) => Decision::without_records(Err(error)),
    }
}

fn voter_change_records(
    image: &Image,
    state: &QuorumState,
    change: VoterChange,
) -> Result<Vec<Record>, VoterChangeError> {
    let quorum = Quorum::of(image).ok_or(VoterChangeError::InProgress)?;
    let node = change.node_id;
    let mut voters: BTreeSet<i32> = state.voters.iter().filter_map(|member| node_of(*member)).collect();
    match change.votes {
        true => check_addition(&quorum, state, &voters, change)?,
        false => check_removal(&quorum, &voters, change)?,
    }
    if quorum.next_voters(state) != state.voters {
        return Err(VoterChangeError::InProgress);
    }
    match change.votes {
        true => voters.insert(node),
        false => voters.remove(&node),
    };
    let records = image.brokers().filter_map(|broker| {
        let key = broker.id.to_string();
        let stored = image.state(EXPLICIT_VOTERS_SECTION, &key);
        let wanted = match voters.contains(&broker.id) {
            true => Some(ADDED),
            false if broker.id == node => Some(REMOVED),
            false => stored.filter(|stored| *stored == REMOVED),
        };
        (wanted != stored).then(|| Record::state(EXPLICIT_VOTERS_SECTION, &key, wanted))
    });
    let records: Vec<Record> = records.collect();

    let after = image.after(&records, image.offset() + records.len() as i64, image.epoch());
    let after = after.expect("entries of the controller state always apply");
    let next = Quorum::of(&after).expect("the declarations remain").next_voters(state);
    match (change.votes, next.iter().any(|member| node_of(*member) == Some(node))) {
        (true, false) => Err(VoterChangeError::NotReady(node)),
        (false, true) => Err(VoterChangeError::Unsafe(node)),
        _ => Ok(records),
    }
}

fn check_addition(
    quorum: &Quorum<'_>,
    state: &QuorumState,
    voters: &BTreeSet<i32>,
    change: VoterChange,
) -> Result<(), VoterChangeError> {
    let (image, node) = (quorum.image, change.node_id);
    if voters.contains(&node) {
        return Err(VoterChangeError::Duplicate(node));
    }
    if image.roles(node) == Roles::Broker || quorum.is_drained(node) {
        return Err(VoterChangeError::Ineligible(node));
    }
    let directory = image.broker(node).and_then(|broker| broker.directory);
    let directory = directory.filter(|directory| directory.id == change.directory);
    match directory.and_then(|directory| state.health.get(&member_of(node, directory.epoch))) {
        Some(Health::InSync) => Ok(()),
        _ => Err(VoterChangeError::NotReady(node)),
    }
}

fn check_removal(quorum: &Quorum<'_>, voters: &BTreeSet<i32>, change: VoterChange) -> Result<(), VoterChangeError> {
    let node = change.node_id;
    // The id of a lost directory is no longer known, so any id matches it.
    let directory = quorum.image.broker(node).and_then(|broker| broker.directory);
    let is_same = directory.is_none_or(|directory| directory.is_abandoned() || directory.id == change.directory);
    // A configured voter can be removed even while it is down and a substitute votes in its place.
    if !is_same || !(voters.contains(&node) || quorum.listed.contains(&node)) {
        return Err(VoterChangeError::NotFound(node));
    }
    match voters.iter().all(|voter| *voter == node) {
        true => Err(VoterChangeError::LastVoter(node)),
        false => Ok(()),
    }
}
