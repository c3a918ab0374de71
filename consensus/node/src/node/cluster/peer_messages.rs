//! A node's exchange with its peers: it receives their frames, ticks, and reports which partitions it leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use consensus::{PeerMessage, node_of};
use storage::journal::GroupId;

use super::Sessions;
use crate::base::METADATA_TOPIC_ID;
use crate::metadata::quorum::Quorum;
use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::clock_report::{self, CLOCK_REPORT};
use crate::transport::heartbeats::{self, COALESCED, Heartbeats};
use crate::transport::remote_states::REMOTE_STATES;
use crate::transport::{Frame, OutboundFrame, Outbox, Peers, STOPPING};

/// Whether all leaderships of this node must be reported again.
#[derive(Debug, Default)]
pub(crate) struct FullReportDue(AtomicBool);

impl Node {
    /// The other nodes.
    pub fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// Which of them live.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// A connection to another node is there: what is to go to it is in the outbox from now on.
    pub fn connect_peer(&self, node_id: i32) -> Arc<Outbox> {
        let outbox = self.peers.connect(node_id);
        // Before what it leads: the lead of a node that is not heard counts for nothing.
        self.push_alive(&outbox);
        self.full_report_due.0.store(true, Ordering::Release);
        outbox
    }

    /// That connection is gone.
    pub fn disconnect_peer(&self, node_id: i32, outbox: &Arc<Outbox>) {
        self.peers.disconnect(node_id, outbox);
    }

    /// What another node sent has ended: the way to it is tried anew, which tells whether the node is gone.
    pub fn doubt_peer(&self, node_id: i32) {
        self.peers.with_outbox(node_id, Outbox::close);
    }

    /// Another node has died, surely: whom it led elects another leader at once.
    pub fn peer_died(&self, node_id: i32) {
        self.sessions.died(node_id);
        let image = self.image();
        self.hosted.each(|partition| {
            let leader = partition.known_leader();
            if leader.is_none_or(|(leader, _)| leader != node_id) {
                return;
            }
            let known = image.partition(partition.id);
            let own = self.meta.node_id;
            let place = match known {
                Some(known) => known
                    .replicas
                    .iter()
                    .filter(|id| **id != node_id)
                    .position(|id| *id == own),
                None if Quorum::of(&image).is_some() => {
                    let voters = self.metadata_voters();
                    voters.iter().filter(|id| **id != node_id).position(|id| *id == own)
                }
                None => image
                    .brokers()
                    .filter(|it| it.id != node_id)
                    .position(|it| it.id == own),
            };
            partition.hasten_election(place.unwrap_or(0));
        });
    }

    /// Takes what has come from another node at once: the answers leave together.
    pub fn receive_all(&self, from: i32, frames: impl Iterator<Item = Frame>) {
        self.peers
            .together(|| frames.for_each(|frame| self.receive(from, frame)));
    }

    /// Takes what another node has sent.
    pub fn receive(&self, from: i32, frame: Frame) {
        match frame {
            Frame::Raft(COALESCED, message) => self.receive_heartbeats(from, &message),
            Frame::Raft(REMOTE_STATES, message) => self.receive_remote_states(from, &message),
            Frame::Raft(CLOCK_REPORT, message) => {
                if let Some(report) = clock_report::decode(&message) {
                    self.cluster_clock.receive(from, report);
                }
            }
            Frame::Raft(group, mut message) => {
                // Who speaks for another node is not heard.
                if node_of(message.message.from) != Some(from) {
                    return;
                }
                // The metadata goes on, whatever holds the others up.
                if (group.topic_id == METADATA_TOPIC_ID || self.peers.backlog.admit(&mut message.batches))
                    && let Some(partition) = self.partition_of(group).filter(|it| self.make_room(it, &message))
                {
                    partition.deliver(message, self.context.clock.wall_ms());
                }
            }
            Frame::Leads(led) => self.peers.leaders().told(from, led),
            Frame::Stranded(stranded) => self.on_offline_report(from, stranded),
            Frame::Full => {
                self.peers.full_disks.told(from, self.context.clock.monotonic_ms());
                self.send_remote_states(from);
            }
            Frame::Lacking(group) => self.lacks(group, from),
            Frame::HandOver(_, STOPPING) => self.peers.stopping.announce(from, self.context.clock.monotonic_ms()),
            Frame::HandOver(group, to) => self.on_transfer_request(group, to),
            Frame::Settled(group, partition_epoch) => self.settled(group, partition_epoch),
            Frame::Alive(applied) => self.sessions.heard(from, applied, self.context.clock.monotonic_ms()),
        }
    }

    /// Idle replicas answer in one frame. Any other replica steps its heartbeat like one that came alone.
    fn receive_heartbeats(&self, from: i32, message: &PeerMessage) {
        let (topics, mut responses) = (self.hosted.topics.load_full(), Heartbeats::default());
        for (group, heartbeat) in heartbeats::decode(message).filter(|(_, it)| node_of(it.from) == Some(from)) {
            if let Some(partition) = topics.partition(group)
                && !partition.step_idle(heartbeat, |response| responses.push(group, response))
            {
                partition.deliver(heartbeat.into_message(), self.context.clock.wall_ms());
            }
        }
        responses.post(&self.peers);
        self.peers.dispatch();
    }

    pub(super) fn partition_of(&self, group: GroupId) -> Option<Arc<Partition>> {
        match group.topic_id == METADATA_TOPIC_ID {
            true => Some(self.hosted.metadata()),
            false => self.hosted.topics.partition_by_id(group.topic_id, group.partition),
        }
    }

    /// Raft's clock, to be called every few tens of milliseconds. It waits for no disk: a node whose disk hangs is still heard.
    pub fn tick(&self) {
        // Raft has no clock to go by where nobody else is.
        let now_ms = self.context.clock.monotonic_ms();
        if self.meta.place.is_none() || !self.schedule.ticks.is_due(now_ms) {
            return;
        }
        self.check_staleness();
        self.announce_if_stopping();
        let all = self.full_report_due.0.swap(false, Ordering::AcqRel) || self.schedule.leads.is_due(now_ms);
        let mut led = Vec::new();
        let mut tick = |partition: &Arc<Partition>, heartbeats: &mut Heartbeats| {
            // This leader refuses all requests, and cannot hand over without its disk. Without its heartbeats, the others elect one.
            if partition.dir().is_blocked() && partition.has_company() && partition.leader_epoch().is_some() {
                return;
            }
            let mut has_sent = false;
            let is_idle = partition.tick_idle(now_ms, |heartbeat| {
                has_sent = true;
                heartbeats.push(partition.id, heartbeat);
            });
            if !is_idle && partition.has_company() && !self.rests(partition) {
                partition.tick(now_ms);
            }
            // Those without other replicas, too: clients ask any node for them.
            if !is_idle || has_sent || all {
                led.extend(partition.lead_to_tell(self.meta.node_id, now_ms, all));
            }
        };
        self.peers.together(|| {
            let mut heartbeats = Heartbeats::default();
            self.hosted.each(|partition| tick(partition, &mut heartbeats));
            heartbeats.post(&self.peers);
        });
        if all {
            // A replica that was removed, or opened anew, has not said that its lead is over; and what another has said may have been lost.
            let (mut lost, image) = (self.peers.leaders().of_node(self.meta.node_id), self.image());
            let is_over = |it: Arc<Partition>| it.known_leader().is_none() && !it.has_told_lead();
            let exists = |group: GroupId| group.topic_id == METADATA_TOPIC_ID || image.partition(group).is_some();
            lost.retain(|it| exists(it.group) && self.partition_of(it.group).is_none_or(is_over));
            led.append(&mut lost);
        }
        for led in led.chunks(LED_AT_ONCE) {
            self.peers.leaders().told(self.meta.node_id, led.to_vec());
            self.peers
                .each(|_, outbox| outbox.push(OutboundFrame::Leads(led.to_vec())));
        }
    }

    /// Tells the others that this node lives, its time, and how far it has applied the metadata: to be called each second.
    pub(crate) fn tell_alive(&self) {
        self.update_cluster_time();
        self.peers.each(|_, outbox| self.push_alive(outbox));
    }

    /// Queues a frame that shows that a connection works. Unlike a heartbeat, it does not keep this node from being fenced.
    #[doc(hidden)]
    pub fn push_keepalive(&self, outbox: &Outbox) {
        outbox.push(OutboundFrame::Clock(self.cluster_clock.report()));
    }

    fn push_alive(&self, outbox: &Outbox) {
        // First, or this node would be taken for a release that reports no time.
        outbox.push(OutboundFrame::Clock(self.cluster_clock.report()));
        outbox.push(OutboundFrame::Alive(*self.metadata.applied().borrow()));
    }
}

/// Partitions that one frame speaks of.
const LED_AT_ONCE: usize = 10_000;
