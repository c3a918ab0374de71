//! The controller's periodic work: it maintains the members of the metadata quorum, and fences unresponsive brokers.

use std::sync::atomic::Ordering;

use consensus::{MembershipChange, member_of};

use super::voters::is_complete;
use crate::base::log;
use crate::metadata::decide::{grow_internal_topics, note_founder, seeding, set_fenced};
use crate::metadata::image::Image;
use crate::metadata::quorum::Quorum;
use crate::node::Node;
use crate::store::flush::Urgency;

const LOG_TARGET: &str = "broker::node::peers::control";
/// Who was heard within this time is there.
const HEARD_MS: u64 = 2_500;
/// From so many nodes on the metadata has three voters; with two it would survive no loss either, and more easily meet one.
const VOTERS: usize = 3;

/// The voters and learners of a cluster without a configured [`Quorum`]. `None` until the founder has registered its directory.
///
/// Below level 2 of `weir.version` the next controller may run an earlier release, so this must stay exactly that release's choice.
pub(crate) fn metadata_members(image: &Image) -> Option<(Vec<u64>, Vec<u64>)> {
    let known = image.brokers().map(|broker| {
        let directory = broker.directory?;
        Some((
            directory.is_given_up(),
            image.is_cordoned(broker.id),
            directory.epoch,
            broker.id,
        ))
    });
    let mut known: Vec<_> = known.collect::<Option<_>>()?;
    // Those that came first vote, unless their disks are lost or they are to hold nothing, and there are others.
    known.sort_unstable();
    let members = known.into_iter().map(|(_, _, epoch, node)| member_of(node, epoch));
    let mut voters: Vec<u64> = members.collect();
    let count = if voters.len() < VOTERS { 1 } else { VOTERS };
    let mut followers = voters.split_off(count.min(voters.len()));
    voters.sort_unstable();
    followers.sort_unstable();
    Some((voters, followers))
}

impl Node {
    /// Whether this node decides on the metadata.
    pub fn is_controller(&self) -> bool {
        self.hosted.metadata().established_epoch().is_some()
    }

    /// What is to be done each second in a cluster of several.
    pub(crate) fn maintain_cluster(&self) {
        if self.meta.place.is_none() {
            return;
        }
        self.tell_alive();
        self.report_offline();
        self.handle_full_disk();
        self.transfer_leaderships_if_stale();
        self.maintain_members();
        self.drop_paused_installs();
        self.follow_starts();
        // Refreshes the copy that is reported while the replica is busy.
        self.voting_members();
        if !self.is_controller() {
            return;
        }
        self.rebuild_corrupt();
        let (now_ms, own) = (self.context.clock.monotonic_ms(), self.meta.node_id);
        let image = self.image();
        if self.newly_elected.0.swap(false, Ordering::AcqRel) {
            // Those that are fenced have to be heard first.
            let there = image.brokers().filter(|broker| !broker.fenced);
            self.sessions.begin(there.map(|broker| broker.id), now_ms);
        }
        let session_ms = self.session_ms();
        for broker in image.brokers().filter(|broker| broker.id != own) {
            let is_registered = !broker.endpoints.is_empty();
            if !broker.fenced && self.sessions.is_silent(broker.id, session_ms, now_ms) {
                log::warn!(
                    node = broker.id,
                    "fencing a broker after {session_ms} ms without a heartbeat"
                );
                self.decide("fencing a broker", |image| set_fenced(image, broker.id, true));
            } else if broker.fenced && is_registered && self.sessions.was_heard(broker.id, HEARD_MS, now_ms) {
                log::info!(node = broker.id, "unfencing a broker: its heartbeats have resumed");
                self.decide("unfencing a broker", |image| set_fenced(image, broker.id, false));
            }
        }
    }

    /// The session timeout. Nodes send one heartbeat per second, so it has a minimum.
    pub(super) fn session_ms(&self) -> u64 {
        self.sessions.timeout_ms().max(HEARD_MS)
    }

    /// As the controller: see [`grow_internal_topics`].
    pub fn grow_internal_topics(&self, names: &[&str], replicas: i16) {
        if self.is_controller() {
            self.decide("adding replicas to internal topics", |image| {
                grow_internal_topics(image, names, replicas)
            });
        }
    }

    /// As the controller: see [`seeding::add_replicas`].
    pub fn add_seeded_replicas(&self, has_tie_breakers: bool) {
        if self.is_controller() && seeding::has_wanted_replicas(&self.image()) {
            self.decide("adding replicas to adopted or restored partitions", |image| {
                seeding::add_replicas(image, has_tie_breakers)
            });
        }
    }

    /// Has each log begin where its group has said.
    pub(crate) fn follow_starts(&self) {
        let topics = self.hosted.topics.load_full();
        let behind = topics
            .partitions()
            .filter_map(|partition| Some((partition.clone(), partition.start_to_follow()?)));
        let behind: Vec<_> = behind.collect();
        if !behind.is_empty() {
            self.retention.follow_starts(&behind);
        }
    }

    pub(super) fn decide(&self, what: &str, decide: impl FnOnce(&Image) -> crate::metadata::Decision<()>) {
        if let Err(error) = self.propose(decide)
            && let Some(repeated) = self.may_say(what, &error)
        {
            log::warn!(%error, repeated, "{what} failed; will retry");
        }
    }

    /// Whether the metadata has the voters that it is to have: until then it may hang on fewer nodes than it seems.
    pub fn has_metadata_voters(&self) -> bool {
        let members = self.hosted.metadata().with_replica(|replica| Ok(replica.membership()));
        let Some(members) = members.filter(|members| members.outgoing.is_empty()) else {
            return false;
        };
        let image = self.image();
        match Quorum::of(&image) {
            Some(quorum) => is_complete(&quorum, &image, &members.voters),
            None => metadata_members(&image).is_some_and(|(voters, _)| members.voters == voters),
        }
    }

    /// As the controller, proposes the next step towards the members that the metadata is to have.
    pub(crate) fn change_metadata_members(&self) {
        let Some(place) = self.meta.place.filter(|_| self.is_controller()) else {
            return;
        };
        let (image, own) = (self.image(), self.meta.node_id);
        if place.first == place.own && image.broker(own).is_some_and(|known| known.directory.is_none()) {
            self.decide("registering this node's data directory", |image| {
                note_founder(image, own, place.directory)
            });
        }
        let wanted = match Quorum::of(&image) {
            Some(_) => self.configured_members(),
            None => metadata_members(&image),
        };
        let Some((voters, followers)) = wanted.filter(|(voters, _)| !voters.is_empty()) else {
            return;
        };
        let metadata = self.hosted.metadata();
        let is_there = metadata.who_is_there(self.context.clock.monotonic_ms());
        metadata.with_replica(|replica| {
            let has_caught_up = |member| is_there(member) && replica.has_caught_up(member);
            let next: Option<MembershipChange> = replica.membership().next_change(&voters, &followers, has_caught_up);
            if let Some(change) = next {
                if let Err(error) = replica.propose_membership(&change) {
                    log::debug!(%change, %error, "metadata quorum membership change postponed");
                }
                self.flusher.push(&metadata, Urgency::Now);
            }
            Ok(())
        });
    }
}
