//! Waits for downloads from the remote store.

use std::sync::Arc;
use std::task::{Wake, Waker};

use kafka_protocol::ResponseError;
use tokio::sync::Notify;

use crate::share::Refused;

/// Wakes a task when a download that the task has requested finishes.
#[derive(Default)]
pub(super) struct DownloadNotifier(Notify);

impl DownloadNotifier {
    /// Returns the waker to pass to tiered reads.
    pub(super) fn waker(self: &Arc<Self>) -> Waker {
        self.clone().into()
    }

    /// Completes after a download has finished since the last call. Use a timeout, because a tiered read starts no
    /// download under overload.
    pub(super) async fn wait(&self) {
        self.0.notified().await;
    }
}

impl Wake for DownloadNotifier {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// The retriable error that consumers get. The cause appears in the broker's log and health report.
pub(super) fn remote_store_error() -> Refused {
    Refused::new(
        ResponseError::KafkaStorageError,
        "The broker cannot read the records from the remote store.",
    )
}
