//! A background task that shutdown stops and waits for.

use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(crate) struct BackgroundTask {
    stop_tx: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl BackgroundTask {
    /// `spawn` starts a task that ends after the receiver completes.
    pub(crate) fn start(spawn: impl FnOnce(oneshot::Receiver<()>) -> JoinHandle<()>) -> Self {
        let (stop_tx, stop_rx) = oneshot::channel();
        let task = spawn(stop_rx);
        BackgroundTask { stop_tx, task }
    }

    pub(crate) async fn stop(self) {
        drop(self.stop_tx);
        let _ = self.task.await;
    }
}
