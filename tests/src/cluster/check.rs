//! What everybody has seen, and what must not be otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use consensus::Durability;
use node::{Node, Partition};
use storage::disk::read_exact_at;
use storage::journal::GroupId;
use storage::log::{HeaderWalk, LogPosition, LogReader, Step};
use storage::record_batch::{BatchHeader, verify_crc};

use crate::simulation::Broken;

const EQUAL: &str = "what one node shows at an offset, all do";
const STAYS: &str = "what was acknowledged stays, once";
const SHOWN_STAYS: &str = "what was committed once is there in the end, whole";
const DELETED: &str = "deleted records stay deleted";
const ONE_LEADER: &str = "a group has one leader in a term";

/// A committed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Seen {
    end: i64,
    crc: u32,
    epoch: i32,
    /// Its producer, if that numbers its batches, with its epoch and the first sequence number.
    producer: Option<(i64, i16, i32)>,
}

impl From<&BatchHeader> for Seen {
    fn from(header: &BatchHeader) -> Self {
        Seen {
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

/// A partition, and the member with which it was founded anew, or 0: each time its history goes another way.
type Line = (GroupId, u64);

/// Of one line.
#[derive(Debug, Default)]
struct Log {
    committed: BTreeMap<i64, Seen>,
    /// Base offset and CRC of what was acknowledged.
    acknowledged: BTreeMap<i64, u32>,
    leaders: BTreeMap<i32, i32>,
    /// What was answered as deleted, and the epoch of the leader that did.
    deleted: (i32, i64),
    /// How many power cuts there had been when each epoch began.
    cuts_before: BTreeMap<i32, usize>,
    /// Nobody may have seen some of its batches: the cleaner or retention came first.
    has_gaps: bool,
    /// Nor of those that were acknowledged: a disk that has changed something may have been the only one to show them.
    has_unseen: bool,
}

impl Log {
    /// A leader of batches that are cached has begun its epoch at `end`. What was committed behind that is lost, which takes
    /// power cuts of so many nodes since it was written. Answers how many batches it is.
    fn lose_cached(&mut self, end: i64, epoch: i32, power_cuts: &[i32], needed: usize) -> Result<u64, String> {
        let lost: Vec<_> = self.committed.extract_if(end.., |_, seen| seen.epoch < epoch).collect();
        for (base, seen) in &lost {
            let before = self.cuts_before.get(&seen.epoch).copied().unwrap_or(0);
            let nodes: BTreeSet<_> = power_cuts[before..].iter().collect();
            if nodes.len() < needed {
                return Err(format!(
                    "{seen:?} at {base} is lost in epoch {epoch}, and only {nodes:?} have lost their power"
                ));
            }
        }
        self.acknowledged.split_off(&end);
        Ok(lost.len() as u64)
    }
}

/// What a replica shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Looked {
    /// How far its log is committed, and where it begins.
    mark: LogPosition,
    start: i64,
    /// The epoch in which it leads, if it does, and whether that is established.
    leads: Option<i32>,
    is_established: bool,
}

/// Of all.
#[derive(Debug, Default)]
pub(super) struct History {
    logs: BTreeMap<Line, Log>,
    /// The line of each member.
    lines: BTreeMap<(GroupId, u64), Line>,
    /// The nodes that have lost their power, in order.
    power_cuts: Vec<i32>,
    /// Committed batches that this has cost.
    pub(super) lost: u64,
    /// What each node's logs were when they were looked at last, in its present life.
    looked: BTreeMap<(u64, GroupId), Looked>,
}

impl History {
    pub(super) fn line_of(&self, replica: &Partition) -> Line {
        self.lines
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

    /// A replica is to found its group anew, as `member`: what it has shown and synced stays.
    pub(super) fn refound(&mut self, survivor: &Partition, member: u64) {
        let before = self.logs.entry(self.line_of(survivor)).or_default();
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
        let log = self.logs.get(&self.line_of(replica));
        log.and_then(|log| log.leaders.keys().next_back().copied()).unwrap_or(0)
    }

    pub(super) fn acknowledge(&mut self, group: Line, base: i64, crc: u32) -> Result<(), Broken> {
        let log = self.logs.entry(group).or_default();
        if let Some(other) = log.acknowledged.insert(base, crc).filter(|other| *other != crc) {
            return Err(Broken::new(
                STAYS,
                format!("{group:?}: two batches were acknowledged at {base}: {other} and {crc}"),
            ));
        }
        Ok(())
    }

    /// Records below `start` were deleted by the leader of `epoch`.
    pub(super) fn delete(&mut self, leader: &Partition, epoch: i32, start: i64) {
        let deleted = &mut self.logs.entry(self.line_of(leader)).or_default().deleted;
        *deleted = (deleted.0.max(epoch), deleted.1.max(start));
    }

    /// A node begins a new life.
    pub(super) fn forget(&mut self, node_id: i32) {
        self.looked
            .retain(|(member, _), _| consensus::node_of(*member) != Some(node_id));
    }

    /// Looks at what is new in a node's committed logs, and at what it leads.
    pub(super) fn look(&mut self, node: &Node, is_damaged: bool) -> Result<(), Broken> {
        let topics = node.topics().load_full();
        let metadata = node.metadata_partition();
        for partition in topics.partitions().chain([&metadata]) {
            self.look_at(node, partition, is_damaged)?;
        }
        Ok(())
    }

    fn look_at(&mut self, node: &Node, partition: &Partition, is_damaged: bool) -> Result<(), Broken> {
        let (id, reader) = (node.meta().node_id, partition.reader());
        if partition.has_company() && partition.leader_epoch().is_none() && reader.damage().is_some() {
            // It cannot tell what is committed, and shows nobody anything.
            return Ok(());
        }
        let mut is_first = false;
        let looked = self
            .looked
            .entry((partition.member(), partition.id))
            .or_insert_with(|| {
                is_first = true;
                Looked::default()
            });
        let before = *looked;
        *looked = Looked {
            mark: reader.high_watermark(),
            start: partition.start_offset(),
            leads: partition.leader_epoch(),
            is_established: partition.established_epoch().is_some(),
        };
        let now = *looked;
        if now == before && !is_first {
            return Ok(());
        }
        let line = *self.lines.entry((partition.id, partition.member())).or_insert_with(|| {
            let refounded = node.image().partition(partition.id).and_then(|known| known.refounded());
            let own = refounded.filter(|it| consensus::epoch_of(it.member) <= consensus::epoch_of(partition.member()));
            (partition.id, own.map_or(0, |it| it.member))
        });
        let log = self.logs.entry(line).or_default();
        log.has_unseen |= is_damaged && now.leads.is_some() && &*partition.topic == super::fragile::FRAGILE;
        // Nothing new is recorded from a corrupt node. The others may install its snapshot instead of the batches that it trimmed.
        let has_trimmed_unseen = is_damaged && partition.id.topic_id == node::METADATA_TOPIC_ID && now.start > 0;
        log.has_gaps |= partition.settings().log.compact || log.has_unseen || has_trimmed_unseen;
        if let Some(epoch) = now.leads {
            if partition.settings().durability == Durability::Written && log.leaders.range(epoch..).next().is_none() {
                // One that was founded anew has a single voter at first.
                let needed = if line.1 == 0 { 2 } else { 1 };
                let lost = log.lose_cached(reader.end_offset(), epoch, &self.power_cuts, needed);
                self.lost += lost.map_err(|what| Broken::new(STAYS, format!("{partition}: {what}")))?;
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
        if now.start < deleted && now.is_established && now.leads >= Some(deleted_in) {
            return Err(Broken::new(
                DELETED,
                format!(
                    "{partition}: node {id} leads, and begins at {}; all below {deleted} was deleted",
                    now.start
                ),
            ));
        }
        let new = match is_damaged {
            true => read(reader, before.mark.offset, now.mark),
            false => match walk(reader, before.mark, now.mark.offset) {
                Ok(new) => new,
                Err(_) => {
                    // The disk refuses: it is looked at again.
                    looked.mark = before.mark;
                    return Ok(());
                }
            },
        };
        let whole_from = whole_from(partition);
        for (base, mut seen) in new.into_iter().filter(|(base, _)| *base >= whole_from) {
            // The epoch lies outside of the checksum: whether a disk has changed it nobody can tell.
            let known = log.committed.get(&base).filter(|_| is_damaged);
            seen.epoch = known.map_or(seen.epoch, |known| known.epoch);
            if is_damaged && known.is_none() {
                continue;
            }
            let known = *log.committed.entry(base).or_insert(seen);
            if known != seen {
                let what = format!("{partition} at {base}: node {id} has {seen:?}, another had {known:?}");
                return Err(Broken::new(EQUAL, what));
            }
        }
        Ok(())
    }

    /// In the end: a replica has all that anybody has ever shown as committed, from its first segment on, and its bytes are good.
    pub(super) fn check_whole(&self, id: i32, partition: &Partition) -> Result<(), Broken> {
        let Some(log) = self.logs.get(&self.line_of(partition)) else {
            return Ok(());
        };
        let wrong = |what: String| Err(Broken::new(SHOWN_STAYS, format!("{partition} of node {id}: {what}")));
        let segments = partition.reader().segments();
        let first = segments.first().map_or(0, |segment| segment.base_offset());
        let mut found = BTreeMap::new();
        for segment in segments.iter() {
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
            while let Ok(Step::Batch { position, header }) = walk.step() {
                let mut bytes = vec![0; header.size()];
                let read = read_exact_at(&**segment.file(), &mut bytes, position);
                if read.is_err() || verify_crc(&bytes, &header).is_err() {
                    return wrong(format!("the batch at {} is damaged", header.base_offset));
                }
                found.insert(header.base_offset, Seen::from(&header));
            }
        }
        for (base, seen) in log.committed.range(first.max(whole_from(partition))..) {
            if found.get(base) != Some(seen) {
                return wrong(format!(
                    "at {base} there is {:?}, and {seen:?} was committed",
                    found.get(base)
                ));
            }
        }
        Ok(())
    }

    /// In the end: all that was acknowledged is there, and nothing lies twice at one place. Answers how much it is.
    pub(super) fn check_acknowledged(&self, exists: impl Fn(GroupId) -> bool) -> Result<u64, Broken> {
        let mut count = 0;
        for (group, log) in self.logs.iter().filter(|(group, _)| exists(group.0)) {
            for (base, crc) in &log.acknowledged {
                count += 1;
                let seen = log.committed.get(base);
                if seen.map_or(!log.has_unseen, |seen| seen.crc != *crc) {
                    return Err(Broken::new(
                        STAYS,
                        format!("{group:?}: at {base} there is {seen:?}, and {crc} was acknowledged"),
                    ));
                }
            }
            let (mut end, mut sent) = (0, BTreeSet::new());
            for (base, seen) in &log.committed {
                if *base != end && !log.has_gaps {
                    return Err(Broken::new(
                        EQUAL,
                        format!("{group:?}: a batch at {base}, and the one before it ends at {end}"),
                    ));
                }
                end = seen.end;
                if let Some(producer) = seen.producer.filter(|it| !sent.insert(*it)) {
                    return Err(Broken::new(
                        STAYS,
                        format!(
                            "{group:?}: the batch at {base}, of producer and sequence {producer:?}, is there twice"
                        ),
                    ));
                }
            }
        }
        Ok(count)
    }
}

/// From where on the cleaner has changed no batch.
fn whole_from(partition: &Partition) -> i64 {
    match partition.settings().log.compact {
        true => partition.reader().first_uncleaned(),
        false => 0,
    }
}

/// The batches from a place on that was looked at before, below an offset.
fn walk(reader: &LogReader, from: LogPosition, below: i64) -> io::Result<Vec<(i64, Seen)>> {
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
            found.push((header.base_offset, Seen::from(&header)));
        }
    }
    Ok(found)
}

/// The same as clients get them, who drop what has a wrong checksum: from a disk that has changed some.
fn read(reader: &LogReader, mut from: i64, limit: LogPosition) -> Vec<(i64, Seen)> {
    let mut found = Vec::new();
    from = from.max(reader.start_offset());
    while let Ok(Some(slice)) = reader.read(from, limit, 1)
        && let Ok(bytes) = slice.read()
        && let Ok(header) = BatchHeader::parse(&bytes)
        && verify_crc(&bytes, &header).is_ok()
    {
        found.push((header.base_offset, Seen::from(&header)));
        from = header.next_offset();
    }
    found
}
