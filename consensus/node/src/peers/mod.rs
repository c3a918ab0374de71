//! The other nodes of the cluster, as far as no socket is needed: what is to go to each, what comes, and who leads where.
//!
//! A node that is alone has none, and pays for none.

mod backlog;
mod changes;
mod control;
mod cut_off;
mod dispatch;
mod exchange;
mod frame;
mod full_disk;
mod hand_over;
mod hearsay;
mod heartbeats;
mod install;
mod leaders;
mod manifest;
mod outbox;
mod quorum;
mod rescue;
mod sessions;
mod stale_metadata;
mod standing;
mod stranded;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use consensus::{Outbound, node_of};
use parking_lot::Mutex;
use storage::journal::GroupId;

pub(crate) use changes::Changes;
pub(crate) use control::Office;
pub(crate) use exchange::TellAll;
pub use frame::{Frame, LENGTH, Led, MAX_FRAME};
pub use hand_over::HandOver;
pub(crate) use install::Installs;
pub use install::{InstallError, Source};
pub use leaders::{KnownLeader, Leaders};
pub use manifest::Manifest;
pub use outbox::{Courier, Outbox};
pub use quorum::QuorumMember;
pub(crate) use rescue::Renewed;
pub use sessions::{Session, Sessions};
pub use standing::{NodeStanding, PartitionName, PartitionStanding, Standing};
pub(crate) use stranded::Strand;
pub use stranded::Stranded;

/// What a node knows of the others.
#[derive(Debug, Default)]
pub struct Peers {
    /// The ways to those that are connected.
    outboxes: ArcSwap<BTreeMap<i32, Arc<Outbox>>>,
    /// For each node that is not reached directly, the node that relays.
    relays: Mutex<BTreeMap<i32, i32>>,
    leaders: Leaders,
    backlog: backlog::Backlog,
    pub(crate) full_disks: full_disk::FullDisks,
}

impl Peers {
    /// A way to this node, in place of the one that there was.
    pub(crate) fn connect(&self, node_id: i32) -> Arc<Outbox> {
        let outbox = Arc::<Outbox>::default();
        let before = self.outboxes.rcu(|known| {
            let mut known = BTreeMap::clone(known);
            known.insert(node_id, outbox.clone());
            known
        });
        if let Some(before) = before.get(&node_id) {
            before.close();
        }
        outbox
    }

    /// This way is gone.
    pub(crate) fn disconnect(&self, node_id: i32, outbox: &Arc<Outbox>) {
        outbox.close();
        self.outboxes.rcu(|known| {
            let mut known = BTreeMap::clone(known);
            if known.get(&node_id).is_some_and(|it| Arc::ptr_eq(it, outbox)) {
                known.remove(&node_id);
            }
            known
        });
    }

    /// Takes what a member of a group has to say to others. Under the replica's lock, so that its messages keep their order;
    /// they leave with [`Peers::dispatch`].
    pub(crate) fn post(&self, group: GroupId, messages: Vec<Outbound>) {
        let outboxes = self.outboxes.load();
        for message in messages {
            let outbox = node_of(message.to()).and_then(|node_id| outboxes.get(&node_id));
            if let Some(outbox) = outbox {
                outbox.push_raft(group, message);
            }
        }
    }

    /// Does something for each node that is connected.
    pub(crate) fn each(&self, mut act: impl FnMut(i32, &Outbox)) {
        let outboxes = self.outboxes.load();
        outboxes.iter().for_each(|(node_id, outbox)| act(*node_id, outbox));
    }

    /// The nodes that are connected.
    pub fn connected(&self) -> Vec<i32> {
        self.outboxes.load().keys().copied().collect()
    }

    /// The node through which connections to `node_id` go, if they are not direct.
    pub fn relay_to(&self, node_id: i32) -> Option<i32> {
        self.relays.lock().get(&node_id).copied()
    }

    /// Records that route.
    pub fn set_relay(&self, node_id: i32, relay: Option<i32>) {
        match relay {
            Some(relay) => self.relays.lock().insert(node_id, relay),
            None => self.relays.lock().remove(&node_id),
        };
    }

    /// Who leads the partitions, as the leaders say.
    pub fn leaders(&self) -> &Leaders {
        &self.leaders
    }
}
