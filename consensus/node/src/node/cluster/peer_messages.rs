//! A node's exchange with its peers: it receives their frames, ticks, and reports which partitions it leads.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::{PeerMessage, node_of};
use storage::journal::GroupId;

use super::Sessions;
use crate::base::METADATA_TOPIC_ID;
use crate::metadata::quorum::Quorum;
use crate::node::Node;
use crate::store::flush::with_deferred_wakeups;
use crate::store::partition::Partition;
use crate::transport::clock_report::{self, CLOCK_REPORT_GROUP};
use crate::transport::heartbeats::{self, COALESCED_HEARTBEATS_GROUP, Heartbeats};
use crate::transport::remote_states::REMOTE_STATES_GROUP;
use crate::transport::{Frame, OutboundFrame, Outbox, Peers, STOPPING_SENTINEL};

impl Node {
    pub fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// The liveness of the other nodes.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Registers a new connection to a peer, and returns the outbox of frames to send on it.
    pub fn connect_peer(&self, node_id: i32) -> Arc<Outbox> {
        let outbox = self.peers.connect(node_id);
        // Send a heartbeat before the leader reports, which count only if their sender is known to be alive.
        self.push_heartbeat(&outbox);
        self.full_report_due.store(true, Ordering::Release);
        outbox
    }

    /// Unregisters a closed connection.
    pub fn disconnect_peer(&self, node_id: i32, outbox: &Arc<Outbox>) {
        self.peers.disconnect(node_id, outbox);
    }

    /// Call when a peer's inbound connection closes. Forces a reconnect, which reveals whether the peer is down.
    pub fn suspect_peer(&self, node_id: i32) {
        self.peers.with_outbox(node_id, Outbox::close);
    }

    /// Call when a peer's process is known to have exited. The partitions that it led start elections immediately.
    pub fn on_peer_exit(&self, node_id: i32) {
        self.sessions.mark_dead(node_id);
        let image = self.image();
        self.hosted.for_each(|partition| {
            let leader = partition.known_leader();
            if leader.is_none_or(|(leader, _)| leader != node_id) {
                return;
            }
            let candidates = match image.partition(partition.id) {
                Some(assignment) => assignment.replicas.to_vec(),
                None if Quorum::of(&image).is_some() => self.metadata_voters(),
                None => image.brokers().map(|it| it.id).collect(),
            };
            let mut survivors = candidates.into_iter().filter(|id| *id != node_id);
            let rank = survivors.position(|id| id == self.meta.node_id);
            partition.expedite_election(rank.unwrap_or(0));
        });
    }

    /// Handles the frames that arrived together from a peer. One flush covers their batches, the responses are sent together, and
    /// each event loop is woken once.
    pub fn receive_all(&self, from: i32, frames: impl Iterator<Item = Frame>) {
        let mut needs_flush = false;
        let handle = || frames.for_each(|frame| self.handle_frame(from, frame, &mut needs_flush));
        self.peers.with_batched_dispatch(|| with_deferred_wakeups(handle));
        if needs_flush {
            self.flusher.expedite();
        }
    }

    /// Handles a frame from a peer.
    pub fn receive(&self, from: i32, frame: Frame) {
        self.receive_all(from, std::iter::once(frame));
    }

    fn handle_frame(&self, from: i32, frame: Frame, needs_flush: &mut bool) {
        let now_ms = || self.context.clock.monotonic_ms();
        match frame {
            Frame::Raft(COALESCED_HEARTBEATS_GROUP, message) => self.receive_heartbeats(from, &message),
            Frame::Raft(REMOTE_STATES_GROUP, message) => self.receive_remote_states(from, &message),
            Frame::Raft(CLOCK_REPORT_GROUP, message) => {
                if let Some(report) = clock_report::decode(&message) {
                    self.cluster_clock.receive_report(from, report);
                }
            }
            Frame::Raft(group, message) => {
                // Ignore messages that claim to be from a different node.
                if node_of(message.message.from) != Some(from) {
                    return;
                }
                let Some(partition) = self.partition_of(group).filter(|it| self.reserve_space(it, &message)) else {
                    return;
                };
                let now_ms = self.context.clock.wall_ms();
                match partition.try_append_in_memory(message, now_ms) {
                    None => *needs_flush = true,
                    Some(mut message) => {
                        // Metadata messages bypass the backlog limit.
                        if partition.is_metadata() || self.peers.backlog.admit(&mut message.batches) {
                            partition.deliver(message, now_ms);
                        }
                    }
                }
            }
            Frame::Leads(reports) => self.peers.leaders().record(from, reports),
            Frame::OfflineReport(offline) => self.on_offline_report(from, offline),
            Frame::Full => {
                self.peers.full_disks.record(from, now_ms());
                self.send_remote_states(from);
            }
            Frame::Lacking(group) => self.queue_install(group, from),
            Frame::TransferLeadership(_, STOPPING_SENTINEL) => self.peers.stopping.others.record(from, now_ms()),
            Frame::TransferLeadership(group, to) => self.on_transfer_request(group, to),
            Frame::Settled(group, partition_epoch) => self.complete_reassignment(group, partition_epoch),
            Frame::Alive(applied) => self.sessions.record_heartbeat(from, applied, now_ms()),
        }
    }

    /// Idle replicas respond in one coalesced frame. Other replicas handle their heartbeat as an ordinary Raft message.
    fn receive_heartbeats(&self, from: i32, message: &PeerMessage) {
        let (topics, mut responses) = (self.hosted.topics.load_full(), Heartbeats::default());
        for (group, heartbeat) in heartbeats::decode(message).filter(|(_, it)| node_of(it.from) == Some(from)) {
            if let Some(partition) = topics.partition(group)
                && !partition.step_heartbeat_if_idle(heartbeat, |response| responses.push(group, response))
            {
                partition.deliver(heartbeat.into_message(), self.context.clock.wall_ms());
            }
        }
        responses.enqueue(&self.peers);
        self.peers.dispatch();
    }

    pub(super) fn partition_of(&self, group: GroupId) -> Option<Arc<Partition>> {
        match group.topic_id == METADATA_TOPIC_ID {
            true => Some(self.hosted.metadata()),
            false => self.hosted.topics.partition_by_id(group.topic_id, group.partition),
        }
    }

    /// Drives Raft's timers. Call every few tens of milliseconds. Never blocks on disk I/O, so a node with a stalled
    /// disk still sends heartbeats.
    pub fn tick(&self) {
        // A standalone node needs no Raft ticks.
        let now_ms = self.context.clock.monotonic_ms();
        if self.meta.place.is_none() || !self.schedule.ticks.is_due(now_ms) {
            return;
        }
        self.check_staleness();
        self.announce_if_stopping();
        let report_all =
            self.full_report_due.swap(false, Ordering::AcqRel) || self.schedule.leader_reports.is_due(now_ms);
        let mut reports = Vec::new();
        let mut tick = |partition: &Arc<Partition>, heartbeats: &mut Heartbeats| {
            // A leader on a stalled disk rejects all requests and cannot transfer leadership. Stop its heartbeats, so
            // that the others hold an election.
            if partition.dir().is_blocked() && partition.may_be_replicated() && partition.leader_epoch().is_some() {
                return;
            }
            let mut has_sent = false;
            let is_idle = partition.tick_if_idle(now_ms, |heartbeat| {
                has_sent = true;
                heartbeats.push(partition.id, heartbeat);
            });
            if !is_idle && partition.may_be_replicated() && !self.is_suspended(partition) {
                partition.tick(now_ms);
            }
            // Report unreplicated partitions too, because clients can ask any node for their leader.
            if !is_idle || has_sent || report_all {
                reports.extend(partition.poll_leader_report(self.meta.node_id, now_ms, report_all));
            }
        };
        self.peers.with_batched_dispatch(|| {
            let mut heartbeats = Heartbeats::default();
            self.hosted.for_each(|partition| tick(partition, &mut heartbeats));
            heartbeats.enqueue(&self.peers);
        });
        if report_all {
            // Send resignations too: a removed or reopened replica never sent one, and others may have been lost.
            let (mut lost, image) = (self.peers.leaders().resignations_of(self.meta.node_id), self.image());
            let is_over = |it: Arc<Partition>| it.known_leader().is_none() && !it.has_reported_leadership();
            let exists = |group: GroupId| group.topic_id == METADATA_TOPIC_ID || image.partition(group).is_some();
            lost.retain(|it| exists(it.group) && self.partition_of(it.group).is_none_or(is_over));
            reports.append(&mut lost);
        }
        for reports in reports.chunks(MAX_REPORTS_PER_FRAME) {
            self.peers.leaders().record(self.meta.node_id, reports.to_vec());
            self.peers
                .for_each(|outbox| outbox.push(OutboundFrame::LeaderReports(reports.to_vec())));
        }
    }

    /// Sends each peer a heartbeat with this node's time and applied metadata offset. Call once a second.
    pub(crate) fn send_heartbeats(&self) {
        self.update_cluster_time();
        self.peers.for_each(|outbox| self.push_heartbeat(outbox));
    }

    /// Queues a frame that shows that a connection works. Unlike a heartbeat, it does not keep this node from being fenced.
    pub fn push_keepalive(&self, outbox: &Outbox) {
        outbox.push(clock_report::encode(self.cluster_clock.report()));
    }

    fn push_heartbeat(&self, outbox: &Outbox) {
        // Send the clock report first, so that the peer has the time of every node that it counts as reachable.
        outbox.push(clock_report::encode(self.cluster_clock.report()));
        outbox.push(OutboundFrame::Alive(*self.metadata.watch_applied_offset().borrow()));
    }
}

const MAX_REPORTS_PER_FRAME: usize = 10_000;
