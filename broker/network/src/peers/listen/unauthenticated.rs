//! Peer connections that have not authenticated yet. A new one always gets a slot, so idle ones cannot lock a node out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

const MAX_PENDING: usize = 64;

/// The unauthenticated connections, oldest first.
#[derive(Debug, Default)]
pub(super) struct PendingHandshakes {
    slots: Mutex<BTreeMap<u64, (IpAddr, TcpStream)>>,
    slot_freed: Condvar,
}

/// The slot of one connection; released on drop.
#[derive(Debug)]
pub(super) struct HandshakeSlot(Arc<PendingHandshakes>, u64);

impl PendingHandshakes {
    /// Takes a slot. If none is free, closes another connection and waits for its thread to release its slot.
    pub(super) fn admit(self: &Arc<Self>, stream: &TcpStream) -> io::Result<HandshakeSlot> {
        let entry = (stream.peer_addr()?.ip(), stream.try_clone()?);
        let mut slots = self.slots.lock();
        while slots.len() >= MAX_PENDING {
            let addresses: Vec<IpAddr> = slots.values().map(|(address, _)| *address).collect();
            if let Some((_, stream)) = eviction_victim(&addresses).and_then(|index| slots.values().nth(index)) {
                _ = stream.shutdown(Shutdown::Both);
            }
            self.slot_freed.wait(&mut slots);
        }
        let number = slots.last_key_value().map_or(0, |(last, _)| last + 1);
        slots.insert(number, entry);
        Ok(HandshakeSlot(self.clone(), number))
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.0.slots.lock().remove(&self.1);
        self.0.slot_freed.notify_one();
    }
}

/// The index of the oldest connection of the address that has the most.
fn eviction_victim(addresses: &[IpAddr]) -> Option<usize> {
    let same_address = |index: &usize| addresses.iter().filter(|it| **it == addresses[*index]).count();
    (0..addresses.len()).min_by_key(|index| Reverse(same_address(index)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_oldest_connection_of_busiest_address() {
        let from = |hosts: [u8; 4]| eviction_victim(&hosts.map(|host| IpAddr::from([127, 0, 0, host])));
        assert_eq!(from([1, 2, 3, 2]), Some(1));
        assert_eq!(from([4, 3, 2, 1]), Some(0));
    }
}
