//! The response memory budget shared by all connections (`weir.max.response.bytes`).
//!
//! Invariant: at the limit, a connection with unsent responses is not read, and a request that may have a large
//! response ([`may_have_large_response`]) is dispatched only if its address has none unsent. Memory is thus bounded by the limit,
//! plus one large response per address, plus small responses. An address resumes when its own responses are sent, and
//! slow readers are closed soon, so no client waits long for another.
//!
//! Large responses are built one at a time, because building takes far more memory than the result.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use weir_metrics::{Collector, TextWriter};

use super::service::{Build, Outcome};

/// Waiters poll, because releasing response memory sends no notification.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Usage is rounded down to whole units, so that small responses write no shared cache line. A unit is the limit
/// divided by this, and at most [`MAX_ACCOUNTING_UNIT_BYTES`].
const ACCOUNTING_UNITS_PER_LIMIT: u64 = 1 << 16;
const MAX_ACCOUNTING_UNIT_BYTES: u64 = 1024;

/// Tracks the unsent response bytes of all connections.
#[derive(Debug)]
pub struct ResponseMemory {
    limit: u64,
    bytes: AtomicU64,
    /// The addresses that have connections.
    addresses: Mutex<BTreeMap<IpAddr, Arc<AddressUsage>>>,
    /// Held while a large response is built.
    build_lock: Arc<Semaphore>,
}

/// Response memory used by the connections of one address.
#[derive(Debug)]
struct AddressUsage {
    bytes: AtomicU64,
    /// Acquired before the global `build_lock`, so that each address queues there only once.
    build_lock: Arc<Semaphore>,
}

impl ResponseMemory {
    /// `limit` is in bytes.
    pub fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self {
            limit,
            bytes: AtomicU64::new(0),
            addresses: Mutex::default(),
            build_lock: Arc::new(Semaphore::new(1)),
        })
    }

    fn is_full(&self) -> bool {
        self.bytes.load(Relaxed) >= self.limit
    }

    /// Whether memory is exhausted and `address` holds some, so that its other requests wait.
    pub(super) fn is_exhausted_for(&self, address: IpAddr) -> bool {
        let holds_some = |usage: &Arc<AddressUsage>| usage.bytes.load(Relaxed) > 0;
        self.is_full() && self.addresses.lock().get(&address).is_some_and(holds_some)
    }
}

impl Collector for ResponseMemory {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Bytes of responses waiting to be sent, as charged to weir.max.response.bytes.";
        out.gauge("weir_responses_in_memory_bytes", help, self.bytes.load(Relaxed));
    }
}

/// One connection's use of response memory; released on drop.
#[derive(Debug)]
pub struct ResponseShare {
    reservation: ResponseReservation,
    bytes: u64,
}

impl ResponseShare {
    /// The share of a new connection from `address`.
    pub fn new(global: Arc<ResponseMemory>, address: IpAddr) -> Self {
        let new = || {
            Arc::new(AddressUsage {
                bytes: AtomicU64::new(0),
                build_lock: Arc::new(Semaphore::new(1)),
            })
        };
        let usage = global.addresses.lock().entry(address).or_insert_with(new).clone();
        ResponseReservation(Arc::new(UsageHandles { global, address, usage })).new_share()
    }

    /// Updates the connection's unsent bytes.
    pub fn set(&mut self, bytes: u64) {
        let UsageHandles { global, usage, .. } = &*self.reservation.0;
        let step = (global.limit / ACCOUNTING_UNITS_PER_LIMIT).clamp(1, MAX_ACCOUNTING_UNIT_BYTES);
        let [before, now] = [self.bytes, bytes].map(|bytes| bytes - bytes % step);
        for sum in [&global.bytes, &usage.bytes] {
            if now > before {
                sum.fetch_add(now - before, Relaxed);
            } else if now < before {
                sum.fetch_sub(before - now, Relaxed);
            }
        }
        self.bytes = bytes;
    }

    /// Whether this connection must send responses before it may read more requests.
    pub(super) fn must_drain(&self) -> bool {
        self.bytes > 0 && self.reservation.0.global.is_full()
    }

    /// Returns a handle for waiting until this address may build a large response.
    pub fn room(&self) -> ResponseReservation {
        self.reservation.clone()
    }
}

impl Drop for ResponseShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Drop for UsageHandles {
    fn drop(&mut self) {
        let mut addresses = self.global.addresses.lock();
        // Only the map and this handle remain, so this was the address's last connection. The lock keeps new ones out.
        if Arc::strong_count(&self.usage) == 2 {
            addresses.remove(&self.address);
        }
    }
}

/// The memory available to a client address for a response that may be large.
#[derive(Debug, Clone)]
pub struct ResponseReservation(Arc<UsageHandles>);

/// Allocated per connection, so that requests do not touch a shared reference count.
#[derive(Debug)]
struct UsageHandles {
    global: Arc<ResponseMemory>,
    address: IpAddr,
    usage: Arc<AddressUsage>,
}

impl ResponseReservation {
    /// Creates another share for the same connection.
    pub fn new_share(&self) -> ResponseShare {
        ResponseShare {
            reservation: self.clone(),
            bytes: 0,
        }
    }

    /// Whether memory is below the limit or this address holds none.
    pub fn is_available(&self) -> bool {
        !self.0.global.is_full() || self.0.usage.bytes.load(Relaxed) == 0
    }

    /// Waits until memory is available to this address.
    pub async fn free(&self) {
        while !self.is_available() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Builds a large response on a blocking thread, after memory and the build lock are available.
    pub(super) async fn build(self, build: Build) -> Outcome {
        let address_permit = self.0.usage.build_lock.clone().acquire_owned().await;
        let permit = loop {
            self.free().await;
            let permit = self.0.global.build_lock.clone().acquire_owned().await;
            if self.is_available() {
                break permit;
            }
        };
        let built = tokio::task::spawn_blocking(move || {
            let _permits = (address_permit, permit);
            let mut outcome = build();
            while let Outcome::Large(build) = outcome {
                outcome = build();
            }
            outcome
        });
        match built.await {
            Ok(outcome) => outcome,
            Err(_) => Outcome::Close("cannot build the response".into()),
        }
    }
}

/// Whether this API's response may be far larger than its request. True for unknown keys.
pub(super) fn may_have_large_response(key: i16) -> bool {
    const BOUNDED_RESPONSE_APIS: [ApiKey; 16] = [
        ApiKey::Produce,
        ApiKey::Fetch,
        ApiKey::ListOffsets,
        ApiKey::OffsetCommit,
        ApiKey::FindCoordinator,
        ApiKey::JoinGroup,
        ApiKey::Heartbeat,
        ApiKey::LeaveGroup,
        ApiKey::SyncGroup,
        ApiKey::ApiVersions,
        ApiKey::InitProducerId,
        ApiKey::AddPartitionsToTxn,
        ApiKey::AddOffsetsToTxn,
        ApiKey::EndTxn,
        ApiKey::WriteTxnMarkers,
        ApiKey::TxnOffsetCommit,
    ];
    !BOUNDED_RESPONSE_APIS.iter().any(|known| *known as i16 == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_memory_blocks_only_addresses_that_hold_some() {
        let global = ResponseMemory::new(100);
        let address = |last: u8| IpAddr::from([127, 0, 0, last]);
        let mut greedy = ResponseShare::new(global.clone(), address(2));
        let neighbor = ResponseShare::new(global.clone(), address(2));
        let good = ResponseShare::new(global.clone(), address(1));
        greedy.set(99);
        assert!(!greedy.must_drain() && neighbor.room().is_available());
        greedy.set(100);
        assert!(greedy.must_drain() && !neighbor.room().is_available());
        assert!(!neighbor.must_drain() && good.room().is_available());
        drop(greedy);
        assert!(neighbor.room().is_available());
        drop((neighbor, good));
        assert!(global.addresses.lock().is_empty());
    }

    #[test]
    fn usage_is_rounded_down_and_address_is_tracked_until_last_share_drops() {
        let global = ResponseMemory::new(64 << 20);
        let mut share = ResponseShare::new(global.clone(), IpAddr::from([127, 0, 0, 1]))
            .room()
            .new_share();
        for (bytes, counted) in [(1_023, 0), (1_024, 1_024), (5_000, 4_096), (100, 0), (3_000, 2_048)] {
            share.set(bytes);
            assert_eq!(global.bytes.load(Relaxed), counted);
        }
        assert_eq!(global.addresses.lock().len(), 1);
        drop(share);
        assert_eq!((global.bytes.load(Relaxed), global.addresses.lock().len()), (0, 0));
    }
}
