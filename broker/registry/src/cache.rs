//! This node's cache of the registry. It catches up with the topic only when a caller needs current data.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use schemas::registry::{Refusal, State};
use tokio::time::{Instant, sleep, timeout};

use super::topic::{TopicError, TopicPosition};
use super::{PATIENCE, PAUSE, Registry, failed};

const LOG_TARGET: &str = "broker::registry::known";

/// The longest pause between two tries to read.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// A snapshot of the registry.
#[derive(Default, Clone)]
pub(super) struct RegistryCache {
    pub(super) state: Arc<State>,
    /// Behind the last record that it has; `None` while there is no topic.
    pub(super) place: Option<TopicPosition>,
    /// It has all that was answered before this moment, anywhere. `None` where it is known to lack something.
    pub(super) as_of: Option<Instant>,
}

impl Registry {
    /// With all that was answered by now, at any node.
    pub(super) async fn fresh(self: &Arc<Self>) -> Result<Arc<RegistryCache>, Refusal> {
        let (this, asked) = (self.clone(), Instant::now());
        // A long reading goes on when who has asked for it does not wait.
        let reading = self.runtime.spawn(async move {
            let turn = timeout(PATIENCE, this.reading.lock()).await;
            let _turn = turn.map_err(|_| failed("its topic is still loading"))?;
            let known = this.known.load_full();
            if known.as_of.is_some_and(|as_of| as_of > asked) {
                return Ok(known);
            }
            let read = this.read_patiently(known, asked + PATIENCE).await;
            this.is_failing.store(read.is_err(), Relaxed);
            read.inspect(|known| this.known.store(known.clone()))
        });
        reading.await.map_err(failed)?
    }

    /// Has it read, and does not wait for that.
    pub(super) fn renew(self: &Arc<Self>) {
        if !self.is_renewing.swap(true, Relaxed) {
            let this = self.clone();
            self.runtime.spawn(async move {
                if let Err(refusal) = this.fresh().await {
                    tracing::warn!(target: LOG_TARGET, %refusal, "cannot refresh the schema registry: validating values against the \
                        cached schemas");
                    // Else each batch would ask again, and have a line in the log.
                    sleep(LONGEST_PAUSE).await;
                }
                this.is_renewing.store(false, Relaxed);
            });
        }
    }

    /// This node has changed the topic.
    pub(super) fn outdate(&self) {
        self.known.rcu(|known| RegistryCache {
            as_of: None,
            ..RegistryCache::clone(known)
        });
    }

    async fn read_patiently(
        &self,
        known: Arc<RegistryCache>,
        deadline: Instant,
    ) -> Result<Arc<RegistryCache>, Refusal> {
        let mut pause = PAUSE;
        loop {
            match self.read_on(RegistryCache::clone(&known)).await {
                Ok(known) => return Ok(Arc::new(known)),
                Err(TopicError::Lasting(refusal)) => return Err(refusal),
                Err(TopicError::Passing(why) | TopicError::Unanswered(why)) => {
                    self.is_failing.store(true, Relaxed);
                    if Instant::now() >= deadline {
                        return Err(failed(why));
                    }
                }
                Err(TopicError::Moved) => {}
            }
            sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    async fn read_on(&self, mut known: RegistryCache) -> Result<RegistryCache, TopicError> {
        loop {
            let as_of = Some(Instant::now());
            let Some((start, end)) = self.topic.bounds().await? else {
                return Ok(RegistryCache {
                    as_of,
                    ..RegistryCache::default()
                });
            };
            let from = known
                .place
                .filter(|place| place.topic == end.topic && (start..=end.offset).contains(&place.offset));
            if from.is_none() {
                known = RegistryCache::default();
            }
            let first = from.map_or(start, |place| place.offset);
            let apply = |key: &[u8], value: Option<&[u8]>| Arc::make_mut(&mut known.state).apply(key, value);
            let has_all = self.topic.read(first, end.offset, apply).await? == end.offset - first;
            known.place = Some(end);
            match (has_all, from) {
                (true, _) => return Ok(RegistryCache { as_of, ..known }),
                // The cleaner has been there, and may have taken the removal of something that is known here.
                (false, Some(_)) => known = RegistryCache::default(),
                // What it has taken may have been replaced behind the end that was asked for.
                (false, None) => {}
            }
        }
    }
}
