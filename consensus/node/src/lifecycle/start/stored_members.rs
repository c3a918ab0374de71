//! The members of a cluster as a stopped node knows them. They decide when that node may migrate its data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use consensus::{Membership, node_of, stored_membership};
use storage::disk::Disk;
use storage::journal::{GroupId, Journal};
use storage::log::LogFiles;

use super::StartError;
use crate::base::{METADATA_TOPIC, METADATA_TOPIC_ID};
use crate::data_dir::Meta;
use crate::metadata::quorum::PEER_LISTENER;
use crate::metadata::record::BrokerEndpoint;
use crate::reconciler::metadata_log::replay_files;

/// The members of the metadata group.
#[derive(Debug, Default)]
pub struct StoredMembers {
    node_id: i32,
    voters: BTreeSet<i32>,
    /// The other nodes, except those that were declared lost, with their registered peer addresses.
    pub peers: BTreeMap<i32, Option<BrokerEndpoint>>,
}

impl StoredMembers {
    /// Reads the members without changing the directory.
    pub fn read(disk: &Arc<dyn Disk>, dir: &Path, meta: &Meta) -> Result<Self, StartError> {
        Self::read_files(disk, dir, meta).map_err(|error| error.with_advice_for(meta))
    }

    fn read_files(disk: &Arc<dyn Disk>, dir: &Path, meta: &Meta) -> Result<Self, StartError> {
        let Some(identity) = meta.place else {
            return Ok(Self::default());
        };
        let journal = Journal::inspect(&**disk, dir)?;
        let group = journal
            .as_ref()
            .and_then(|it| it.groups.get(&GroupId::new(METADATA_TOPIC_ID, 0)));
        let members = match group.and_then(|it| it.checkpoint.as_ref()) {
            Some(checkpoint) if !checkpoint.membership.is_empty() => stored_membership(&checkpoint.membership)?,
            _ => Membership {
                voters: vec![identity.first],
                ..Membership::default()
            },
        };
        // The end of the log may be torn. Corruption before it is reported when the node opens the log.
        let files = LogFiles::new(disk.clone(), dir.join(format!("{METADATA_TOPIC}-0")));
        let synced = group.and_then(|it| it.synced_mark).map_or(0, |mark| mark.next_offset);
        let image = [i64::MAX, synced]
            .into_iter()
            .find_map(|end| replay_files(&files, end, &meta.cluster_id).ok());
        let peer = |node: i32| {
            let broker = image.as_ref().and_then(|image| image.broker(node));
            let is_lost = broker.and_then(|it| it.directory).is_some_and(|it| it.is_abandoned());
            let address = broker.and_then(|it| it.endpoint(PEER_LISTENER)).cloned();
            (node != meta.node_id && !is_lost).then_some((node, address))
        };
        let all = members.voters.iter().chain(&members.outgoing).chain(&members.learners);
        Ok(StoredMembers {
            node_id: meta.node_id,
            voters: members.voters.iter().copied().filter_map(node_of).collect(),
            peers: all.copied().filter_map(node_of).filter_map(peer).collect(),
        })
    }

    /// Whether the node may migrate, if the nodes in `upgraded` run its release too. With a majority of the voters,
    /// these can elect a controller and the others cannot. A sole voter also needs one of its peers, if it has any.
    pub fn may_migrate(&self, upgraded: &BTreeSet<i32>) -> bool {
        let votes = self
            .voters
            .iter()
            .filter(|it| **it == self.node_id || upgraded.contains(it));
        let has_majority = 2 * votes.count() > self.voters.len();
        self.peers.is_empty() || (has_majority && self.peers.keys().any(|it| upgraded.contains(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn migration_needs_a_majority_of_the_voters_and_another_node() {
        let may_migrate = |voters: &[i32], nodes: i32, upgraded: &[i32]| {
            let members = StoredMembers {
                node_id: 1,
                voters: voters.iter().copied().collect(),
                peers: (2..=nodes).map(|node| (node, None)).collect(),
            };
            members.may_migrate(&upgraded.iter().copied().collect())
        };
        assert!(may_migrate(&[1], 1, &[]));
        assert!(!may_migrate(&[1], 2, &[1]) && may_migrate(&[1], 2, &[2]));
        assert!(!may_migrate(&[1, 2, 3], 5, &[4, 5]) && may_migrate(&[1, 2, 3], 5, &[3]));
        assert!(!may_migrate(&[2, 3, 4], 4, &[2]) && may_migrate(&[2, 3, 4], 4, &[2, 4]));
    }
}
