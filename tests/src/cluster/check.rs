//! Records the history observed on all nodes, and checks the safety invariants against it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use consensus::Durability;
use node::{Node, Partition};
use storage::disk::read_exact_at;
use storage::journal::GroupId;
use storage::log::{HeaderWalk, LogPosition, LogReader, Step};
use storage::record_batch::{BatchHeader, verify_crc};

use crate::simulation::Broken;

const REPLICAS_AGREE: &str = "all replicas expose the same batch at an offset";
const ACKED_STORED_ONCE: &str = "acknowledged batches are stored exactly once";
const DURABILITY: &str = "committed batches survive intact";
const STAYS_DELETED: &str = "deleted records stay deleted";
const ONE_LEADER: &str = "a Raft group has at most one leader per term";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CommittedBatch {
    end: i64,
    crc: u32,
    epoch: i32,
    /// Producer id, producer epoch and base sequence, if the producer is idempotent.
    producer: Option<(i64, i16, i32)>,
}

impl From<&BatchHeader> for CommittedBatch {
    fn from(header: &BatchHeader) -> Self {
        CommittedBatch {
            end: header.next_offset(),
            crc: header.crc,
            epoch: header.leader_epoch,
            producer: (header.has_producer() && header.base_sequence >= 0).then_some((
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
            )),
        }
    }
}

/// A partition and the Raft member that started its latest unclean recovery (0 if none). Each unclean recovery forks
/// the history.
type Lineage = (GroupId, u64);

/// The observed history of one lineage.
#[derive(Debug, Default)]
struct Log {
    committed: BTreeMap<i64, CommittedBatch>,
    /// Base offset and CRC of each acknowledged batch.
    acknowledged: BTreeMap<i64, u32>,
    leaders: BTreeMap<i32, i32>,
    /// The leader epoch and log start offset of the latest acknowledged DeleteRecords.
    deleted: (i32, i64),
    /// How many power cuts there had been when each epoch began.
    cuts_before: BTreeMap<i32, usize>,
    /// Some batches may have been removed by compaction or retention before they were observed.
    has_gaps: bool,
    /// Even acknowledged batches may be unobserved, because only a node with a corrupt disk exposed them.
    has_unseen: bool,
}

impl Log {
    /// With `write.caching`, a new leader started `epoch` at offset `end`, so later committed batches are lost. That is
    /// allowed only if `needed` nodes lost power since they were written. Returns the number of lost batches.
    fn truncate_unsynced(&mut self, end: i64, epoch: i32, power_cuts: &[i32], needed: usize) -> Result<u64, String> {
        let lost: Vec<_> = self.committed.extract_if(end.., |_, seen| seen.epoch < epoch).collect();
        for (base, seen) in &lost {
            let before = self.cuts_before.get(&seen.epoch).copied().unwrap_or(0);
            let nodes: BTreeSet<_> = power_cuts[before..].iter().collect();
            if nodes.len() < needed {
                return Err(format!(
                    "{seen:?} at {base} is lost in epoch {epoch}, but only {nodes:?} lost power"
                ));
            }
        }
        self.acknowledged.split_off(&end);
        Ok(lost.len() as u64)
    }
}

/// A replica's observable state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct ReplicaState {
    /// The high watermark.
    mark: LogPosition,
    start: i64,
    /// `None` unless the replica is the leader.
    leader_epoch: Option<i32>,
    is_established: bool,
}

/// The observed history of all partitions.
#[derive(Debug, Default)]
pub(super) struct History {
    logs: BTreeMap<Lineage, Log>,
    /// The lineage of each Raft member.
    lineages: BTreeMap<(GroupId, u64), Lineage>,
    /// The nodes that have lost power, in order.
    power_cuts: Vec<i32>,
    /// The number of committed batches lost to power cuts.
    pub(super) lost: u64,
    /// Each replica's last observed state in its node's current incarnation.
    last_observed: BTreeMap<(u64, GroupId), ReplicaState>,
}

impl History {
    pub(super) fn lineage_of(&self, replica: &Partition) -> Lineage {
        self.lineages
            .get(&(replica.id, replica.member()))
            .copied()
            .unwrap_or((replica.id, 0))
    }

    pub(super) fn cut_power(&mut self, id: i32) {
        self.power_cuts.push(id);
    }

    pub(super) fn has_power_cuts(&self) -> bool {
        !self.power_cuts.is_empty()
    }

    /// Records an unclean recovery from `survivor`, which becomes `member`. Its committed and synced batches must
    /// survive.
    pub(super) fn record_unclean_recovery(&mut self, survivor: &Partition, member: u64) {
        let before = self.logs.entry(self.lineage_of(survivor)).or_default();
        let mut committed = before.committed.clone();
        committed
            .retain(|_, seen| seen.end <= survivor.reader().high_watermark().offset && survivor.is_synced_to(seen.end));
        self.logs.insert(
            (survivor.id, member),
            Log {
                committed,
                has_gaps: true,
                ..Log::default()
            },
        );
    }

    pub(super) fn newest_epoch(&self, replica: &Partition) -> i32 {
        let log = self.logs.get(&self.lineage_of(replica));
        log.and_then(|log| log.leaders.keys().next_back().copied()).unwrap_or(0)
    }

    pub(super) fn acknowledge(&mut self, group: Lineage, base: i64, crc: u32) -> Result<(), Broken> {
        let log = self.logs.entry(group).or_default();
        if let Some(other) = log.acknowledged.insert(base, crc).filter(|other| *other != crc) {
            return Err(Broken::new(
                ACKED_STORED_ONCE,
                format!("{group:?}: two batches were acknowledged at {base}: {other} and {crc}"),
            ));
        }
        Ok(())
    }

    /// Records below `start` were deleted by the leader of `epoch`.
    pub(super) fn delete(&mut self, leader: &Partition, epoch: i32, start: i64) {
        let deleted = &mut self.logs.entry(self.lineage_of(leader)).or_default().deleted;
        *deleted = (deleted.0.max(epoch), deleted.1.max(start));
    }

    /// Discards the observed state of a node's replicas when the node restarts.
    pub(super) fn forget(&mut self, node_id: i32) {
        self.last_observed
            .retain(|(member, _), _| consensus::node_of(*member) != Some(node_id));
    }

    /// Records and checks a node's newly committed batches and the partitions that it leads.
    pub(super) fn observe(&mut self, node: &Node, is_corrupt: bool) -> Result<(), Broken> {
        let topics = node.topics().load_full();
        let metadata = node.metadata_partition();
        for partition in topics.partitions().chain([&metadata]) {
            self.observe_replica(node, partition, is_corrupt)?;
        }
        Ok(())
    }

    fn observe_replica(&mut self, node: &Node, partition: &Partition, is_corrupt: bool) -> Result<(), Broken> {
        let (id, reader) = (node.meta().node_id, partition.reader());
        if partition.may_be_replicated() && partition.leader_epoch().is_none() && reader.damage().is_some() {
            // A corrupt follower cannot determine what is committed, and serves no reads.
            return Ok(());
        }
        let mut is_first = false;
        let observed = self
            .last_observed
            .entry((partition.member(), partition.id))
            .or_insert_with(|| {
                is_first = true;
                ReplicaState::default()
            });
        let before = *observed;
        *observed = ReplicaState {
            mark: reader.high_watermark(),
            start: partition.start_offset(),
            leader_epoch: partition.leader_epoch(),
            is_established: partition.established_epoch().is_some(),
        };
        let now = *observed;
        if now == before && !is_first {
            return Ok(());
        }
        let lineage = *self
            .lineages
            .entry((partition.id, partition.member()))
            .or_insert_with(|| {
                let last_recovery = node
                    .image()
                    .partition(partition.id)
                    .and_then(|known| known.last_recovery());
                let own = last_recovery
                    .filter(|it| consensus::epoch_of(it.member) <= consensus::epoch_of(partition.member()));
                (partition.id, own.map_or(0, |it| it.member))
            });
        let log = self.logs.entry(lineage).or_default();
        log.has_unseen |= is_corrupt && now.leader_epoch.is_some() && &*partition.topic == super::lossy_topic::FRAGILE;
        // Nothing new is recorded from a corrupt node. The others may install its snapshot instead of the batches that it trimmed.
        let has_trimmed_unseen = is_corrupt && partition.id.topic_id == node::METADATA_TOPIC_ID && now.start > 0;
        log.has_gaps |= partition.settings().log.compact || log.has_unseen || has_trimmed_unseen;
        if let Some(epoch) = now.leader_epoch {
            if partition.settings().durability == Durability::Written && log.leaders.range(epoch..).next().is_none() {
                // After an unclean recovery the partition starts with a single voter.
                let needed = if lineage.1 == 0 { 2 } else { 1 };
                let lost = log.truncate_unsynced(reader.end_offset(), epoch, &self.power_cuts, needed);
                self.lost += lost.map_err(|what| Broken::new(ACKED_STORED_ONCE, format!("{partition}: {what}")))?;
                log.cuts_before.insert(epoch, self.power_cuts.len());
            }
            let leader = *log.leaders.entry(epoch).or_insert(id);
            if leader != id {
                return Err(Broken::new(
                    ONE_LEADER,
                    format!("{partition}: {leader} and {id} lead in {epoch}"),
                ));
            }
        }
        let (deleted_in, deleted) = log.deleted;
        if now.start < deleted && now.is_established && now.leader_epoch >= Some(deleted_in) {
            return Err(Broken::new(
                STAYS_DELETED,
                format!(
                    "{partition}: leader {id} starts at {}, but records below {deleted} were deleted",
                    now.start
                ),
            ));
        }
        let new = match is_corrupt {
            true => read_verified(reader, before.mark.offset, now.mark),
            false => match scan_headers(reader, before.mark, now.mark.offset) {
                Ok(new) => new,
                Err(_) => {
                    // Read error: retry on the next check.
                    observed.mark = before.mark;
                    return Ok(());
                }
            },
        };
        let first_uncompacted = first_uncompacted(partition);
        for (base, mut seen) in new.into_iter().filter(|(base, _)| *base >= first_uncompacted) {
            // The CRC does not cover the leader epoch, so corruption of the epoch is undetectable.
            let known = log.committed.get(&base).filter(|_| is_corrupt);
            seen.epoch = known.map_or(seen.epoch, |known| known.epoch);
            if is_corrupt && known.is_none() {
                continue;
            }
            let known = *log.committed.entry(base).or_insert(seen);
            if known != seen {
                let what = format!("{partition} at {base}: node {id} has {seen:?}, another had {known:?}");
                return Err(Broken::new(REPLICAS_AGREE, what));
            }
        }
        Ok(())
    }

    /// Final check: from its first segment on, the replica has every batch ever observed as committed, with a valid
    /// CRC.
    pub(super) fn check_replica_log(&self, id: i32, partition: &Partition) -> Result<(), Broken> {
        let Some(log) = self.logs.get(&self.lineage_of(partition)) else {
            return Ok(());
        };
        let wrong = |what: String| Err(Broken::new(DURABILITY, format!("{partition} of node {id}: {what}")));
        let segments = partition.reader().segments();
        let first = segments.first().map_or(0, |segment| segment.base_offset());
        let mut found = BTreeMap::new();
        for segment in segments.iter() {
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
            while let Ok(Step::Batch { position, header }) = walk.step() {
                let mut bytes = vec![0; header.size()];
                let read = read_exact_at(&**segment.file(), &mut bytes, position);
                if read.is_err() || verify_crc(&bytes, &header).is_err() {
                    return wrong(format!("the batch at {} is corrupt", header.base_offset));
                }
                found.insert(header.base_offset, CommittedBatch::from(&header));
            }
        }
        for (base, seen) in log.committed.range(first.max(first_uncompacted(partition))..) {
            if found.get(base) != Some(seen) {
                return wrong(format!(
                    "found {:?} at {base}, but {seen:?} was committed",
                    found.get(base)
                ));
            }
        }
        Ok(())
    }

    /// Final check: every acknowledged batch is present, without overlaps or duplicates. Returns the number of
    /// acknowledged batches.
    pub(super) fn check_acknowledged(&self, exists: impl Fn(GroupId) -> bool) -> Result<u64, Broken> {
        let mut count = 0;
        for (group, log) in self.logs.iter().filter(|(group, _)| exists(group.0)) {
            for (base, crc) in &log.acknowledged {
                count += 1;
                let seen = log.committed.get(base);
                if seen.map_or(!log.has_unseen, |seen| seen.crc != *crc) {
                    return Err(Broken::new(
                        ACKED_STORED_ONCE,
                        format!("{group:?}: found {seen:?} at {base}, but {crc} was acknowledged"),
                    ));
                }
            }
            let (mut end, mut sent) = (0, BTreeSet::new());
            for (base, seen) in &log.committed {
                if *base != end && !log.has_gaps {
                    return Err(Broken::new(
                        REPLICAS_AGREE,
                        format!("{group:?}: a batch starts at {base}, but the previous one ends at {end}"),
                    ));
                }
                end = seen.end;
                if let Some(producer) = seen.producer.filter(|it| !sent.insert(*it)) {
                    return Err(Broken::new(
                        ACKED_STORED_ONCE,
                        format!("{group:?}: duplicate batch at {base}, producer and sequence {producer:?}"),
                    ));
                }
            }
        }
        Ok(count)
    }
}

/// The first offset that compaction has not touched.
fn first_uncompacted(partition: &Partition) -> i64 {
    match partition.settings().log.compact {
        true => partition.reader().first_uncleaned(),
        false => 0,
    }
}

/// Scans the batch headers from position `from` up to offset `below`.
fn scan_headers(reader: &LogReader, from: LogPosition, below: i64) -> io::Result<Vec<(i64, CommittedBatch)>> {
    let segments = reader.segments();
    let first = segments.partition_point(|segment| segment.base_offset() < from.segment_base);
    let mut found = Vec::new();
    for segment in segments[first..].iter().take_while(|it| it.base_offset() < below) {
        let position = match segment.base_offset() == from.segment_base {
            true => from.position,
            false => 0,
        };
        let mut walk = HeaderWalk::new(segment.file().clone(), position, segment.size());
        while let Step::Batch { header, .. } = walk.step()?
            && header.base_offset < below
        {
            found.push((header.base_offset, CommittedBatch::from(&header)));
        }
    }
    Ok(found)
}

/// Reads batches as a client does, stopping at a CRC mismatch. Used for corrupt disks.
fn read_verified(reader: &LogReader, mut from: i64, limit: LogPosition) -> Vec<(i64, CommittedBatch)> {
    let mut found = Vec::new();
    from = from.max(reader.start_offset());
    while let Ok(Some(slice)) = reader.read(from, limit, 1)
        && let Ok(bytes) = slice.read()
        && let Ok(header) = BatchHeader::parse(&bytes)
        && verify_crc(&bytes, &header).is_ok()
    {
        found.push((header.base_offset, CommittedBatch::from(&header)));
        from = header.next_offset();
    }
    found
}
