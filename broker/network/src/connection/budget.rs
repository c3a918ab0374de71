//! The request memory budget shared by all connections (`queued.max.request.bytes`).
//!
//! Invariant: a request waits for memory instead of being rejected, and no single client can exhaust the budget. It is
//! split into [`Pool`]s so that large frames cannot starve small ones. One address gets at most half of a pool for
//! incomplete frames. Memory goes to the least recently served address, and within an address to the oldest waiter.
//!
//! Frames that hold memory while waiting for more could deadlock. So one frame at a time may complete without further
//! charge (the *overdraft*), if its pool and its address are within their limits. A frame larger than an address's
//! share always needs the overdraft. While others wait, its holder must keep a minimum rate
//! ([`super::limits::OVERDRAFT`]); time spent waiting for the broker does not count. Request memory is therefore
//! bounded by the total plus one maximum-size frame.

mod other_protocols;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use weir_metrics::{Collector, Sharded, TextWriter};

use super::limits::FRAME_STEP;

pub use other_protocols::Held;

/// The smallest shard of the pool for Produce requests.
const MIN_SHARD_BYTES: usize = 512 << 10;

/// The request memory pools.
#[derive(Debug)]
pub struct Budget {
    /// Partially received small frames: 1/8 of the budget.
    pub(super) arriving: Arc<Pool>,
    /// Pending small Produce requests: 1/8, sharded by thread. A full shard overflows into `large`.
    pub(super) produce: Sharded<Arc<Pool>>,
    /// Large frames, until their response is ready: the rest of the budget.
    pub(super) large: Arc<Pool>,
}

impl Budget {
    /// `total` is in bytes.
    pub fn new(total: usize) -> Arc<Self> {
        let part = total / 8;
        let large = total - 2 * part;
        Arc::new(Self {
            arriving: Pool::new(part, part / 2),
            produce: Sharded::per_thread_up_to(part / MIN_SHARD_BYTES, |shards| {
                Pool::new(part / shards, part / shards)
            }),
            large: Pool::new(large, large / 2),
        })
    }

    /// Bytes currently reserved in all pools.
    pub fn in_use(&self) -> usize {
        let pools = self.produce.iter().chain([&self.arriving, &self.large]);
        pools.map(|pool| pool.in_use()).sum()
    }
}

impl Collector for Budget {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Bytes of requests in flight, as charged to queued.max.request.bytes.";
        out.gauge("weir_requests_in_flight_bytes", help, self.in_use());
    }
}

/// A part of the memory budget with its own wait queue.
#[derive(Debug)]
#[repr(align(128))]
pub(super) struct Pool {
    total: usize,
    /// Maximum bytes per address. Equals `total` if the pool has no per-address limit.
    address_limit: usize,
    state: Mutex<State>,
    /// Set if the pool [is low](Pool::is_low), so that a read from a socket usually takes no lock. Written under `state`.
    may_be_low: AtomicBool,
}

/// Indexes into `last_grant`: fairness is tracked separately for bytes and for the overdraft.
const BYTES_GRANT_INDEX: usize = 0;
const OVERDRAFT_GRANT_INDEX: usize = 1;

#[derive(Debug, Default)]
struct State {
    /// May exceed the pool's total after an overdraft.
    used: usize,
    /// Bytes charged to each address; no zero entries.
    by_address: BTreeMap<IpAddr, usize>,
    overdrawn: bool,
    next_ticket: u64,
    waiters: VecDeque<Waiter>,
    /// For each active address, the value of `grant_count` when it last got bytes and when it last got the overdraft.
    last_grant: BTreeMap<IpAddr, [u64; 2]>,
    grant_count: u64,
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    address: IpAddr,
    /// `None` if the frame is too large to reserve and needs the overdraft.
    bytes: Option<usize>,
    /// The frame already holds memory, which makes it eligible for the overdraft.
    holds_memory: bool,
    waker: Option<Waker>,
    granted: Option<Grant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grant {
    Bytes(usize),
    Overdraft,
}

impl Pool {
    pub(super) fn new(total: usize, address_limit: usize) -> Arc<Self> {
        Arc::new(Self {
            total,
            address_limit,
            state: Mutex::default(),
            may_be_low: AtomicBool::new(false),
        })
    }

    pub(super) fn in_use(&self) -> usize {
        self.state.lock().used
    }

    /// The maximum charge while a frame that needs `needed` bytes is received or decoded. A frame above the per-address
    /// limit is charged only a little, and needs the overdraft for the rest.
    pub(super) fn max_frame_charge(&self, needed: usize) -> usize {
        if needed <= self.address_limit {
            needed
        } else {
            (self.total / 24).max(4 * FRAME_STEP).min(self.address_limit)
        }
    }

    /// Maximum bytes that an incomplete frame requests at once.
    pub(super) fn max_grant_bytes(&self) -> usize {
        self.total / 12
    }

    /// Whether any request is waiting for memory.
    pub(super) fn is_contended(&self) -> bool {
        !self.state.lock().waiters.is_empty()
    }

    /// Whether the pool is nearly exhausted, in which case connections must not read ahead.
    pub(super) fn is_low(&self) -> bool {
        self.may_be_low.load(Relaxed) && self.update_low_flag(&self.state.lock())
    }

    /// Recomputes and returns `may_be_low`. Call it after bytes are taken or a waiter is added.
    fn update_low_flag(&self, state: &State) -> bool {
        let is_low = !state.waiters.is_empty() || state.used > self.total - self.total / 4;
        self.may_be_low.store(is_low, Relaxed);
        is_low
    }

    fn has_address_limit(&self) -> bool {
        self.address_limit < self.total
    }

    fn has_pending_waiters(&self, state: &State) -> bool {
        state.waiters.iter().any(|waiter| waiter.granted.is_none())
    }

    /// Serves waiters, least recently served address first. An address at its limit does not block others.
    fn grant_to_waiters(&self, state: &mut State) {
        if state.waiters.is_empty() {
            return;
        }
        while let Some(index) = state.next_waiter(BYTES_GRANT_INDEX, |waiter| {
            let fits = |bytes| state.bytes_held_by(waiter.address) + bytes <= self.address_limit;
            waiter.bytes.is_some_and(|it| !self.has_address_limit() || fits(it))
        }) {
            let waiter = &mut state.waiters[index];
            let (address, bytes) = (waiter.address, waiter.bytes.unwrap_or(0));
            if state.used + bytes > self.total {
                break;
            }
            waiter.grant(Grant::Bytes(bytes));
            state.used += bytes;
            if self.has_address_limit() {
                *state.by_address.entry(address).or_default() += bytes;
                state.record_grant(BYTES_GRANT_INDEX, address);
            }
        }
        if state.overdrawn || state.used > self.total {
            return;
        }
        let next = state.next_waiter(OVERDRAFT_GRANT_INDEX, |waiter| {
            let eligible = waiter.holds_memory || waiter.bytes.is_none();
            eligible && state.bytes_held_by(waiter.address) <= self.address_limit
        });
        if let Some(index) = next {
            let waiter = &mut state.waiters[index];
            let address = waiter.address;
            waiter.grant(Grant::Overdraft);
            state.overdrawn = true;
            if self.has_address_limit() {
                state.record_grant(OVERDRAFT_GRANT_INDEX, address);
            }
        }
    }

    fn release(&self, state: &mut State, address: Option<IpAddr>, bytes: usize) {
        assert!(
            bytes <= state.used,
            "released {bytes} bytes of request memory, but only {} are charged",
            state.used
        );
        state.used -= bytes;
        if let Some(address) = address {
            state.release_for_address(address, bytes);
        }
        self.grant_to_waiters(state);
    }
}

impl State {
    fn end_overdraft(&mut self) {
        assert!(self.overdrawn, "two frames held the overdraft of one pool");
        self.overdrawn = false;
    }

    fn bytes_held_by(&self, address: IpAddr) -> usize {
        self.by_address.get(&address).copied().unwrap_or(0)
    }

    fn release_for_address(&mut self, address: IpAddr, bytes: usize) {
        if let Some(held) = self.by_address.get_mut(&address) {
            *held -= bytes;
            if *held == 0 {
                self.by_address.remove(&address);
            }
        }
        self.forget_if_idle(address);
    }

    /// Returns the queue index of the next eligible waiter.
    fn next_waiter(&self, kind: usize, eligible: impl Fn(&Waiter) -> bool) -> Option<usize> {
        let mut waiters = self.waiters.iter().enumerate();
        let (mut best, mut oldest) = (None, u64::MAX);
        // The queue is in arrival order, so the oldest waiter wins a tie.
        while oldest > 0
            && let Some((index, waiter)) = waiters.next()
        {
            let last = self.last_grant.get(&waiter.address).map_or(0, |grants| grants[kind]);
            if waiter.granted.is_none() && last < oldest && eligible(waiter) {
                (best, oldest) = (Some(index), last);
            }
        }
        best
    }

    fn record_grant(&mut self, kind: usize, address: IpAddr) {
        self.grant_count += 1;
        self.last_grant.entry(address).or_default()[kind] = self.grant_count;
    }

    /// Drops the fairness state of an address that neither holds nor awaits memory.
    fn forget_if_idle(&mut self, address: IpAddr) {
        let is_active =
            self.by_address.contains_key(&address) || self.waiters.iter().any(|waiter| waiter.address == address);
        if !is_active {
            self.last_grant.remove(&address);
        }
    }
}

impl Waiter {
    fn grant(&mut self, grant: Grant) {
        self.granted = Some(grant);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// One frame's memory reservation; released on drop.
#[derive(Debug)]
pub(super) struct MemoryCharge {
    pool: Arc<Pool>,
    address: IpAddr,
    /// Whether the charge counts against the per-address limit.
    per_address: bool,
    bytes: usize,
    overdrawn: bool,
}

impl MemoryCharge {
    pub(super) fn new(pool: &Arc<Pool>, address: IpAddr) -> Self {
        Self {
            pool: pool.clone(),
            address,
            per_address: pool.has_address_limit(),
            bytes: 0,
            overdrawn: false,
        }
    }

    pub(super) fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the frame holds the overdraft and can complete without reserving more.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.overdrawn
    }

    /// Reserves bytes if they are available and no other request is waiting.
    pub(super) fn try_take(&mut self, bytes: usize) -> bool {
        let mut state = self.pool.state.lock();
        let held = if self.per_address {
            state.bytes_held_by(self.address)
        } else {
            0
        };
        if state.used + bytes > self.pool.total
            || held + bytes > self.pool.address_limit
            || self.pool.has_pending_waiters(&state)
        {
            return false;
        }
        state.used += bytes;
        if self.per_address {
            *state.by_address.entry(self.address).or_default() += bytes;
        }
        self.pool.update_low_flag(&state);
        self.bytes += bytes;
        true
    }

    /// Queues for `bytes`, or for the overdraft if that is `None`. Returns `None` if granted immediately.
    pub(super) fn wait(&mut self, bytes: Option<usize>) -> Option<PendingGrant> {
        let pool = self.pool.clone();
        let mut state = pool.state.lock();
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        state.waiters.push_back(Waiter {
            ticket,
            address: self.address,
            bytes,
            holds_memory: self.bytes > 0,
            waker: None,
            granted: None,
        });
        pool.update_low_flag(&state);
        pool.grant_to_waiters(&mut state);
        if let Some(grant) = state.waiters.pop_back_if(|waiter| waiter.granted.is_some()) {
            self.add_grant(grant.granted?);
            return None;
        }
        drop(state);
        Some(PendingGrant {
            pool,
            address: self.address,
            ticket,
            done: false,
        })
    }

    /// Adds the grant from a completed [`PendingGrant`].
    pub(super) fn add_grant(&mut self, grant: Grant) {
        match grant {
            Grant::Bytes(bytes) => self.bytes += bytes,
            Grant::Overdraft => self.overdrawn = true,
        }
    }

    /// After dispatch, sets the charge to `len` even if that exceeds the pool, and releases the overdraft. With
    /// `per_address`, it still counts against the address's limit.
    pub(super) fn finalize(&mut self, len: usize, per_address: bool) {
        let per_address = per_address && self.per_address;
        if (self.bytes, self.per_address, self.overdrawn) == (len, per_address, false) {
            return;
        }
        let mut state = self.pool.state.lock();
        if per_address {
            *state.by_address.entry(self.address).or_default() += len;
        }
        if self.per_address {
            state.release_for_address(self.address, self.bytes);
        }
        state.used = state.used - self.bytes + len;
        if self.overdrawn {
            state.end_overdraft();
        }
        (self.bytes, self.per_address, self.overdrawn) = (len, per_address, false);
        self.pool.update_low_flag(&state);
        self.pool.grant_to_waiters(&mut state);
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        if self.bytes == 0 && !self.overdrawn {
            return;
        }
        let mut state = self.pool.state.lock();
        if self.overdrawn {
            state.end_overdraft();
        }
        self.pool
            .release(&mut state, self.per_address.then_some(self.address), self.bytes);
    }
}

/// An entry in a pool's wait queue; cancelled on drop.
#[derive(Debug)]
pub(super) struct PendingGrant {
    pool: Arc<Pool>,
    address: IpAddr,
    ticket: u64,
    done: bool,
}

impl PendingGrant {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Grant> {
        let mut state = self.pool.state.lock();
        // The queue is sorted by ticket.
        let found = state.waiters.binary_search_by_key(&self.ticket, |waiter| waiter.ticket);
        let index = found.expect("a waiter leaves the queue only here and on drop");
        if let Some(grant) = state.waiters[index].granted {
            state.waiters.remove(index);
            self.done = true;
            return Poll::Ready(grant);
        }
        state.waiters[index].waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for PendingGrant {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        let mut state = self.pool.state.lock();
        let granted = match state.waiters.binary_search_by_key(&self.ticket, |waiter| waiter.ticket) {
            Ok(index) => state.waiters.remove(index).and_then(|waiter| waiter.granted),
            Err(_) => None,
        };
        let bytes = match granted {
            Some(Grant::Bytes(bytes)) => bytes,
            Some(Grant::Overdraft) => {
                state.end_overdraft();
                0
            }
            None => 0,
        };
        let address = self.pool.has_address_limit().then_some(self.address);
        // Also drops the address's fairness state if it is now idle.
        self.pool.release(&mut state, address, bytes);
    }
}

#[cfg(test)]
mod tests;
