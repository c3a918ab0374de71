//! Mutes a connection that exceeds its quota, whether or not the client honours the throttle time (KIP-219).
//!
//! Invariant: a muted connection holds no request memory that other connections wait for.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Context;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::super::service::Service;
use super::Connection;

/// A mute request that the connection's task has not picked up yet.
#[derive(Debug, Default)]
pub struct MuteRequest {
    is_requested: AtomicBool,
    until: Mutex<Option<Instant>>,
}

impl MuteRequest {
    /// Stops reading requests for `pause`. Call it while handling a request, because it does not wake the task.
    pub fn mute(&self, pause: Duration) {
        let mut until = self.until.lock();
        *until = (*until).max(Instant::now().checked_add(pause));
        self.is_requested.store(true, Relaxed);
    }

    /// Takes the latest mute deadline requested since the previous call.
    pub fn take(&self) -> Option<Instant> {
        if !self.is_requested.load(Relaxed) {
            return None;
        }
        let mut until = self.until.lock();
        self.is_requested.store(false, Relaxed);
        until.take()
    }
}

impl<S: Service> Connection<S> {
    /// Starts a requested mute or ends an expired one. A frame that already holds memory is dispatched first.
    pub(super) fn poll_mute(&mut self, cx: &mut Context<'_>) {
        if self.charge.is_none()
            && let Some(until) = self.info.mute_request.take()
        {
            let before = self.muted.as_ref().map(|pause| pause.deadline());
            let until = before.map_or(until.into(), |before| before.max(until.into()));
            self.muted = Some(Box::pin(tokio::time::sleep_until(until)));
        }
        if let Some(pause) = &mut self.muted
            && pause.as_mut().poll(cx).is_ready()
        {
            self.muted = None;
            // Muted time does not count toward the frame timeout.
            let now = Instant::now();
            self.step_started = self.step_started.map(|_| now);
            self.frame_started = now;
        }
    }
}
