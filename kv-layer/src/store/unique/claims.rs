//! What records keep from others that are appended and not in the index yet.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::intent::Intents;
use crate::store::{KeyHash, Lock};

/// A record with a value. It counts only while it is its key's newest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) hash: KeyHash,
    pub(crate) key: Bytes,
    pub(crate) offset: i64,
}

/// The claims by one rule.
#[derive(Default)]
pub(crate) struct Claims {
    of_values: HashMap<Vec<u8>, Vec<Claim>>,
    /// All values in the order of the log.
    order: VecDeque<(i64, Vec<u8>)>,
    /// Values that the rows of commits over several partitions are about to have.
    held: HashMap<Vec<u8>, Arc<Lock>>,
    /// Values for which writers are asking the other partitions.
    pub(crate) intents: Intents,
}

impl Claims {
    pub(crate) fn enter(&mut self, value: &[u8], hash: KeyHash, key: &Bytes, offset: i64) {
        let key = key.clone();
        self.order.push_back((offset, value.to_vec()));
        let claims = self.of_values.entry(value.to_vec()).or_default();
        claims.push(Claim { hash, key, offset });
    }

    pub(crate) fn of(&self, value: &[u8]) -> &[Claim] {
        self.of_values.get(value).map_or(&[], Vec::as_slice)
    }

    /// A row is about to have this value.
    pub(crate) fn hold(&mut self, value: &[u8], hold: &Arc<Lock>) {
        self.held.insert(value.to_vec(), hold.clone());
    }

    /// Who is about to write a row with this value.
    pub(crate) fn held(&self, value: &[u8]) -> Option<&Arc<Lock>> {
        self.held.get(value)
    }

    /// The rows of a commit are there, or do not come.
    pub(super) fn release(&mut self, hold: &Arc<Lock>) {
        self.held.retain(|_, of| !Arc::ptr_eq(of, hold));
    }

    /// The records from this offset on were not written.
    pub(super) fn take_back(&mut self, from: i64) {
        while let Some((offset, value)) = self.order.pop_back_if(|(offset, _)| *offset >= from) {
            self.drop(offset, &value);
        }
    }

    /// The records below are in the index.
    pub(super) fn leave(&mut self, applied: i64) {
        while let Some((offset, value)) = self.order.pop_front_if(|(offset, _)| *offset < applied) {
            self.drop(offset, &value);
        }
    }

    fn drop(&mut self, offset: i64, value: &[u8]) {
        if let Some(claims) = self.of_values.get_mut(value) {
            claims.retain(|claim| claim.offset != offset);
            if claims.is_empty() {
                self.of_values.remove(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::keydir::{Keydir, SECRET_LEN};

    #[test]
    fn claims_go_with_their_records() {
        let keydir = Keydir::new([1; SECRET_LEN]);
        let mut claims = Claims::default();
        let offsets = |claims: &Claims, value: &[u8]| claims.of(value).iter().map(|it| it.offset).collect::<Vec<_>>();
        for (offset, value) in [(3, b"a"), (4, b"a"), (5, b"b"), (6, b"a")] {
            let key = Bytes::from(format!("k{offset}"));
            claims.enter(value, keydir.hash(&key), &key, offset);
        }
        claims.take_back(6);
        claims.leave(4);
        assert_eq!((offsets(&claims, b"a"), offsets(&claims, b"b")), (vec![4], vec![5]));
        claims.leave(9);
        assert!(claims.of_values.is_empty() && claims.order.is_empty());
    }
}
