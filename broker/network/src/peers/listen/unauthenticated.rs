//! Peer connections that have not authenticated yet. A new one always gets a slot, so idle ones cannot lock a node out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

/// So many there are at most.
const MAX_STRANGERS: usize = 64;

/// The unauthenticated connections, oldest first.
#[derive(Debug, Default)]
pub(super) struct PendingHandshakes {
    places: Mutex<BTreeMap<u64, (IpAddr, TcpStream)>>,
    left: Condvar,
}

/// The slot of one connection; released on drop.
#[derive(Debug)]
pub(super) struct HandshakeSlot(Arc<PendingHandshakes>, u64);

impl PendingHandshakes {
    /// Where no place is free another connection is ended, and its thread waited for.
    pub(super) fn admit(self: &Arc<Self>, stream: &TcpStream) -> io::Result<HandshakeSlot> {
        let stranger = (stream.peer_addr()?.ip(), stream.try_clone()?);
        let mut places = self.places.lock();
        while places.len() >= MAX_STRANGERS {
            let addresses: Vec<IpAddr> = places.values().map(|(address, _)| *address).collect();
            if let Some((_, stream)) = gives_way(&addresses).and_then(|place| places.values().nth(place)) {
                _ = stream.shutdown(Shutdown::Both);
            }
            self.left.wait(&mut places);
        }
        let number = places.last_key_value().map_or(0, |(last, _)| last + 1);
        places.insert(number, stranger);
        Ok(HandshakeSlot(self.clone(), number))
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.0.places.lock().remove(&self.1);
        self.0.left.notify_one();
    }
}

/// The first of the address that has most.
fn gives_way(addresses: &[IpAddr]) -> Option<usize> {
    let alike = |place: &usize| addresses.iter().filter(|it| **it == addresses[*place]).count();
    (0..addresses.len()).min_by_key(|place| Reverse(alike(place)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_of_the_address_with_most_gives_way() {
        let from = |hosts: [u8; 4]| gives_way(&hosts.map(|host| IpAddr::from([127, 0, 0, host])));
        assert_eq!(from([1, 2, 3, 2]), Some(1));
        assert_eq!(from([4, 3, 2, 1]), Some(0));
    }
}
