//! The table of connections that have not authenticated yet.
//!
//! Invariant: the table is bounded, and one network cannot lock out another. If it is full, the network with the most
//! connections loses its oldest. If usage is even, recent connections may finish and the new one is rejected.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// A connection younger than this is not evicted for a new one from a network with about as many connections.
const EVICTION_GRACE: Duration = Duration::from_secs(3);

/// The slot of an unauthenticated connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PreAuthSlot {
    network: IpAddr,
    number: u64,
}

/// All slots, each with a `T` that evicts its connection.
#[derive(Debug)]
pub(super) struct PreAuthTable<T> {
    capacity: usize,
    count: usize,
    next: u64,
    /// Each network's slots, oldest first. No inner map is empty.
    by_network: HashMap<IpAddr, BTreeMap<u64, (Instant, T)>>,
}

impl<T> PreAuthTable<T> {
    pub(super) fn new(capacity: usize) -> Self {
        PreAuthTable {
            capacity: capacity.max(1),
            count: 0,
            next: 0,
            by_network: HashMap::new(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Returns a new slot and any entry evicted for it, or `None` if no slot can be freed.
    pub(super) fn insert(&mut self, address: IpAddr, value: T, now: Instant) -> Option<(PreAuthSlot, Option<T>)> {
        let network = network_of(address);
        let evicted = match self.count < self.capacity {
            true => None,
            false => self.remove(self.eviction_victim(network, now)?),
        };
        let number = self.next;
        (self.next, self.count) = (number + 1, self.count + 1);
        self.by_network.entry(network).or_default().insert(number, (now, value));
        assert!(self.count <= self.capacity);
        Some((PreAuthSlot { network, number }, evicted))
    }

    /// Frees a slot. Returns `None` if it was already evicted.
    pub(super) fn remove(&mut self, slot: PreAuthSlot) -> Option<T> {
        let slots = self.by_network.get_mut(&slot.network)?;
        let (_, value) = slots.remove(&slot.number)?;
        if slots.is_empty() {
            self.by_network.remove(&slot.network);
        }
        self.count -= 1;
        Some(value)
    }

    /// Picks the slot to evict for a new connection from `new_network`.
    fn eviction_victim(&self, new_network: IpAddr, now: Instant) -> Option<PreAuthSlot> {
        let oldest = self.by_network.iter().filter_map(|(network, all)| {
            let (number, (since, _)) = all.first_key_value()?;
            Some((all.len(), std::cmp::Reverse(*number), *since, *network))
        });
        let (largest, std::cmp::Reverse(number), since, network) = oldest.max()?;
        let own = self.by_network.get(&new_network).map_or(0, BTreeMap::len);
        (largest > own + 1 || now.saturating_duration_since(since) >= EVICTION_GRACE)
            .then_some(PreAuthSlot { network, number })
    }
}

/// Groups IPv6 addresses by /64 prefix, because one client controls the whole prefix.
pub(super) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn evicts_from_flooding_network() {
        let (mut table, now) = (PreAuthTable::new(10), Instant::now());
        let (honest, _) = table.insert(address("10.0.0.1"), 0, now).unwrap();
        let flood = |number: u32| address(&format!("2001:db8::{number:x}"));
        for number in 1..10 {
            assert_eq!(table.insert(flood(number), number, now).unwrap().1, None);
        }
        assert!(table.insert(flood(10), 10, now).is_none());
        assert_eq!(table.insert(address("10.0.0.2"), 11, now).unwrap().1, Some(1));
        assert_eq!(table.insert(flood(12), 12, now + EVICTION_GRACE).unwrap().1, Some(2));
        assert_eq!((table.count(), table.remove(honest)), (10, Some(0)));
        assert_eq!((table.remove(honest), table.count()), (None, 9));
    }

    #[test]
    fn evicts_oldest_only_after_grace_period() {
        let (mut table, now) = (PreAuthTable::new(5), Instant::now());
        for number in 0..5 {
            table.insert([10, 0, 0, number].into(), number, now).unwrap();
        }
        assert!(table.insert([10, 0, 0, 9].into(), 9, now).is_none());
        assert_eq!(
            table.insert([10, 0, 0, 9].into(), 9, now + EVICTION_GRACE).unwrap().1,
            Some(0)
        );
    }
}
