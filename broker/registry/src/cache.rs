//! This node's cache of the registry. It catches up with the topic when a caller needs current data, and continuously
//! once a table has used it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use schemas::registry::{ApiError, State};
use tokio::time::{Instant, sleep, timeout};

use super::topic::{TopicError, TopicPosition};
use super::{RETRY_BACKOFF, RETRY_TIMEOUT, Registry, store_error};

const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// A snapshot of the registry.
#[derive(Default, Clone)]
pub(super) struct RegistryCache {
    pub(super) state: Arc<State>,
    /// The position after the last applied record. `None` if the topic does not exist.
    pub(super) position: Option<TopicPosition>,
    /// The cache has every write that any node acknowledged before this time. `None` if it is known to be stale.
    pub(super) as_of: Option<Instant>,
}

impl Registry {
    /// Catches up with the topic. The result includes every write that any node acknowledged before the call.
    pub(super) async fn refresh(self: &Arc<Self>) -> Result<Arc<RegistryCache>, ApiError> {
        let (this, requested_at) = (self.clone(), Instant::now());
        // Spawned so that a long catch-up continues if the caller is cancelled.
        let task = self.runtime.spawn(async move {
            let guard = timeout(RETRY_TIMEOUT, this.refresh_lock.lock()).await;
            let _guard = guard.map_err(|_| store_error("its topic is still loading"))?;
            let cache = this.cache.load_full();
            if cache.as_of.is_some_and(|as_of| as_of > requested_at) {
                return Ok(cache);
            }
            let read = this.read_with_retries(cache, requested_at + RETRY_TIMEOUT).await;
            this.is_failing.store(read.is_err(), Relaxed);
            read.inspect(|cache| this.cache.store(cache.clone()))
        });
        let cache = task.await.map_err(store_error)??;
        debug_assert!(
            cache.as_of >= Some(requested_at),
            "a refresh returned schemas that were read before it was requested"
        );
        Ok(cache)
    }

    pub(super) fn refresh_in_background(self: &Arc<Self>) {
        if !self.is_refreshing.swap(true, Relaxed) {
            let this = self.clone();
            self.runtime.spawn(async move {
                if let Err(refusal) = this.refresh().await {
                    tracing::warn!(%refusal, "cannot refresh the schema registry: validating values against the \
                        cached schemas");
                    // Without a pause, every produced batch would trigger a refresh and a log line.
                    sleep(MAX_RETRY_BACKOFF).await;
                }
                this.is_refreshing.store(false, Relaxed);
            });
        }
    }

    /// Starts to follow the topic, because a new version changes rows whose own schemas are cached.
    pub(super) fn keep_cache_fresh(self: &Arc<Self>) {
        if self.is_following.load(Relaxed) || self.is_following.swap(true, Relaxed) {
            return;
        }
        let registry = Arc::downgrade(self);
        self.runtime.spawn(async move {
            while let Some(this) = registry.upgrade() {
                // A failure is reported to the readers that need the missing schemas.
                let _ = this.refresh().await;
                drop(this);
                sleep(FOLLOW_INTERVAL).await;
            }
        });
    }

    /// Marks the cache as stale after this node has written to the topic.
    pub(super) fn invalidate(&self) {
        self.cache.rcu(|cache| RegistryCache {
            as_of: None,
            ..RegistryCache::clone(cache)
        });
    }

    async fn read_with_retries(
        &self,
        cache: Arc<RegistryCache>,
        deadline: Instant,
    ) -> Result<Arc<RegistryCache>, ApiError> {
        let mut pause = RETRY_BACKOFF;
        loop {
            match self.read_to_end(RegistryCache::clone(&cache)).await {
                Ok(cache) => return Ok(Arc::new(cache)),
                Err(TopicError::Fatal(error)) => return Err(error),
                Err(TopicError::Retriable(reason) | TopicError::InDoubt(reason)) => {
                    self.is_failing.store(true, Relaxed);
                    if Instant::now() >= deadline {
                        return Err(store_error(reason));
                    }
                }
                Err(TopicError::Conflict) => {}
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_RETRY_BACKOFF);
        }
    }

    async fn read_to_end(&self, mut cache: RegistryCache) -> Result<RegistryCache, TopicError> {
        loop {
            let as_of = Some(Instant::now());
            let Some((start, end)) = self.topic.offset_bounds().await? else {
                return Ok(RegistryCache {
                    as_of,
                    ..RegistryCache::default()
                });
            };
            let from = cache
                .position
                .filter(|position| position.topic == end.topic && (start..=end.offset).contains(&position.offset));
            if from.is_none() {
                cache = RegistryCache::default();
            }
            let first = from.map_or(start, |position| position.offset);
            let apply = |key: &[u8], value: Option<&[u8]>| Arc::make_mut(&mut cache.state).apply(key, value);
            let has_no_gaps = self.topic.read(first, end.offset, apply).await? == end.offset - first;
            cache.position = Some(end);
            match (has_no_gaps, from) {
                (true, _) => return Ok(RegistryCache { as_of, ..cache }),
                // Compaction may have removed the tombstone of a cached entry, so the cache is rebuilt.
                (false, Some(_)) => cache = RegistryCache::default(),
                // Compaction removed records whose replacements may come after `end`, so reading continues.
                (false, None) => {}
            }
        }
    }
}
