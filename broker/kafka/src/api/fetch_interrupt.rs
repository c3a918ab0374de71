//! Ends the wait of a fetch early, on shutdown or under memory pressure.
//!
//! Invariant: an interrupted fetch returns the data that is available. The protocol allows that at any time, regardless of
//! `max_wait_ms` and `min_bytes`.

use tokio::sync::watch;
use weir_metrics::Sharded;

pub(super) use FetchInterrupt as Waiting;

/// Lets the server interrupt all waiting fetches.
#[derive(Debug, Default)]
pub(crate) struct FetchInterrupter(Sharded<Signals>);

/// Sharded by thread, because each fetch that subscribes writes to them.
#[derive(Debug, Default)]
struct Signals {
    draining: watch::Sender<bool>,
    /// Grows when requests wait for memory.
    pressure: watch::Sender<u64>,
}

/// One fetch's subscription to interrupts.
pub(super) struct FetchInterrupt {
    draining: watch::Receiver<bool>,
    /// Of a request that is worth its memory.
    pressure: Option<watch::Receiver<u64>>,
}

impl FetchInterrupter {
    /// The server stops: all are answered.
    pub(super) fn drain(&self) {
        for signals in self.0.iter() {
            signals.draining.send_replace(true);
        }
    }

    /// Memory for requests is short: large ones are answered.
    pub(super) fn press(&self) {
        for signals in self.0.iter() {
            signals.pressure.send_modify(|times| *times += 1);
        }
    }

    /// From now on; `large`: the request holds memory that others may need.
    pub(super) fn wait(&self, large: bool) -> FetchInterrupt {
        let signals = self.0.local();
        FetchInterrupt {
            draining: signals.draining.subscribe(),
            pressure: large.then(|| signals.pressure.subscribe()),
        }
    }
}

impl FetchInterrupt {
    /// Comes back when there is no more waiting.
    pub(super) async fn over(&mut self) {
        let FetchInterrupt { draining, pressure } = self;
        let pressed = async {
            match pressure {
                Some(pressure) => _ = pressure.changed().await,
                None => std::future::pending().await,
            }
        };
        // An error means that the server is gone.
        tokio::select! {
            _ = draining.wait_for(|draining| *draining) => {}
            () = pressed => {}
        }
    }
}
