//! Claims reserve the unique values of records that are appended but not yet indexed.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::intent::Intents;
use crate::store::{KeyHash, Lock};

/// A record's claim on a value. It is valid only while the record is its key's newest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) hash: KeyHash,
    pub(crate) key: Bytes,
    pub(crate) offset: i64,
}

/// The claims of one constraint.
#[derive(Default)]
pub(crate) struct Claims {
    by_value: HashMap<Vec<u8>, Vec<Claim>>,
    /// All claimed values, in log order.
    order: VecDeque<(i64, Vec<u8>)>,
    /// Values that multi-partition transactions are about to write.
    locked: HashMap<Vec<u8>, Arc<Lock>>,
    /// Values that writers are checking with the other partitions.
    pub(crate) intents: Intents,
}

impl Claims {
    pub(crate) fn insert(&mut self, value: &[u8], hash: KeyHash, key: &Bytes, offset: i64) {
        let key = key.clone();
        self.order.push_back((offset, value.to_vec()));
        let claims = self.by_value.entry(value.to_vec()).or_default();
        claims.push(Claim { hash, key, offset });
    }

    pub(crate) fn get(&self, value: &[u8]) -> &[Claim] {
        self.by_value.get(value).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn lock_value(&mut self, value: &[u8], lock: &Arc<Lock>) {
        self.locked.insert(value.to_vec(), lock.clone());
    }

    pub(crate) fn lock_of(&self, value: &[u8]) -> Option<&Arc<Lock>> {
        self.locked.get(value)
    }

    /// Unlocks a transaction's values after it has written its rows or aborted.
    pub(super) fn release(&mut self, lock: &Arc<Lock>) {
        self.locked.retain(|_, of| !Arc::ptr_eq(of, lock));
    }

    /// Drops the claims from this offset on, after a failed append.
    pub(super) fn roll_back(&mut self, from: i64) {
        while let Some((offset, value)) = self.order.pop_back_if(|(offset, _)| *offset >= from) {
            self.remove(offset, &value);
        }
    }

    /// Drops the claims below `applied`, which the index now covers.
    pub(super) fn remove_applied(&mut self, applied: i64) {
        while let Some((offset, value)) = self.order.pop_front_if(|(offset, _)| *offset < applied) {
            self.remove(offset, &value);
        }
    }

    fn remove(&mut self, offset: i64, value: &[u8]) {
        if let Some(claims) = self.by_value.get_mut(value) {
            claims.retain(|claim| claim.offset != offset);
            if claims.is_empty() {
                self.by_value.remove(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::keydir::{Keydir, SECRET_LEN};

    #[test]
    fn claims_are_dropped_on_rollback_and_apply() {
        let keydir = Keydir::new([1; SECRET_LEN]);
        let mut claims = Claims::default();
        let offsets = |claims: &Claims, value: &[u8]| claims.get(value).iter().map(|it| it.offset).collect::<Vec<_>>();
        for (offset, value) in [(3, b"a"), (4, b"a"), (5, b"b"), (6, b"a")] {
            let key = Bytes::from(format!("k{offset}"));
            claims.insert(value, keydir.hash(&key), &key, offset);
        }
        claims.roll_back(6);
        claims.remove_applied(4);
        assert_eq!((offsets(&claims, b"a"), offsets(&claims, b"b")), (vec![4], vec![5]));
        claims.remove_applied(9);
        assert!(claims.by_value.is_empty() && claims.order.is_empty());
    }
}
