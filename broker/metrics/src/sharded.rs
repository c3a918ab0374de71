//! One value in several copies, so that threads on different cores do not write the same cache line.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const MAX_SHARDS: usize = 64;
/// A broker has at least this many connection threads.
const MIN_SHARDS: usize = 4;

static THREAD_SHARD_COUNT: LazyLock<usize> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    cores.clamp(MIN_SHARDS, MAX_SHARDS)
});
static NEXT_THREAD_INDEX: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static THREAD: usize = NEXT_THREAD_INDEX.fetch_add(1, Relaxed);
}

/// Shards that are chosen by the calling thread or by a key. Several threads or keys can have the same shard.
#[derive(Debug)]
pub struct Sharded<T> {
    shards: Box<[CachePadded<T>]>,
    hasher: RandomState,
}

/// Two cache lines, because processors prefetch them in pairs.
#[derive(Debug)]
#[repr(align(128))]
struct CachePadded<T>(T);

impl<T> Sharded<T> {
    /// About one shard for each core, for [`Sharded::local`].
    pub fn per_thread(make: impl FnMut() -> T) -> Self {
        Self::with_count(*THREAD_SHARD_COUNT, make)
    }

    /// Like [`Self::per_thread`], with between 1 and `max` shards. `make` receives the shard count.
    pub fn per_thread_up_to(max: usize, mut make: impl FnMut(usize) -> T) -> Self {
        let count = max.clamp(1, *THREAD_SHARD_COUNT);
        Self::with_count(count, || make(count))
    }

    /// Shards for [`Sharded::of`].
    pub fn per_key(make: impl FnMut() -> T) -> Self {
        Self::with_count(MAX_SHARDS, make)
    }

    fn with_count(count: usize, mut make: impl FnMut() -> T) -> Self {
        Sharded {
            shards: (0..count).map(|_| CachePadded(make())).collect(),
            hasher: RandomState::new(),
        }
    }

    /// The calling thread's shard.
    pub fn local(&self) -> &T {
        &self.shards[THREAD.with(|thread| *thread) % self.shards.len()].0
    }

    /// The shard of a key.
    pub fn of(&self, key: impl Hash) -> &T {
        &self.shards[self.hasher.hash_one(key) as usize % self.shards.len()].0
    }

    /// All shards, always in the same order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.shards.iter().map(|shard| &shard.0)
    }
}

/// [Per thread](Sharded::per_thread).
impl<T: Default> Default for Sharded<T> {
    fn default() -> Self {
        Self::per_thread(T::default)
    }
}
