//! The periodic work of a cluster node. The controller also maintains the members of the metadata quorum, and fences
//! unresponsive brokers.

use std::sync::atomic::Ordering;

use consensus::{MembershipChange, member_of};

use super::voters::has_all_voters;
use crate::metadata::decide::{grow_internal_topics, record_bootstrap_node, seeding, set_fenced};
use crate::metadata::image::Image;
use crate::metadata::quorum::Quorum;
use crate::node::Node;
use crate::store::flush::Urgency;

/// A node counts as alive for this long after its last heartbeat.
const LIVENESS_TIMEOUT_MS: u64 = 2_500;
/// The number of metadata voters, if there are that many nodes; otherwise there is one. Two voters would tolerate no
/// failure either, and be more likely to suffer one.
const METADATA_VOTER_COUNT: usize = 3;

/// The voters and learners of a cluster without a configured [`Quorum`]. `None` until the bootstrap node has registered
/// its directory.
pub(crate) fn metadata_members(image: &Image) -> Option<(Vec<u64>, Vec<u64>)> {
    let nodes = image.brokers().map(|broker| {
        let directory = broker.directory?;
        Some((
            directory.is_abandoned(),
            image.is_cordoned(broker.id),
            directory.epoch,
            broker.id,
        ))
    });
    let mut nodes: Vec<_> = nodes.collect::<Option<_>>()?;
    // Prefer the oldest nodes as voters. Nodes with a lost disk and cordoned nodes come last.
    nodes.sort_unstable();
    let members = nodes.into_iter().map(|(_, _, epoch, node)| member_of(node, epoch));
    let mut voters: Vec<u64> = members.collect();
    let count = if voters.len() < METADATA_VOTER_COUNT {
        1
    } else {
        METADATA_VOTER_COUNT
    };
    let mut learners = voters.split_off(count.min(voters.len()));
    voters.sort_unstable();
    learners.sort_unstable();
    Some((voters, learners))
}

impl Node {
    /// Whether this node is the active controller.
    pub fn is_controller(&self) -> bool {
        self.hosted.metadata().established_epoch().is_some()
    }

    /// A cluster node's periodic work. Call once a second.
    pub(crate) fn maintain_cluster(&self) {
        if self.meta.place.is_none() {
            return;
        }
        self.send_heartbeats();
        self.report_offline_replicas();
        self.handle_full_disk();
        self.transfer_leaderships_if_stale();
        self.maintain_members();
        self.drop_paused_installs();
        self.apply_start_offsets();
        // Refresh the cached voter list, which is reported while the metadata replica is locked.
        self.voting_members();
        if !self.is_controller() {
            return;
        }
        self.rebuild_corrupt_replicas();
        let (now_ms, own_id) = (self.context.clock.monotonic_ms(), self.meta.node_id);
        let image = self.image();
        if self.newly_elected.swap(false, Ordering::AcqRel) {
            // Fenced brokers get no grace period: they must send a heartbeat first.
            let unfenced = image.brokers().filter(|broker| !broker.fenced);
            self.sessions.reset(unfenced.map(|broker| broker.id), now_ms);
        }
        let session_ms = self.session_timeout_ms();
        for broker in image.brokers().filter(|broker| broker.id != own_id) {
            let is_registered = !broker.endpoints.is_empty();
            if !broker.fenced && self.sessions.is_expired(broker.id, session_ms, now_ms) {
                tracing::warn!(
                    node = broker.id,
                    "fencing a broker after {session_ms} ms without a heartbeat"
                );
                self.propose_or_warn("fencing a broker", |image| set_fenced(image, broker.id, true));
            } else if broker.fenced
                && is_registered
                && self.sessions.seen_within(broker.id, LIVENESS_TIMEOUT_MS, now_ms)
            {
                tracing::info!(node = broker.id, "unfencing a broker: its heartbeats have resumed");
                self.propose_or_warn("unfencing a broker", |image| set_fenced(image, broker.id, false));
            }
        }
    }

    /// The session timeout. Nodes send one heartbeat per second, so it has a minimum.
    pub(super) fn session_timeout_ms(&self) -> u64 {
        self.sessions.timeout_ms().max(LIVENESS_TIMEOUT_MS)
    }

    /// As the controller: see [`grow_internal_topics`].
    pub fn grow_internal_topics(&self, names: &[&str], replicas: i16) {
        if self.is_controller() {
            self.propose_or_warn("adding replicas to internal topics", |image| {
                grow_internal_topics(image, names, replicas)
            });
        }
    }

    /// As the controller: see [`seeding::add_replicas`].
    pub fn add_seeded_replicas(&self, has_tie_breakers: bool) {
        if self.is_controller() && seeding::has_wanted_replicas(&self.image()) {
            self.propose_or_warn("adding replicas to adopted or restored partitions", |image| {
                seeding::add_replicas(image, has_tie_breakers)
            });
        }
    }

    /// Advances each log's start offset to the one that its Raft group has set.
    pub(crate) fn apply_start_offsets(&self) {
        let topics = self.hosted.topics.load_full();
        let behind = topics
            .partitions()
            .filter_map(|partition| Some((partition.clone(), partition.pending_start_offset()?)));
        let behind: Vec<_> = behind.collect();
        if !behind.is_empty() {
            self.retention.apply_start_offsets(&behind);
        }
    }

    pub(super) fn propose_or_warn(&self, action: &str, decide: impl FnOnce(&Image) -> crate::metadata::Decision<()>) {
        if let Err(error) = self.propose(decide)
            && let Some(repeated) = self.allow_log(action, &error)
        {
            tracing::warn!(%error, repeated, "{action} failed; will retry");
        }
    }

    /// Whether the metadata group has all its intended voters. Until then it tolerates fewer failures than the node
    /// count suggests.
    pub fn has_metadata_voters(&self) -> bool {
        let members = self.hosted.metadata().with_replica(|replica| Ok(replica.membership()));
        let Some(members) = members.filter(|members| members.outgoing.is_empty()) else {
            return false;
        };
        let image = self.image();
        match Quorum::of(&image) {
            Some(quorum) => has_all_voters(&quorum, &image, &members.voters),
            None => metadata_members(&image).is_some_and(|(voters, _)| members.voters == voters),
        }
    }

    /// On the controller, proposes the next membership change towards the metadata group's target members.
    pub(crate) fn change_metadata_members(&self) {
        let Some(identity) = self.meta.place.filter(|_| self.is_controller()) else {
            return;
        };
        let (image, own_id) = (self.image(), self.meta.node_id);
        if identity.first == identity.own && image.broker(own_id).is_some_and(|broker| broker.directory.is_none()) {
            self.propose_or_warn("registering this node's data directory", |image| {
                record_bootstrap_node(image, own_id, identity.directory)
            });
        }
        let target = match Quorum::of(&image) {
            Some(_) => self.configured_members(),
            None => metadata_members(&image),
        };
        let Some((voters, learners)) = target.filter(|(voters, _)| !voters.is_empty()) else {
            return;
        };
        let metadata = self.hosted.metadata();
        let is_in_sync = metadata.caught_up_filter(self.context.clock.monotonic_ms());
        metadata.with_replica(|replica| {
            let has_caught_up = |member| is_in_sync(member) && replica.has_caught_up(member);
            let next: Option<MembershipChange> = replica.membership().next_change(&voters, &learners, has_caught_up);
            if let Some(change) = next {
                if let Err(error) = replica.propose_membership(&change) {
                    tracing::debug!(%change, %error, "metadata quorum membership change postponed");
                }
                self.flusher.push(&metadata, Urgency::Now);
            }
            Ok(())
        });
    }
}
