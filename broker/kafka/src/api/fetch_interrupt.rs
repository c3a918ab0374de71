//! Ends the wait of a fetch early, on shutdown or under memory pressure.
//!
//! Invariant: an interrupted fetch returns the data that is available. The protocol allows that at any time, regardless of
//! `max_wait_ms` and `min_bytes`.

use tokio::sync::watch;
use weir_metrics::Sharded;

/// Lets the server interrupt all waiting fetches.
#[derive(Debug, Default)]
pub(crate) struct FetchInterrupter(Sharded<Signals>);

/// The channels that interrupt fetches. Sharded by thread, because subscribing to a channel writes to it.
#[derive(Debug, Default)]
struct Signals {
    draining: watch::Sender<bool>,
    /// Incremented whenever requests are waiting for memory.
    pressure: watch::Sender<u64>,
}

/// One fetch's subscription to interrupts.
pub(super) struct FetchInterrupt {
    draining: watch::Receiver<bool>,
    /// Set only for large requests.
    pressure: Option<watch::Receiver<u64>>,
}

impl FetchInterrupter {
    /// Interrupts all fetches, for shutdown.
    pub(super) fn interrupt_all(&self) {
        for signals in self.0.iter() {
            signals.draining.send_replace(true);
        }
    }

    /// Interrupts the large fetches, to free request memory.
    pub(super) fn signal_memory_pressure(&self) {
        for signals in self.0.iter() {
            signals.pressure.send_modify(|times| *times += 1);
        }
    }

    /// Subscribes to interrupts. A `large` request is also interrupted under memory pressure.
    pub(super) fn subscribe(&self, large: bool) -> FetchInterrupt {
        let signals = self.0.local();
        FetchInterrupt {
            draining: signals.draining.subscribe(),
            pressure: large.then(|| signals.pressure.subscribe()),
        }
    }
}

impl FetchInterrupt {
    /// Completes when the fetch must stop waiting.
    pub(super) async fn triggered(&mut self) {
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
