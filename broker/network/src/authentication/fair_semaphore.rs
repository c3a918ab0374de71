//! A semaphore that is fair across client networks.
//!
//! Invariant: a network queues for at most its share of the permits, however many connections it has. A client
//! therefore waits behind at most one share per other network, even during a flood.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::unauthenticated::network_of;

/// Idle networks are removed once the map has this many entries.
const SWEEP_THRESHOLD: usize = 64;

pub(super) struct FairSemaphore {
    total: Arc<Semaphore>,
    share: u32,
    /// A semaphore per network, and the map size that triggers the next sweep.
    networks: Mutex<(HashMap<IpAddr, Weak<Semaphore>>, usize)>,
}

/// A share of the resource; released on drop.
pub struct FairPermit {
    _permits: [OwnedSemaphorePermit; 2],
}

impl FairSemaphore {
    /// Creates `total` permits, of which one network can hold `share`.
    pub(super) fn new(total: u32, share: u32) -> Self {
        assert!((1..=total).contains(&share));
        FairSemaphore {
            total: Arc::new(Semaphore::new(total as usize)),
            share,
            networks: Mutex::new((HashMap::new(), SWEEP_THRESHOLD)),
        }
    }

    /// Acquires `amount` permits, capped at one network's share.
    pub(super) async fn acquire(&self, address: IpAddr, amount: u32) -> FairPermit {
        let acquire = async |semaphore: Arc<Semaphore>| {
            let taken = semaphore.acquire_many_owned(amount.min(self.share)).await;
            taken.expect("the semaphore is never closed")
        };
        let network_permit = acquire(self.network_semaphore(network_of(address))).await;
        FairPermit {
            _permits: [network_permit, acquire(self.total.clone()).await],
        }
    }

    fn network_semaphore(&self, network: IpAddr) -> Arc<Semaphore> {
        let (networks, threshold) = &mut *self.networks.lock();
        if let Some(semaphore) = networks.get(&network).and_then(Weak::upgrade) {
            return semaphore;
        }
        if networks.len() >= *threshold {
            networks.retain(|_, semaphore| semaphore.strong_count() > 0);
            *threshold = SWEEP_THRESHOLD.max(2 * networks.len());
        }
        let semaphore = Arc::new(Semaphore::new(self.share as usize));
        networks.insert(network, Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn flood_does_not_starve_other_networks() {
        let semaphore = FairSemaphore::new(1, 1);
        let take = |last: u8| Box::pin(semaphore.acquire([10, 0, 0, last].into(), 1));
        let first = take(1).await;
        let mut flood: Vec<_> = (0..20).map(|_| take(1)).collect();
        assert!(flood.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        let mut other = take(2);
        assert!((&mut other).now_or_never().is_none());
        drop(first);
        assert!(flood.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        assert!(other.now_or_never().is_some());
    }

    #[tokio::test]
    async fn removes_idle_networks() {
        let semaphore = FairSemaphore::new(4, 2);
        for number in 0..1_000_u32 {
            semaphore.acquire(number.to_be_bytes().into(), 9).await;
        }
        assert!(semaphore.networks.lock().0.len() <= SWEEP_THRESHOLD);
    }
}
