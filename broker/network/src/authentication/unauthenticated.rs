//! The table of connections that have not authenticated yet.
//!
//! Invariant: there are no more than a limit, and one network cannot keep another out. When all places are taken, the network that has most
//! gives up its oldest; a crowd that is just arriving is left to finish, and who comes on top of it is turned away.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// So long a stranger is not put out for one of a network that has as many.
const GRACE: Duration = Duration::from_secs(3);

/// The slot of an unauthenticated connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PreAuthSlot {
    network: IpAddr,
    number: u64,
}

/// All slots, each with a `T` that evicts its connection.
#[derive(Debug)]
pub(super) struct PreAuthTable<T> {
    most: usize,
    count: usize,
    next: u64,
    /// None is empty; the oldest comes first.
    by_network: HashMap<IpAddr, BTreeMap<u64, (Instant, T)>>,
}

impl<T> PreAuthTable<T> {
    pub(super) fn new(most: usize) -> Self {
        PreAuthTable {
            most: most.max(1),
            count: 0,
            next: 0,
            by_network: HashMap::new(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// A place for somebody from this address, and who has lost one for that; `None` where there is none.
    pub(super) fn enter(&mut self, address: IpAddr, who: T, now: Instant) -> Option<(PreAuthSlot, Option<T>)> {
        let network = network_of(address);
        let put_out = match self.count < self.most {
            true => None,
            false => self.leave(self.dispensable(network, now)?),
        };
        let number = self.next;
        (self.next, self.count) = (number + 1, self.count + 1);
        self.by_network.entry(network).or_default().insert(number, (now, who));
        assert!(self.count <= self.most);
        Some((PreAuthSlot { network, number }, put_out))
    }

    /// Gives a place back, unless it is lost already.
    pub(super) fn leave(&mut self, place: PreAuthSlot) -> Option<T> {
        let of_network = self.by_network.get_mut(&place.network)?;
        let (_, who) = of_network.remove(&place.number)?;
        if of_network.is_empty() {
            self.by_network.remove(&place.network);
        }
        self.count -= 1;
        Some(who)
    }

    /// Who goes for one more of this network.
    fn dispensable(&self, newcomers: IpAddr, now: Instant) -> Option<PreAuthSlot> {
        let oldest = self.by_network.iter().filter_map(|(network, all)| {
            let (number, (since, _)) = all.first_key_value()?;
            Some((all.len(), std::cmp::Reverse(*number), *since, *network))
        });
        let (most, std::cmp::Reverse(number), since, network) = oldest.max()?;
        let own = self.by_network.get(&newcomers).map_or(0, BTreeMap::len);
        (most > own + 1 || now.saturating_duration_since(since) >= GRACE).then_some(PreAuthSlot { network, number })
    }
}

/// Who has an address of IPv6 has all that begin with the same 64 bits.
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
    fn a_flood_takes_the_places_of_its_own_network() {
        let (mut strangers, now) = (PreAuthTable::new(10), Instant::now());
        let (honest, _) = strangers.enter(address("10.0.0.1"), 0, now).unwrap();
        let flood = |number: u32| address(&format!("2001:db8::{number:x}"));
        for number in 1..10 {
            assert_eq!(strangers.enter(flood(number), number, now).unwrap().1, None);
        }
        assert!(strangers.enter(flood(10), 10, now).is_none());
        assert_eq!(strangers.enter(address("10.0.0.2"), 11, now).unwrap().1, Some(1));
        assert_eq!(strangers.enter(flood(12), 12, now + GRACE).unwrap().1, Some(2));
        assert_eq!((strangers.count(), strangers.leave(honest)), (10, Some(0)));
        assert_eq!((strangers.leave(honest), strangers.count()), (None, 9));
    }

    #[test]
    fn a_crowd_is_left_to_finish_and_then_the_oldest_goes() {
        let (mut strangers, now) = (PreAuthTable::new(5), Instant::now());
        for number in 0..5 {
            strangers.enter([10, 0, 0, number].into(), number, now).unwrap();
        }
        assert!(strangers.enter([10, 0, 0, 9].into(), 9, now).is_none());
        assert_eq!(
            strangers.enter([10, 0, 0, 9].into(), 9, now + GRACE).unwrap().1,
            Some(0)
        );
    }
}
