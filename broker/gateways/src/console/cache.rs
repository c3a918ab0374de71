//! A value that is computed once for all requests that arrive at about the same time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::ClientError;
use tokio::sync::Mutex;

const MIN_TTL: Duration = Duration::from_millis(500);
/// The TTL is this multiple of the computation time, so refreshing takes a small fraction of the time at any request
/// rate.
const TTL_TO_REFRESH_TIME_RATIO: u32 = 4;
const MAX_TTL: Duration = Duration::from_secs(10);

type CachedResult<T> = Result<Arc<T>, ClientError>;

/// The last result, and when it expires.
pub(super) struct Cached<T>(Mutex<Option<(CachedResult<T>, Instant)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Cached(Mutex::new(None))
    }
}

impl<T> Cached<T> {
    /// Returns the cached result, or calls `refresh` with the previous value if it has expired.
    pub(super) async fn get(
        &self,
        refresh: impl AsyncFnOnce(Option<Arc<T>>) -> Result<T, ClientError>,
    ) -> CachedResult<T> {
        let mut last = self.0.lock().await;
        let previous = match &*last {
            Some((result, until)) if Instant::now() < *until => return result.clone(),
            Some((result, _)) => result.clone().ok(),
            None => None,
        };
        let started = Instant::now();
        let result = refresh(previous).await.map(Arc::new);
        let ttl = (started.elapsed() * TTL_TO_REFRESH_TIME_RATIO).clamp(MIN_TTL, MAX_TTL);
        *last = Some((result.clone(), Instant::now() + ttl));
        result
    }

    pub(super) async fn clear(&self) {
        *self.0.lock().await = None;
    }
}
