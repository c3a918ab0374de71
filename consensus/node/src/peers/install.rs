//! A replica that is behind the beginning of its leader's log gets files: the leader offers them, and the replica takes their place.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{Offer, Replica, node_of};
use storage::disk::NoRoom;
use storage::journal::{CleanedSegment, EpochStart, GroupId};
use storage::log::{IncomingLog, LogError, install_dir};

use super::exchange::LACKING_AT_ONCE;
use crate::partition::Partition;
use crate::{Node, say};

/// What an offer is, for who takes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// Where the log in the files ends.
    pub end: i64,
    /// The index of the last entry below, and its term.
    pub index: u64,
    /// See `index`.
    pub term: u64,
    /// The members, as the journal has them, with all changes up to `members_index`.
    pub members: Bytes,
    /// See `members`.
    pub members_index: u64,
    /// Where the terms below began.
    pub epochs: Vec<EpochStart>,
    /// The first offset that can be read.
    pub start_offset: i64,
    /// Base, end and bytes of each segment, in order.
    pub segments: Vec<(i64, i64, u64)>,
    /// What was remembered of producers at `producers_from`.
    pub producers: Bytes,
    /// See `producers`.
    pub producers_from: i64,
}

impl Manifest {
    /// That of an offer.
    pub fn of(offer: &Offer) -> Self {
        let ends = offer.segments.iter().skip(1).map(|segment| segment.base_offset());
        let ends = ends.chain([offer.end]);
        let segments = offer.segments.iter().zip(ends);
        Manifest {
            end: offer.end,
            index: offer.index,
            term: offer.term,
            members: offer.members.clone().into(),
            members_index: offer.members_index,
            epochs: offer.epochs.clone(),
            start_offset: offer.start_offset,
            segments: segments
                .map(|(segment, end)| (segment.base_offset(), end, segment.size()))
                .collect(),
            producers: offer.producers.clone().into(),
            producers_from: offer.producers_from,
        }
    }

    /// Whether it is of a group that has this member: what was offered to the one before may be of a history that was given up.
    pub(crate) fn is_for(&self, member: u64) -> bool {
        consensus::is_member(&self.members, member)
    }

    /// As bytes.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i64(self.end);
        out.put_u64(self.index);
        out.put_u64(self.term);
        out.put_i64(self.start_offset);
        out.put_u64(self.members_index);
        out.put_i64(self.producers_from);
        for part in [&self.members, &self.producers] {
            out.put_u32(part.len() as u32);
            out.put_slice(part);
        }
        out.put_u32(self.epochs.len() as u32);
        for epoch in &self.epochs {
            out.put_u64(epoch.term);
            out.put_i64(epoch.start);
        }
        for (base, end, size) in &self.segments {
            out.put_i64(*base);
            out.put_i64(*end);
            out.put_u64(*size);
        }
        out.freeze()
    }

    /// The reverse; `None` for anything else.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.len() < 48 {
            return None;
        }
        let (end, index, term, start_offset) = (bytes.get_i64(), bytes.get_u64(), bytes.get_u64(), bytes.get_i64());
        let (members_index, producers_from) = (bytes.get_u64(), bytes.get_i64());
        let (members, producers) = (part(&mut bytes)?, part(&mut bytes)?);
        let count = (bytes.len() >= 4).then(|| bytes.get_u32() as usize)?;
        if bytes.len() / 16 < count {
            return None;
        }
        let epochs = (0..count).map(|_| EpochStart {
            term: bytes.get_u64(),
            start: bytes.get_i64(),
        });
        let epochs = epochs.collect();
        if !bytes.len().is_multiple_of(24) {
            return None;
        }
        let segments = (0..bytes.len() / 24).map(|_| (bytes.get_i64(), bytes.get_i64(), bytes.get_u64()));
        Some(Manifest {
            end,
            index,
            term,
            members,
            members_index,
            epochs,
            start_offset,
            segments: segments.collect(),
            producers,
            producers_from,
        })
    }
}

fn part(bytes: &mut Bytes) -> Option<Bytes> {
    let len = (bytes.len() >= 4).then(|| bytes.get_u32() as usize)?;
    (bytes.len() >= len).then(|| bytes.split_to(len))
}

impl Node {
    /// As the leader of a partition: what one that lacks files is to get first. `None`: not now.
    pub fn offer(&self, group: GroupId) -> Option<Offer> {
        let partition = self.held.topics.partition_by_id(group.topic_id, group.partition)?;
        partition.with_replica(Replica::offer).flatten()
    }

    /// A partition whose replica here lacks files, and the node that leads it.
    pub fn next_install(&self) -> Option<(GroupId, i32)> {
        self.lacking.lock().pop_first()
    }

    /// Begins to take over the log of a partition, beside its directory. `None`: it has what is offered, or its files are in the hands
    /// of a start.
    pub fn begin_install(&self, group: GroupId, manifest: &Manifest) -> Option<Result<IncomingLog, LogError>> {
        let partition = self.held.topics.partition_by_id(group.topic_id, group.partition)?;
        let lacks_it = |replica: &mut Replica| Ok(!replica.has_entry(manifest.index, manifest.term));
        let is_installing = self.ground.journal.group(group).is_some_and(|it| it.is_installing);
        if is_installing || !manifest.is_for(partition.member) || partition.with_replica(lacks_it) != Some(true) {
            return None;
        }
        let dir = &partition.reader().files().dir;
        let bytes = manifest
            .segments
            .iter()
            .fold(0u64, |sum, (_, _, size)| sum.saturating_add(*size));
        if !self.room.has_for(bytes) {
            // What an earlier try has left takes room, too.
            self.drop_incoming(group);
            return Some(Err(LogError::Full {
                path: dir.clone(),
                room: NoRoom::Device,
            }));
        }
        let (producers, from) = (&manifest.producers, manifest.producers_from);
        let now_ms = self.ground.clock.wall_ms();
        Some(IncomingLog::begin(&self.ground.disk, dir, producers, from, now_ms))
    }

    /// All files are here and durable: they take the place of what the replica has. Whether they did; else it has more by now, or is
    /// busy, and is told again if it lacks something.
    pub fn install(&self, group: GroupId, manifest: &Manifest, segments: Vec<CleanedSegment>) -> bool {
        let installed = self.reconciler.install(group, manifest, segments);
        match &installed {
            Ok(true) => say::info!(?group, end = manifest.end, "the replica was taken over from its leader"),
            Ok(false) => self.drop_incoming(group),
            Err(error) => say::warn!(?group, %error, "the files of a replica cannot take their place yet"),
        }
        installed.unwrap_or(false)
    }

    /// Nobody needs the files that have come.
    fn drop_incoming(&self, group: GroupId) {
        if let Some(partition) = self.held.topics.partition_by_id(group.topic_id, group.partition) {
            let dir = install_dir(&partition.reader().files().dir);
            if let Err(error) = self.ground.disk.remove_dir_all(&dir) {
                say::debug!(?group, %error, "files of a replica stay until the next start");
            }
        }
    }

    /// Tells the members that are behind the beginning of the logs that this node leads.
    pub(super) fn tell_lagging(&self, partition: &Arc<Partition>) {
        let lagging = partition
            .with_replica(|replica| Ok(replica.take_lagging()))
            .unwrap_or_default();
        for node_id in lagging.into_iter().filter_map(node_of) {
            self.peers.each(|id, outbox| {
                if id == node_id {
                    outbox.push_lacking(partition.id);
                }
            });
        }
    }

    /// This node lacks files of a partition that another one leads.
    pub(super) fn lacks(&self, group: GroupId, leader: i32) {
        let mut lacking = self.lacking.lock();
        if lacking.len() < LACKING_AT_ONCE {
            lacking.insert(group, leader);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_is_read_as_it_was_written() {
        let manifest = Manifest {
            end: 30,
            index: 7,
            term: 3,
            members: Bytes::from_static(b"members"),
            members_index: 9,
            epochs: vec![EpochStart { term: 2, start: 0 }],
            start_offset: 4,
            segments: vec![(0, 10, 100), (10, 30, 0)],
            producers: Bytes::new(),
            producers_from: 2,
        };
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(bytes.clone()).as_ref(), Some(&manifest));
        for len in (0..bytes.len()).filter(|len| !(bytes.len() - len).is_multiple_of(24)) {
            assert_eq!(Manifest::decode(bytes.slice(..len)), None);
        }
    }
}
