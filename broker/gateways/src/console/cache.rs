//! A value that is computed once for all requests that arrive at about the same time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::ClientError;
use tokio::sync::Mutex;

/// So long an answer holds at least.
const HOLDS: Duration = Duration::from_millis(500);
/// One that took long holds so many times as long: however many ask, finding out takes a small part of the time.
const REST: u32 = 4;
/// But no longer than this.
const HOLDS_AT_MOST: Duration = Duration::from_secs(10);

type Found<T> = Result<Arc<T>, ClientError>;

/// The last result, and when it expires.
pub(super) struct Cached<T>(Mutex<Option<(Found<T>, Instant)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Cached(Mutex::new(None))
    }
}

impl<T> Cached<T> {
    /// The last answer if it holds, else that of `find`, which is given the one before.
    pub(super) async fn get(&self, find: impl AsyncFnOnce(Option<Arc<T>>) -> Result<T, ClientError>) -> Found<T> {
        let mut last = self.0.lock().await;
        let before = match &*last {
            Some((found, until)) if Instant::now() < *until => return found.clone(),
            Some((found, _)) => found.clone().ok(),
            None => None,
        };
        let begun = Instant::now();
        let found = find(before).await.map(Arc::new);
        let holds = (begun.elapsed() * REST).clamp(HOLDS, HOLDS_AT_MOST);
        *last = Some((found.clone(), Instant::now() + holds));
        found
    }

    pub(super) async fn forget(&self) {
        *self.0.lock().await = None;
    }
}
