//! Message delivery and connection management between nodes.

use consensus::PeerMessage;
use node::peers::Frame;

use super::link::{Packet, frames};
use super::world::{Event, World};
use crate::simulation::Broken;

/// A connection is closed if its data stays unacknowledged for this long.
const TCP_TIMEOUT_MS: u64 = 3_000;
/// A Raft message with fewer entries is never truncated.
const MIN_ENTRIES_TO_TRUNCATE: u64 = 10;

impl World {
    pub(super) fn send_all(&mut self) {
        (1..=self.options.nodes).for_each(|id| self.send(id));
    }

    /// Sends a node's queued frames.
    pub(super) fn send(&mut self, from: i32) {
        for to in 1..=self.options.nodes {
            let now = self.now;
            let Some(link) = self.links.get_mut(&(from, to)) else {
                continue;
            };
            let Some(bytes) = link.drain_outbox() else { continue };
            if link.drops(bytes.len(), now) {
                self.report.outcome("messages dropped");
                continue;
            }
            let delay = match self.is_faulty && self.random.percent(3) {
                true => self.random.between(20, 300),
                false => self.random.between(0, 4),
            };
            let link = self.link((from, to));
            link.last_arrival = link.last_arrival.max(now + delay);
            let (arrival, generation) = (link.last_arrival, link.generation);
            let packet = Packet {
                from,
                to,
                generation,
                bytes,
            };
            self.at(arrival, Event::Deliver(packet));
        }
    }

    pub(super) fn deliver(&mut self, packet: Packet) -> Result<(), Broken> {
        if self.link((packet.from, packet.to)).generation != packet.generation {
            return Ok(());
        }
        let paused_until = self.member(packet.to).paused_until;
        if paused_until > self.now {
            // The kernel buffers the data while the process is paused.
            self.at(paused_until, Event::Deliver(packet));
            return Ok(());
        }
        let Packet { from, to, bytes, .. } = packet;
        let mut frames: Vec<_> = frames(bytes).collect();
        frames.retain(|frame| !matches!(frame, Frame::Raft(group, _) if self.blocked_groups.contains(&(to, *group))));
        for frame in &mut frames {
            if let Frame::Raft(group, message) = frame {
                self.raft_checker.record_vote(*group, message);
                self.truncate_entries(message);
            }
        }
        self.with_node(to, |node| node.receive_all(from, frames.into_iter()))
    }

    /// Simulated logs are so small that one message catches a replica up. Truncating it simulates the first of several
    /// messages, with the rest lost.
    fn truncate_entries(&mut self, PeerMessage { message, .. }: &mut PeerMessage) {
        let count = message.entries.len() as u64;
        if count < MIN_ENTRIES_TO_TRUNCATE || !self.random.percent(40) {
            return;
        }
        self.report.fault("a catch-up in several messages");
        // The receiver ignores batches that no entry refers to.
        let kept = self.random.between(1, count - 1) as usize;
        message.entries.truncate(kept);
    }

    /// Closes timed-out connections and opens all possible ones.
    pub(super) fn connect(&mut self) {
        for from in 1..=self.options.nodes {
            for to in (1..=self.options.nodes).filter(|to| *to != from) {
                let now = self.now;
                let link = self.link((from, to));
                if link.stuck_since.is_some_and(|since| now >= since + TCP_TIMEOUT_MS) {
                    self.disconnect((from, to));
                }
                let can_connect = self.link((from, to)).is_open() && self.member(to).is_up();
                let Some(node) = self.member(from).node.clone().filter(|_| can_connect) else {
                    continue;
                };
                let link = self.link((from, to));
                if link.outbox.is_none() {
                    link.outbox = Some(node.connect_peer(to));
                    link.generation += 1;
                    link.stuck_since = None;
                }
            }
        }
    }

    /// Breaks a connection, dropping its in-flight data.
    pub(super) fn disconnect(&mut self, (from, to): (i32, i32)) {
        let node = self.member(from).node.clone();
        let link = self.link((from, to));
        link.generation += 1;
        link.stuck_since = None;
        if let (Some(outbox), Some(node)) = (link.outbox.take(), node) {
            node.disconnect_peer(to, &outbox);
        }
    }

    /// Closes a dead process's connections. Its peers notice at once, and see that reconnecting is refused.
    pub(super) fn disconnect_all(&mut self, id: i32) {
        for other in (1..=self.options.nodes).filter(|other| *other != id) {
            self.disconnect((id, other));
            self.disconnect((other, id));
            if let Some(node) = self.member(other).node.clone() {
                node.on_peer_exit(id);
            }
        }
    }

    /// Removes all network faults. Connections that dropped data are reset.
    pub(super) fn heal_network(&mut self) {
        self.blocked_groups.clear();
        let pairs: Vec<_> = self.links.keys().copied().collect();
        for pair in pairs {
            let link = self.link(pair);
            (link.is_cut, link.drops_all, link.drops_large) = (false, false, false);
            if link.stuck_since.is_some() {
                self.disconnect(pair);
            }
        }
    }
}
