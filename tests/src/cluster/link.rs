//! Ordered connections between nodes, with delays. If a connection breaks, its in-flight data is lost and it is
//! re-established.

use bytes::{Buf, Bytes, BytesMut};
use node::peers::{Frame, LENGTH, Outbox};
use std::sync::Arc;

/// A link with `drops_large` set drops anything larger than this.
const MAX_SMALL_BYTES: usize = 400;

/// A one-way link between two nodes.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// `Some` while connected.
    pub(super) outbox: Option<Arc<Outbox>>,
    /// Incremented on each connect and disconnect.
    pub(super) generation: u64,
    /// Arrival time of the last packet sent.
    pub(super) last_arrival: u64,
    /// All data is dropped silently.
    pub(super) drops_all: bool,
    pub(super) drops_large: bool,
    /// No connection can be made.
    pub(super) is_cut: bool,
    /// When the receiver stopped acknowledging data.
    pub(super) stuck_since: Option<u64>,
}

/// Frames in flight.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) from: i32,
    pub(super) to: i32,
    /// Identifies the connection that carries the frames.
    pub(super) generation: u64,
    pub(super) bytes: Bytes,
}

impl Link {
    pub(super) fn drain_outbox(&self) -> Option<Bytes> {
        let mut bytes = BytesMut::new();
        let outbox = self.outbox.as_ref()?;
        while outbox.take(&mut bytes) {
            if bytes.len() > 4 << 20 {
                break;
            }
        }
        (!bytes.is_empty()).then(|| bytes.freeze())
    }

    /// Whether bytes sent now are dropped. The stream is ordered, so all later bytes are dropped too.
    pub(super) fn drops(&mut self, len: usize, now: u64) -> bool {
        if self.drops_all || (self.drops_large && len > MAX_SMALL_BYTES) {
            self.stuck_since.get_or_insert(now);
        }
        self.stuck_since.is_some()
    }

    /// Whether a connection can be made.
    pub(super) fn is_open(&self) -> bool {
        !self.is_cut && !self.drops_all
    }
}

/// Decodes a buffer of complete frames.
pub(super) fn frames(mut bytes: Bytes) -> impl Iterator<Item = Frame> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        assert!(bytes.len() > LENGTH, "a partial frame");
        let len = bytes.get_u32() as usize;
        Some(Frame::decode(bytes.split_to(len)).expect("a sent frame decodes"))
    })
}
