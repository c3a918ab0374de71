//! Waits for downloads from the remote store.

use std::sync::Arc;
use std::task::{Wake, Waker};

use kafka_protocol::ResponseError;
use tokio::sync::Notify;

use crate::share::Refused;

/// The downloads that one task has asked for.
#[derive(Default)]
pub(super) struct Downloads(Notify);

impl Downloads {
    /// To be passed to the reads.
    pub(super) fn waker(self: &Arc<Self>) -> Waker {
        self.clone().into()
    }

    /// Completes once a download has ended since the last call. An overloaded reader starts none, so bound the wait.
    pub(super) async fn ended(&self) {
        self.0.notified().await;
    }
}

impl Wake for Downloads {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// What a consumer is told, and retries. The cause is in the broker's log and health.
pub(super) fn store_failed() -> Refused {
    Refused::new(
        ResponseError::KafkaStorageError,
        "The broker cannot read the records from the remote store.",
    )
}
