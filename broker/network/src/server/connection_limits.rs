//! Limits on open connections, in total and per address, shared by all listeners.
//!
//! Invariant: at no moment are there more than `max.connections`, or of one address more than its limit.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

use dashmap::{DashMap, Entry};

use super::ConnectionQuotas;
use crate::connection::Control;

/// Why a connection has no place.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Full {
    /// `max.connections` is reached, the broker's or the listener's.
    Broker,
    /// Its address has its number already.
    Address,
}

/// Counts open connections against their limits.
#[derive(Default)]
pub(super) struct ConnectionLimits {
    /// Connections that have a place.
    taken: AtomicUsize,
    by_address: DashMap<IpAddr, usize>,
    controls: DashMap<u64, Arc<Control>>,
    next_id: AtomicU64,
}

impl ConnectionLimits {
    /// Connections open at the moment.
    pub(super) fn taken(&self) -> usize {
        self.taken.load(SeqCst)
    }

    /// A place for a connection from this address: its id, and what stops it.
    pub(super) fn take(&self, ip: IpAddr, quotas: &ConnectionQuotas) -> Result<(u64, Arc<Control>), Full> {
        let limit = quotas.per_ip_overrides.get(&ip).copied().unwrap_or(quotas.max_per_ip);
        let max_connections = quotas.max_connections.max(1);
        // Until it is dropped nobody else counts this address.
        let of_address = self.by_address.entry(ip);
        let count = match &of_address {
            Entry::Occupied(count) => *count.get(),
            Entry::Vacant(_) => 0,
        };
        if count >= limit {
            return Err(Full::Address);
        }
        let one_more = |taken| (taken < max_connections).then_some(taken + 1);
        if self.taken.fetch_update(SeqCst, SeqCst, one_more).is_err() {
            return Err(Full::Broker);
        }
        of_address.insert(count + 1);
        let id = self.next_id.fetch_add(1, SeqCst);
        let control = Arc::new(Control::default());
        self.controls.insert(id, control.clone());
        Ok((id, control))
    }

    /// The connection with this id, from this address, has ended.
    pub(super) fn give_back(&self, id: u64, ip: IpAddr) {
        self.controls.remove(&id);
        self.by_address.remove_if_mut(&ip, |_, count| {
            *count -= 1;
            *count == 0
        });
        self.taken.fetch_sub(1, SeqCst);
    }

    /// What stops each connection.
    pub(super) fn controls(&self) -> Vec<Arc<Control>> {
        self.controls.iter().map(|control| control.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_hold_for_listeners_that_accept_at_once() {
        let places = ConnectionLimits::default();
        let quotas = ConnectionQuotas {
            max_connections: 30,
            max_per_ip: 20,
            per_ip_overrides: [([10, 0, 0, 1].into(), 3)].into(),
            ..ConnectionQuotas::default()
        };
        let accept = |last: u8| {
            let ip = IpAddr::from([10, 0, 0, last]);
            let taken = (0..50)
                .filter_map(|_| places.take(ip, &quotas).ok())
                .collect::<Vec<_>>();
            taken.into_iter().map(move |(id, _)| (id, ip)).collect::<Vec<_>>()
        };
        let open: Vec<(u64, IpAddr)> = std::thread::scope(|scope| {
            let listeners = [1, 1, 2, 2, 3].map(|last| scope.spawn(move || accept(last)));
            listeners.into_iter().flat_map(|it| it.join().unwrap()).collect()
        });
        assert_eq!((open.len(), places.taken(), places.controls().len()), (30, 30, 30));
        for (last, limit) in [(1, 3), (2, 20), (3, 20)] {
            let ip = IpAddr::from([10, 0, 0, last]);
            assert!(open.iter().filter(|(_, of)| *of == ip).count() <= limit);
        }
        assert_eq!(places.take([10, 0, 0, 9].into(), &quotas).err(), Some(Full::Broker));
        open.iter().for_each(|(id, ip)| places.give_back(*id, *ip));
        assert_eq!((places.taken(), places.by_address.len()), (0, 0));
    }
}
