//! Reference counts in a map. Invariant: no count is zero.

use std::collections::BTreeMap;

/// Increments a reference count. Returns true if the key is new.
pub(super) fn increment<K: Ord + Clone>(counts: &mut BTreeMap<K, usize>, key: &K) -> bool {
    let count = counts.entry(key.clone()).or_default();
    *count += 1;
    *count == 1
}

/// Decrements a reference count. Returns true if the key was removed.
pub(super) fn decrement<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) -> bool {
    let Some(count) = counts.get_mut(key) else {
        return false;
    };
    *count -= 1;
    *count == 0 && counts.remove(key).is_some()
}
