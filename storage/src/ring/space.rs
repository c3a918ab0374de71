//! Which positions of a ring are in use. No I/O.
//!
//! Invariant: `reusable ≤ tail ≤ durable ≤ head ≤ reusable + size`, and frames with entries leave one block for the empty frame that
//! frees the ring.

use std::collections::BTreeSet;

use super::frame::BLOCK;
use crate::planted::Bug;

/// The space reserved for one frame, and the ring positions to store in its header.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the ring is not freed beyond a frame that was never written"]
pub struct Reservation {
    pub(super) previous: u64,
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) tail: u64,
    pub(super) durable: u64,
    pub(super) ring_size: u64,
}

impl Reservation {
    /// The highest position up to which the ring can be freed without freeing this frame.
    pub fn position(&self) -> u64 {
        self.previous
    }

    /// Size of the frame, including padding.
    pub fn bytes(&self) -> u64 {
        self.end - self.start
    }
}

#[derive(Debug, Default)]
pub(super) struct SpaceAllocator {
    size: u64,
    head: u64,
    /// Frames below this position are no longer needed.
    tail: u64,
    /// The highest tail that a durable frame carries.
    reusable: u64,
    /// The frames that are reserved and not durable, by [`Reservation::position`].
    in_flight: BTreeSet<u64>,
    has_failed: bool,
    /// The file offset up to which frames were reserved in any lap.
    reached: u64,
}

impl SpaceAllocator {
    pub(super) fn new(size: u64) -> Self {
        SpaceAllocator {
            size,
            ..SpaceAllocator::default()
        }
    }

    pub(super) fn head(&self) -> u64 {
        self.head
    }

    pub(super) fn used(&self) -> u64 {
        self.head - self.reusable
    }

    pub(super) fn reached(&self) -> u64 {
        self.reached
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(super) fn reserve(&mut self, len: u64) -> Option<Reservation> {
        self.reserve_with_headroom(len, BLOCK as u64)
    }

    /// Reserves an empty frame at the start of the next lap, if an eighth of the ring is free there, and twice as much as is used.
    pub(super) fn reserve_next_lap(&mut self) -> Option<Reservation> {
        let (start, room) = (self.head.next_multiple_of(self.size), self.reusable % self.size);
        let is_mostly_free = room >= (self.size / 8).max(2 * self.used());
        is_mostly_free.then(|| self.reserve_at(start, BLOCK as u64, BLOCK as u64))?
    }

    /// Moves the tail, and reserves the empty frame that records it. `None` if it is recorded already.
    pub(super) fn advance_tail(&mut self, position: u64) -> Option<Reservation> {
        self.tail = self.tail.max(position.min(self.durable_position()));
        if Bug::RingReusedBeforeTailIsDurable.is_planted() {
            self.reusable = self.tail;
        }
        (self.tail > self.reusable).then(|| self.reserve_with_headroom(BLOCK as u64, 0))?
    }

    /// Completes a write. A failed frame stays in flight, so that later frames never report it as durable.
    pub(super) fn complete_write(&mut self, reservation: &Reservation, is_durable: bool) {
        if is_durable {
            assert!(self.in_flight.remove(&reservation.previous), "a frame of another ring");
            self.reusable = self.reusable.max(reservation.tail);
        } else {
            self.has_failed = true;
        }
        let limit = self.reusable + self.size;
        let positions = [self.reusable, self.tail, self.durable_position(), self.head, limit];
        assert!(positions.is_sorted(), "ring positions are out of order: {positions:?}");
    }

    fn durable_position(&self) -> u64 {
        self.in_flight.first().copied().unwrap_or(self.head)
    }

    fn reserve_with_headroom(&mut self, len: u64, spare: u64) -> Option<Reservation> {
        let start = match self.head % self.size + len > self.size {
            true => self.head.next_multiple_of(self.size),
            false => self.head,
        };
        self.reserve_at(start, len, spare)
    }

    fn reserve_at(&mut self, start: u64, len: u64, spare: u64) -> Option<Reservation> {
        if self.has_failed || start + len + spare > self.reusable + self.size {
            return None;
        }
        let reservation = Reservation {
            previous: self.head,
            start,
            end: start + len,
            tail: self.tail,
            durable: self.durable_position(),
            ring_size: self.size,
        };
        self.in_flight.insert(self.head);
        self.head = reservation.end;
        self.reached = self.reached.max(start % self.size + len);
        Some(reservation)
    }
}
