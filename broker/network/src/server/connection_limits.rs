//! Limits on open connections, in total and per address, shared by all listeners.
//!
//! Invariant: a new connection never exceeds `max.connections` or its address's limit.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

use dashmap::{DashMap, Entry};

use super::ConnectionQuotas;
use crate::connection::Control;

/// The limit that blocks a new connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LimitReached {
    /// The broker's or the listener's `max.connections`.
    Broker,
    /// `max.connections.per.ip` or its override.
    Address,
}

/// Counts open connections against their limits.
#[derive(Default)]
pub(super) struct ConnectionLimits {
    open: AtomicUsize,
    by_address: DashMap<IpAddr, usize>,
    controls: DashMap<u64, Arc<Control>>,
    next_id: AtomicU64,
}

impl ConnectionLimits {
    pub(super) fn open_count(&self) -> usize {
        self.open.load(SeqCst)
    }

    /// Registers a connection if the limits allow. Returns its id and shutdown handle.
    pub(super) fn acquire(&self, ip: IpAddr, quotas: &ConnectionQuotas) -> Result<(u64, Arc<Control>), LimitReached> {
        let limit = quotas.per_ip_overrides.get(&ip).copied().unwrap_or(quotas.max_per_ip);
        let max_connections = quotas.max_connections.max(1);
        // The entry locks this address's count until it is dropped.
        let entry = self.by_address.entry(ip);
        let count = match &entry {
            Entry::Occupied(count) => *count.get(),
            Entry::Vacant(_) => 0,
        };
        if count >= limit {
            return Err(LimitReached::Address);
        }
        let one_more = |open| (open < max_connections).then_some(open + 1);
        if self.open.try_update(SeqCst, SeqCst, one_more).is_err() {
            return Err(LimitReached::Broker);
        }
        entry.insert(count + 1);
        let id = self.next_id.fetch_add(1, SeqCst);
        let control = Arc::new(Control::default());
        self.controls.insert(id, control.clone());
        Ok((id, control))
    }

    pub(super) fn release(&self, id: u64, ip: IpAddr) {
        self.controls.remove(&id);
        self.by_address.remove_if_mut(&ip, |_, count| {
            *count -= 1;
            *count == 0
        });
        self.open.fetch_sub(1, SeqCst);
    }

    /// The shutdown handles of all open connections.
    pub(super) fn shutdown_handles(&self) -> Vec<Arc<Control>> {
        self.controls.iter().map(|control| control.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_hold_under_concurrent_accepts() {
        let limits = ConnectionLimits::default();
        let quotas = ConnectionQuotas {
            max_connections: 30,
            max_per_ip: 20,
            per_ip_overrides: [([10, 0, 0, 1].into(), 3)].into(),
            ..ConnectionQuotas::default()
        };
        let accept = |last: u8| {
            let ip = IpAddr::from([10, 0, 0, last]);
            let taken = (0..50)
                .filter_map(|_| limits.acquire(ip, &quotas).ok())
                .collect::<Vec<_>>();
            taken.into_iter().map(move |(id, _)| (id, ip)).collect::<Vec<_>>()
        };
        let open: Vec<(u64, IpAddr)> = std::thread::scope(|scope| {
            let listeners = [1, 1, 2, 2, 3].map(|last| scope.spawn(move || accept(last)));
            listeners.into_iter().flat_map(|it| it.join().unwrap()).collect()
        });
        assert_eq!(
            (open.len(), limits.open_count(), limits.shutdown_handles().len()),
            (30, 30, 30)
        );
        for (last, limit) in [(1, 3), (2, 20), (3, 20)] {
            let ip = IpAddr::from([10, 0, 0, last]);
            assert!(open.iter().filter(|(_, of)| *of == ip).count() <= limit);
        }
        assert_eq!(
            limits.acquire([10, 0, 0, 9].into(), &quotas).err(),
            Some(LimitReached::Broker)
        );
        open.iter().for_each(|(id, ip)| limits.release(*id, *ip));
        assert_eq!((limits.open_count(), limits.by_address.len()), (0, 0));
    }
}
