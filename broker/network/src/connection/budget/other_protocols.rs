//! Charges the budget for requests that do not arrive on a Kafka connection.

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;

use super::{Budget, MemoryCharge};

/// A memory reservation; released on drop.
#[derive(Debug)]
pub struct Held {
    charge: MemoryCharge,
}

impl Budget {
    /// Waits for memory for a request of `bytes`.
    pub async fn hold(self: &Arc<Self>, address: IpAddr, bytes: usize) -> Held {
        let mut held = Held {
            charge: MemoryCharge::new(&self.large, address),
        };
        held.grow(bytes).await;
        held
    }
}

impl Held {
    /// Waits until the reservation has grown to `bytes` in total.
    pub async fn grow(&mut self, bytes: usize) {
        let charge = &mut self.charge;
        let cap = charge.pool().max_frame_charge(bytes);
        let more = cap.saturating_sub(charge.bytes());
        if !charge.is_overdrawn() && more > 0 && !charge.try_take(more) {
            wait(charge, Some(more)).await;
        }
        if bytes > cap && !charge.is_overdrawn() {
            wait(charge, None).await;
        }
    }
}

/// Waits for `bytes`, or for the overdraft if that is `None`.
async fn wait(charge: &mut MemoryCharge, bytes: Option<usize>) {
    if let Some(mut wait) = charge.wait(bytes) {
        let grant = poll_fn(|cx| wait.poll(cx)).await;
        charge.add_grant(grant);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reservation_blocks_others_until_dropped() {
        let budget = Budget::new(1 << 20);
        let address = |last: u8| IpAddr::from([127, 0, 0, last]);
        let cap = budget.large.max_frame_charge(300 << 10);
        let (one, other) = (budget.hold(address(1), cap).await, budget.hold(address(2), cap).await);
        assert_eq!(budget.in_use(), 2 * cap);
        let third = tokio::spawn({
            let budget = budget.clone();
            async move { budget.hold(address(3), cap).await }
        });
        tokio::task::yield_now().await;
        assert!(!third.is_finished());
        drop(one);
        let third = third.await.unwrap();
        drop((other, third));
        // A request above the per-address limit uses the overdraft.
        drop(budget.hold(address(1), 10 << 20).await);
        assert_eq!(budget.in_use(), 0);
    }
}
