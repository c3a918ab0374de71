//! What nodes send each other, and who is connected to whom.

use consensus::PeerMessage;
use node::peers::Frame;

use super::link::{Parcel, frames};
use super::world::{Event, World};
use crate::simulation::Broken;

/// A connection whose bytes are not acknowledged for so long is given up.
const UNACKNOWLEDGED_MS: u64 = 3_000;
/// A message with fewer is never shortened.
const MANY_ENTRIES: u64 = 10;

impl World {
    pub(super) fn send_all(&mut self) {
        (1..=self.options.nodes).for_each(|id| self.send(id));
    }

    /// Sends what a node has to say.
    pub(super) fn send(&mut self, from: i32) {
        for to in 1..=self.options.nodes {
            let now = self.now;
            let Some(link) = self.links.get_mut(&(from, to)) else {
                continue;
            };
            let Some(bytes) = link.take() else { continue };
            if link.swallows(bytes.len(), now) {
                self.report.outcome("parcels that were swallowed");
                continue;
            }
            let delay = match self.is_faulty && self.random.percent(3) {
                true => self.random.between(20, 300),
                false => self.random.between(0, 4),
            };
            let link = self.link((from, to));
            link.newest = link.newest.max(now + delay);
            let (arrival, number) = (link.newest, link.number);
            let parcel = Parcel {
                from,
                to,
                number,
                bytes,
            };
            self.at(arrival, Event::Deliver(parcel));
        }
    }

    pub(super) fn deliver(&mut self, parcel: Parcel) -> Result<(), Broken> {
        if self.link((parcel.from, parcel.to)).number != parcel.number {
            return Ok(());
        }
        let paused_until = self.member(parcel.to).paused_until;
        if paused_until > self.now {
            // The system keeps it.
            self.at(paused_until, Event::Deliver(parcel));
            return Ok(());
        }
        let Parcel { from, to, bytes, .. } = parcel;
        let mut frames: Vec<_> = frames(bytes).collect();
        frames.retain(|frame| !matches!(frame, Frame::Raft(group, _) if self.unheard.contains(&(to, *group))));
        for frame in &mut frames {
            if let Frame::Raft(group, message) = frame {
                self.promises.hear(*group, message);
                self.shorten(message);
            }
        }
        self.with_node(to, |node| node.receive_all(from, frames.into_iter()))
    }

    /// Logs are so small here that one message takes all that a replica lacks. This makes it the first of several, whose others are lost.
    fn shorten(&mut self, PeerMessage { message, .. }: &mut PeerMessage) {
        let count = message.entries.len() as u64;
        if count < MANY_ENTRIES || !self.random.percent(40) {
            return;
        }
        self.report.fault("a catch-up in several messages");
        // Batches that no entry names are passed over.
        let kept = self.random.between(1, count - 1) as usize;
        message.entries.truncate(kept);
    }

    /// Makes the connections that can be made, and ends those that are given up.
    pub(super) fn connect(&mut self) {
        for from in 1..=self.options.nodes {
            for to in (1..=self.options.nodes).filter(|to| *to != from) {
                let now = self.now;
                let link = self.link((from, to));
                if link.stuck_since.is_some_and(|since| now >= since + UNACKNOWLEDGED_MS) {
                    self.disconnect((from, to));
                }
                let can_be = self.link((from, to)).is_open() && self.member(to).is_up();
                let Some(node) = self.member(from).node.clone().filter(|_| can_be) else {
                    continue;
                };
                let link = self.link((from, to));
                if link.outbox.is_none() {
                    link.outbox = Some(node.connect_peer(to));
                    link.number += 1;
                    link.stuck_since = None;
                }
            }
        }
    }

    /// A connection breaks: what is under way is lost.
    pub(super) fn disconnect(&mut self, (from, to): (i32, i32)) {
        let node = self.member(from).node.clone();
        let link = self.link((from, to));
        link.number += 1;
        link.stuck_since = None;
        if let (Some(outbox), Some(node)) = (link.outbox.take(), node) {
            node.disconnect_peer(to, &outbox);
        }
    }

    /// A process is gone: the others find out at once, and that it refuses connections.
    pub(super) fn disconnect_all(&mut self, id: i32) {
        for other in (1..=self.options.nodes).filter(|other| *other != id) {
            self.disconnect((id, other));
            self.disconnect((other, id));
            if let Some(node) = self.member(other).node.clone() {
                node.peer_died(id);
            }
        }
    }

    /// All can reach each other again. What was swallowed came late, in order, or is lost with its connection.
    pub(super) fn heal_network(&mut self) {
        self.unheard.clear();
        let pairs: Vec<_> = self.links.keys().copied().collect();
        for pair in pairs {
            let link = self.link(pair);
            (link.is_cut, link.is_silent, link.is_narrow) = (false, false, false);
            if link.stuck_since.is_some() {
                self.disconnect(pair);
            }
        }
    }
}
