//! Replicas that cannot go on by themselves: they are damaged, or their group finds no leader. Their nodes tell all others each
//! second, and [`rescue`](super::rescue) goes by that.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::Reach;
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::frame::{get_group, put_group};
use crate::{Node, TroubleKind};

/// A group that has no leader for so long is not just electing one.
const LEADERLESS_MS: u64 = 3_000;
/// So long it counts what a node has told.
const TOLD_MS: u64 = 3_000;
/// Replicas that one frame speaks of.
const AT_ONCE: usize = 10_000;

/// What such a replica has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stranded {
    /// The partition.
    pub group: GroupId,
    /// The replica.
    pub member: u64,
    /// Whether it is damaged: then all is said of its good batches, and it knows no index.
    pub is_damaged: bool,
    /// How far it has come in Raft.
    pub reach: Reach,
    /// The offset behind its last record.
    pub end: i64,
}

impl Stranded {
    pub(super) fn put(&self, out: &mut BytesMut) {
        put_group(out, self.group);
        out.put_u64(self.member);
        out.put_u8(u8::from(self.is_damaged));
        for number in [self.reach.last_term, self.reach.last_index, self.reach.term] {
            out.put_u64(number);
        }
        out.put_i64(self.end);
    }

    pub(super) fn get(bytes: &mut Bytes) -> Option<Self> {
        Some(Stranded {
            group: get_group(bytes)?,
            member: bytes.try_get_u64().ok()?,
            is_damaged: bytes.try_get_u8().ok()? != 0,
            reach: Reach {
                last_term: bytes.try_get_u64().ok()?,
                last_index: bytes.try_get_u64().ok()?,
                // A term is a leader epoch.
                term: bytes.try_get_u64().ok().filter(|term| i32::try_from(*term).is_ok())?,
            },
            end: bytes.try_get_i64().ok()?,
        })
    }
}

/// What a node knows of such replicas. Times are of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Strand {
    /// Since when the members here have no leader. One that is new waits anew: the group may just have been founded by another.
    leaderless: Mutex<BTreeMap<(GroupId, u64), u64>>,
    /// What was told of each member.
    told: Mutex<BTreeMap<(GroupId, u64), Told>>,
}

#[derive(Debug, Clone, Copy)]
struct Told {
    stranded: Stranded,
    /// When it was told for the first time, and for the last.
    first_ms: u64,
    last_ms: u64,
}

impl Strand {
    /// What a member has said of itself a moment ago.
    pub(super) fn of(&self, group: GroupId, member: u64) -> Option<Stranded> {
        self.told.lock().get(&(group, member)).map(|told| told.stranded)
    }

    /// Whether a member has said so for long enough that all others of its group that can have, too.
    pub(super) fn is_old(&self, group: GroupId, member: u64, now_ms: u64) -> bool {
        let told = self.told.lock();
        told.get(&(group, member))
            .is_some_and(|told| now_ms >= told.first_ms + LEADERLESS_MS + TOLD_MS)
    }

    /// Those that are damaged.
    pub(super) fn damaged(&self) -> Vec<Stranded> {
        self.told
            .lock()
            .values()
            .map(|told| told.stranded)
            .filter(|it| it.is_damaged)
            .collect()
    }
}

impl Node {
    /// Tells all nodes of the replicas here that cannot go on: to be called each second.
    pub(super) fn tell_stranded(&self) {
        let now_ms = self.ground.clock.monotonic_ms();
        self.strand
            .told
            .lock()
            .retain(|_, told| now_ms < told.last_ms + TOLD_MS);
        for some in self.stranded(now_ms).chunks(AT_ONCE) {
            self.told_stranded(self.meta.node_id, some.to_vec());
            self.peers.each(|_, outbox| outbox.push_stranded(some.to_vec()));
        }
    }

    fn stranded(&self, now_ms: u64) -> Vec<Stranded> {
        let mut leaderless = self.strand.leaderless.lock();
        let before = std::mem::take(&mut *leaderless);
        let mut stranded = Vec::new();
        for partition in self.held.topics.load_full().partitions().filter(|it| it.has_company()) {
            let group = partition.id;
            let is_led = self.living_leader(group).is_some();
            if is_led && partition.known_leader().is_some() {
                continue;
            }
            let mut since_ms = now_ms;
            if !is_led {
                since_ms = before.get(&(group, partition.member)).copied().unwrap_or(now_ms);
                leaderless.insert((group, partition.member), since_ms);
            }
            let reach = partition.lock_replica().reach();
            // What a reader only takes for damage is in service until it is verified.
            let is_damaged = reach.is_none() && partition.trouble().is_some_and(|it| it.kind == TroubleKind::Damaged);
            if is_damaged || (reach.is_some() && now_ms >= since_ms + LEADERLESS_MS) {
                let by_journal = || Reach {
                    term: self.ground.journal.group(group).map_or(0, |it| it.hard_state.term),
                    last_term: partition.end().epoch.max(0) as u64,
                    last_index: 0,
                };
                stranded.push(Stranded {
                    group,
                    member: partition.member,
                    is_damaged,
                    reach: reach.unwrap_or_else(by_journal),
                    end: partition.reader().end_offset(),
                });
            }
        }
        stranded
    }

    /// A node has told of its replicas.
    pub(super) fn told_stranded(&self, from: i32, stranded: Vec<Stranded>) {
        let (image, now_ms) = (self.image(), self.ground.clock.monotonic_ms());
        let is_its_own =
            |it: &Stranded| image.partition(it.group).and_then(|known| known.member(from)) == Some(it.member);
        let mut told = self.strand.told.lock();
        for stranded in stranded.into_iter().filter(is_its_own) {
            let member = (stranded.group, stranded.member);
            let first_ms = told.get(&member).map_or(now_ms, |told| told.first_ms);
            told.insert(
                member,
                Told {
                    stranded,
                    first_ms,
                    last_ms: now_ms,
                },
            );
        }
    }
}
