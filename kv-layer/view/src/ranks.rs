//! Sorted multisets of the inputs of each minimum and maximum, and of the claims to each `--key`, so that a retracted
//! winner has a successor. They are derived from the entries, and are not in the log.
//!
//! ```text
//! key    bytes view key | slot u8 | input
//! value  int count
//! ```

use std::collections::BTreeMap;

use crate::entry::Member;
use crate::packed_map::PackedMap;
use crate::varint::{get_int, put_bytes, put_int};

/// How a batch that is being built changes the counts.
pub(crate) type RankChanges = BTreeMap<Vec<u8>, i64>;

#[derive(Debug, Default)]
pub(crate) struct Ranks {
    /// The inputs before this one belong to sums and averages.
    pub(crate) first_slot: usize,
    counts: PackedMap,
}

impl Ranks {
    pub(crate) fn bytes(&self) -> usize {
        self.counts.bytes()
    }

    /// Adds a member if `sign` is 1, and removes it if it is -1.
    pub(crate) fn apply(&mut self, member: Member<'_>, sign: i64) {
        for key in keys(member, self.first_slot) {
            let (count, mut encoded) = (self.counts.get(&key).map_or(0, decode_count) + sign, Vec::new());
            assert!(count >= 0, "an input was removed more often than added");
            put_int(&mut encoded, count);
            self.counts.set(&key, (count > 0).then_some(&encoded));
        }
    }

    /// Like [`Self::apply`], for a batch that is being built.
    pub(crate) fn stage(&self, member: Member<'_>, sign: i64, changes: &mut RankChanges) {
        keys(member, self.first_slot).for_each(|key| *changes.entry(key).or_default() += sign);
    }

    /// The least or greatest input after `changes`.
    pub(crate) fn extreme<'a>(
        &'a self,
        key: &[u8],
        slot: usize,
        is_max: bool,
        changes: &'a RankChanges,
    ) -> Option<&'a [u8]> {
        let (start, end) = (rank_key(key, slot, &[]), rank_key(key, slot + 1, &[]));
        let is_in_slot = |(key, _): &(&[u8], &[u8])| key.starts_with(&start);
        let remains = |(key, count): &(&[u8], &[u8])| decode_count(count) + changes.get(*key).unwrap_or(&0) > 0;
        let stored = match is_max {
            true => self.counts.descending(&end).take_while(is_in_slot).find(remains),
            false => self.counts.ascending(&start).take_while(is_in_slot).find(remains),
        };
        let added = changes.range::<Vec<u8>, _>(&start..&end).filter(|it| *it.1 > 0);
        let candidates = added.map(|(key, _)| &key[..]).chain(stored.map(|(key, _)| key));
        let winner = if is_max { candidates.max() } else { candidates.min() };
        winner.map(|key| &key[start.len()..])
    }
}

fn keys(member: Member<'_>, first_slot: usize) -> impl Iterator<Item = Vec<u8>> {
    let inputs = member.each_input().enumerate().skip(first_slot);
    let present = inputs.filter(|(_, input)| !input.is_empty());
    present.map(move |(slot, input)| rank_key(member.key, slot, input))
}

fn rank_key(key: &[u8], slot: usize, input: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + input.len() + 4);
    put_bytes(&mut out, key);
    out.push(slot as u8);
    out.extend_from_slice(input);
    out
}

fn decode_count(mut bytes: &[u8]) -> i64 {
    get_int(&mut bytes).expect("apply encoded the count")
}
