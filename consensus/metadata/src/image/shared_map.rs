//! A copy-on-write sorted map that clones in constant time.
//!
//! Entries are stored in sorted chunks. A change copies the chunk list and one chunk, and only if a clone shares them.
//! With 10,000 entries that updates a few hundred reference counts. This matters because the image is cloned for every
//! metadata change.
//!
//! Invariants: keys strictly increase across chunks; no chunk is empty or longer than [`MAX_CHUNK_LEN`]. Equality
//! compares only entries, because chunk boundaries depend on insertion order.

#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

/// A longer chunk is split in two.
const MAX_CHUNK_LEN: usize = 128;

type Chunk<K, V> = Vec<(K, V)>;

#[derive(Clone)]
pub(super) struct SharedMap<K, V> {
    chunks: Arc<Vec<Arc<Chunk<K, V>>>>,
    len: usize,
}

impl<K, V> SharedMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All entries, in the keys' order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks
            .iter()
            .flat_map(|chunk| chunk.iter().map(|(key, value)| (key, value)))
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Returns the index of the chunk where `key` belongs, and the result of a binary search in it.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let after = self.chunks.partition_point(|chunk| chunk[0].0.borrow() <= key);
        let at = after.saturating_sub(1);
        match self.chunks.get(at) {
            Some(chunk) => (at, chunk.binary_search_by(|(other, _)| other.borrow().cmp(key))),
            None => (at, Err(0)),
        }
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (at, index) = self.search(key);
        let index = index.ok()?;
        Some(&self.chunks[at][index].1)
    }

    /// Copies the chunk first if a clone shares it.
    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (at, index) = self.search(key);
        let index = index.ok()?;
        let chunk = Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[at]);
        Some(&mut chunk[index].1)
    }

    /// Like [`Self::get_mut`], but inserts `value()` if the key is missing.
    pub(super) fn or_insert_with(&mut self, key: K, value: impl FnOnce() -> V) -> &mut V {
        let (mut at, index) = self.search(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        let mut index = match index {
            Ok(index) => return &mut Arc::make_mut(&mut chunks[at])[index].1,
            Err(index) => index,
        };
        if chunks.is_empty() {
            chunks.push(Arc::default());
        }
        Arc::make_mut(&mut chunks[at]).insert(index, (key, value()));
        self.len += 1;
        if chunks[at].len() > MAX_CHUNK_LEN {
            let half = MAX_CHUNK_LEN / 2;
            let upper = Arc::make_mut(&mut chunks[at]).split_off(half);
            chunks.insert(at + 1, Arc::new(upper));
            if index >= half {
                (at, index) = (at + 1, index - half);
            }
        }
        &mut Arc::make_mut(&mut chunks[at])[index].1
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        match self.get_mut(&key) {
            Some(present) => *present = value,
            None => {
                self.or_insert_with(key, || value);
            }
        }
    }

    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (at, index) = self.search(key);
        let index = index.ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = Arc::make_mut(&mut chunks[at]);
        let (_, value) = chunk.remove(index);
        if chunk.is_empty() {
            chunks.remove(at);
        }
        self.len -= 1;
        Some(value)
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks) || (self.len == other.len && self.iter().eq(other.iter()))
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
