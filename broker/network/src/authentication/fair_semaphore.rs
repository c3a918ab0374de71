//! A semaphore that serves client networks in turn.
//!
//! Invariant: a network waits in the common queue with no more than its share, however many connections it has. So who comes from another
//! waits for one share of each network, and not for all that a flood has asked.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::unauthenticated::network_of;

/// With so many networks known, those are forgotten that have and await nothing.
const SWEPT_FROM: usize = 64;

pub(super) struct FairSemaphore {
    all: Arc<Semaphore>,
    share: u32,
    /// Each network's share, and how many there may be before the next sweep.
    networks: Mutex<(HashMap<IpAddr, Weak<Semaphore>>, usize)>,
}

/// A share of the resource; released on drop.
pub struct FairPermit {
    _permits: [OwnedSemaphorePermit; 2],
}

impl FairSemaphore {
    /// So much in all, of which one network has a share at a time.
    pub(super) fn new(all: u32, share: u32) -> Self {
        assert!((1..=all).contains(&share));
        FairSemaphore {
            all: Arc::new(Semaphore::new(all as usize)),
            share,
            networks: Mutex::new((HashMap::new(), SWEPT_FROM)),
        }
    }

    /// Waits for so much, or for a whole share where that is less.
    pub(super) async fn take(&self, address: IpAddr, amount: u32) -> FairPermit {
        let take = async |of: Arc<Semaphore>| {
            let taken = of.acquire_many_owned(amount.min(self.share)).await;
            taken.expect("it is never closed")
        };
        let own = take(self.lane(network_of(address))).await;
        FairPermit {
            _permits: [own, take(self.all.clone()).await],
        }
    }

    fn lane(&self, network: IpAddr) -> Arc<Semaphore> {
        let (networks, most) = &mut *self.networks.lock();
        if let Some(lane) = networks.get(&network).and_then(Weak::upgrade) {
            return lane;
        }
        if networks.len() >= *most {
            networks.retain(|_, lane| lane.strong_count() > 0);
            *most = SWEPT_FROM.max(2 * networks.len());
        }
        let lane = Arc::new(Semaphore::new(self.share as usize));
        networks.insert(network, Arc::downgrade(&lane));
        lane
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn who_comes_behind_a_flood_is_next() {
        let lanes = FairSemaphore::new(1, 1);
        let take = |last: u8| Box::pin(lanes.take([10, 0, 0, last].into(), 1));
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
    async fn networks_that_are_gone_are_forgotten() {
        let lanes = FairSemaphore::new(4, 2);
        for number in 0..1_000_u32 {
            lanes.take(number.to_be_bytes().into(), 9).await;
        }
        assert!(lanes.networks.lock().0.len() <= SWEPT_FROM);
    }
}
