//! The bytes of answers in memory that all connections together hold (`weir.max.response.bytes`).
//!
//! Invariant: at the limit a connection that holds an answer is not read, and a request whose answer may be far larger
//! than itself ([`may_be_large`]) is called only for an address that holds none. So the bytes are bounded by the limit,
//! one large answer of each address, and small ones; each address goes on by its own answers' leaving, and who does not
//! read them is closed soon, so nobody waits long for another.
//!
//! Large answers are built one at a time ([`ResponseReservation::build`]), since what one is built of takes far more than itself.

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

/// How often it is looked whether there is memory for a large answer again: nobody tells.
pub(super) const POLL: Duration = Duration::from_millis(20);

/// A share is counted in whole steps, so that small answers write no shared cache line. A step is this part of the limit, and at most
/// [`MAX_STEP`] bytes.
const STEPS: u64 = 1 << 16;
const MAX_STEP: u64 = 1024;

/// The sum of all connections.
#[derive(Debug)]
pub struct ResponseMemory {
    limit: u64,
    bytes: AtomicU64,
    /// The addresses that have connections.
    addresses: Mutex<BTreeMap<IpAddr, Arc<OfAddress>>>,
    /// Who has it builds a large answer.
    turn: Arc<Semaphore>,
}

/// What the connections of an address hold together.
#[derive(Debug)]
struct OfAddress {
    bytes: AtomicU64,
    /// Who has it waits for the turn of all: so each address is in line once.
    turn: Arc<Semaphore>,
}

impl ResponseMemory {
    /// Full from so many bytes on.
    pub fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self {
            limit,
            bytes: AtomicU64::new(0),
            addresses: Mutex::default(),
            turn: Arc::new(Semaphore::new(1)),
        })
    }

    fn is_full(&self) -> bool {
        self.bytes.load(Relaxed) >= self.limit
    }
}

impl Collector for ResponseMemory {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Bytes of responses waiting to be sent, as charged to weir.max.response.bytes.";
        out.gauge("weir_responses_in_memory_bytes", help, self.bytes.load(Relaxed));
    }
}

/// One connection's part; given back when it is dropped.
#[derive(Debug)]
pub struct ResponseShare {
    room: ResponseReservation,
    bytes: u64,
}

impl ResponseShare {
    /// The share of a new connection from `address`.
    pub fn new(all: Arc<ResponseMemory>, address: IpAddr) -> Self {
        let new = || {
            Arc::new(OfAddress {
                bytes: AtomicU64::new(0),
                turn: Arc::new(Semaphore::new(1)),
            })
        };
        let of_address = all.addresses.lock().entry(address).or_insert_with(new).clone();
        ResponseReservation(Arc::new(Handles {
            all,
            address,
            of_address,
        }))
        .new_share()
    }

    /// The connection now holds so many bytes.
    pub fn set(&mut self, bytes: u64) {
        let Handles { all, of_address, .. } = &*self.room.0;
        let step = (all.limit / STEPS).clamp(1, MAX_STEP);
        let [before, now] = [self.bytes, bytes].map(|bytes| bytes - bytes % step);
        for sum in [&all.bytes, &of_address.bytes] {
            if now > before {
                sum.fetch_add(now - before, Relaxed);
            } else if now < before {
                sum.fetch_sub(before - now, Relaxed);
            }
        }
        self.bytes = bytes;
    }

    /// Whether this connection has to send something before it gets more.
    pub(super) fn must_drain(&self) -> bool {
        self.bytes > 0 && self.room.0.all.is_full()
    }

    /// What its address has left for an answer that may be large.
    pub fn room(&self) -> ResponseReservation {
        self.room.clone()
    }
}

impl Drop for ResponseShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Drop for Handles {
    fn drop(&mut self) {
        let mut addresses = self.all.addresses.lock();
        // The map's own, and ours: no other connection of the address is left, and none comes while we hold the lock.
        if Arc::strong_count(&self.of_address) == 2 {
            addresses.remove(&self.address);
        }
    }
}

/// The memory available to a client address for a response that may be large.
#[derive(Debug, Clone)]
pub struct ResponseReservation(Arc<Handles>);

/// One for each connection, so that its requests change no shared reference count.
#[derive(Debug)]
struct Handles {
    all: Arc<ResponseMemory>,
    address: IpAddr,
    of_address: Arc<OfAddress>,
}

impl ResponseReservation {
    /// A further share of the same connection.
    pub fn new_share(&self) -> ResponseShare {
        ResponseShare {
            room: self.clone(),
            bytes: 0,
        }
    }

    /// Whether the address need not send something first.
    pub(super) fn is_there(&self) -> bool {
        !self.0.all.is_full() || self.0.of_address.bytes.load(Relaxed) == 0
    }

    /// Waits until there is.
    pub async fn free(&self) {
        while !self.is_there() {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Builds a large answer on a thread of its own, when there is room for it and its turn has come.
    pub(super) async fn build(self, build: Build) -> Outcome {
        let of_address = self.0.of_address.turn.clone().acquire_owned().await;
        let turn = loop {
            self.free().await;
            let turn = self.0.all.turn.clone().acquire_owned().await;
            if self.is_there() {
                break turn;
            }
        };
        let built = tokio::task::spawn_blocking(move || {
            let _turns = (of_address, turn);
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

/// Whether the answer to a request of this API key may be far larger than the request. Of a key that is not known: yes.
pub(super) fn may_be_large(key: i16) -> bool {
    const IN_PROPORTION: [ApiKey; 16] = [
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
    !IN_PROPORTION.iter().any(|known| *known as i16 == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_holds_nothing_is_not_kept_waiting_by_others() {
        let all = ResponseMemory::new(100);
        let address = |last: u8| IpAddr::from([127, 0, 0, last]);
        let mut greedy = ResponseShare::new(all.clone(), address(2));
        let beside = ResponseShare::new(all.clone(), address(2));
        let good = ResponseShare::new(all.clone(), address(1));
        greedy.set(99);
        assert!(!greedy.must_drain() && beside.room().is_there());
        greedy.set(100);
        assert!(greedy.must_drain() && !beside.room().is_there());
        assert!(!beside.must_drain() && good.room().is_there());
        drop(greedy);
        assert!(beside.room().is_there());
        drop((beside, good));
        assert!(all.addresses.lock().is_empty());
    }

    #[test]
    fn a_share_is_counted_in_whole_steps_and_keeps_its_address() {
        let all = ResponseMemory::new(64 << 20);
        let mut share = ResponseShare::new(all.clone(), IpAddr::from([127, 0, 0, 1]))
            .room()
            .new_share();
        for (bytes, counted) in [(1_023, 0), (1_024, 1_024), (5_000, 4_096), (100, 0), (3_000, 2_048)] {
            share.set(bytes);
            assert_eq!(all.bytes.load(Relaxed), counted);
        }
        assert_eq!(all.addresses.lock().len(), 1);
        drop(share);
        assert_eq!((all.bytes.load(Relaxed), all.addresses.lock().len()), (0, 0));
    }
}
