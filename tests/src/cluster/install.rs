//! Transfers segment files from a leader to a replica that is new or has fallen behind the leader's log start.

use std::io;

use consensus::Offer;
use node::peers::{Manifest, Source};
use storage::log::Beginning;

use super::world::World;
use crate::simulation::Broken;

const CHUNK_BYTES: usize = 700;

/// Reads a leader's files over a connection that may break.
struct Connection {
    offer: Offer,
    /// The number of chunks until the connection breaks.
    chunks_left: u64,
    /// The number of segments resumed from an interrupted transfer.
    resumed: u64,
}

impl Source for Connection {
    fn begins_with(&mut self, segment: usize, beginning: Beginning) -> io::Result<bool> {
        let matches = self.offer.begins_with(segment, beginning)?;
        self.resumed += u64::from(matches);
        Ok(matches)
    }

    fn read(&mut self, segment: usize, position: u64, chunk: &mut [u8]) -> io::Result<usize> {
        self.chunks_left = self.chunks_left.checked_sub(1).ok_or(io::ErrorKind::ConnectionReset)?;
        let len = chunk.len().min(CHUNK_BYTES);
        self.offer.read(segment, position, &mut chunk[..len])
    }

    fn report_suspect(&mut self, segment: usize) {
        self.offer.report_suspect(segment);
    }
}

impl World {
    /// Installs a node's missing segments if the leader is reachable. The connection may break or the node may lose
    /// power midway.
    pub(super) fn install(&mut self, id: i32) -> Result<(), Broken> {
        let Some(node) = self.member(id).node.clone() else {
            return Ok(());
        };
        while let Some((group, leader)) = node.next_install(|_, _| true) {
            let is_cut = !self.link((id, leader)).is_open() || self.member(leader).paused_until > self.now;
            let Some(source) = self.member(leader).node.clone().filter(|_| !is_cut) else {
                continue;
            };
            let Some(offer) = source.offer(group) else { continue };
            let manifest = Manifest::decode(Manifest::of(&offer).encode()).expect("the manifest round-trips");
            let disk = self.member(id).disk.clone();
            let stops_at = match self.is_faulty && self.random.percent(20) {
                true => disk.operations() + self.random.between(1, 80),
                false => u64::MAX,
            };
            let chunks_left = match self.random.percent(40) {
                true => self.random.between(1, 12),
                false => u64::MAX,
            };
            let mut connection = Connection {
                offer,
                chunks_left,
                resumed: 0,
            };
            disk.halt_at(stops_at);
            let taken = node.take_over(group, &manifest, &mut connection);
            let has_stopped = disk.operations() >= stops_at;
            disk.halt_at(u64::MAX);
            self.trace(|| format!("{id} installs files of {group:?} from {leader}: {taken:?}, stopped: {has_stopped}"));
            if has_stopped {
                drop(node);
                self.report.fault("stopped during an install");
                self.lose_power(id);
                return Ok(());
            }
            if connection.chunks_left == 0 && taken.is_err() {
                self.report.fault("a file transfer interrupted");
            }
            if matches!(taken, Ok(true)) {
                self.report.outcome(match connection.resumed {
                    0 => "installs",
                    _ => "installs resumed",
                });
                self.history.forget(id);
                self.check_raft_invariants(id)?;
            }
        }
        Ok(())
    }
}
