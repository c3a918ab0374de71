//! The blocked commands that other nodes have forwarded to this one.
//!
//! A connection over a failed link stays open here after the other node has closed it, and an element that is popped for it is lost.
//! So a wait also ends when that link stalls, or when the other node cancels it over a new connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::GatewayState;

/// A client of another node. It has at most one wait.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RemoteClient {
    pub(super) node: i32,
    pub(super) id: i64,
}

/// Each sender cancels a wait, and is closed when the wait has ended.
#[derive(Default)]
pub(super) struct ForwardedWaits(Mutex<HashMap<RemoteClient, watch::Sender<bool>>>);

impl ForwardedWaits {
    /// After this returns, no further element is popped for the client's earlier command.
    pub(super) async fn cancel(&self, client: RemoteClient) {
        let wait = self.0.lock().get(&client).cloned();
        if let Some(wait) = wait {
            wait.send_replace(true);
            wait.closed().await;
        }
    }
}

/// A registration in [`ForwardedWaits`]. Drop it only after the command has left its queue.
pub(super) struct ForwardedWait {
    gateway: Arc<GatewayState>,
    client: RemoteClient,
    connected_at: Instant,
    is_cancelled: watch::Receiver<bool>,
}

impl ForwardedWait {
    pub(super) fn register(gateway: Arc<GatewayState>, client: RemoteClient, connected_at: Instant) -> Self {
        let (sender, is_cancelled) = watch::channel(false);
        gateway.forwarded_waits.0.lock().insert(client, sender);
        ForwardedWait {
            gateway,
            client,
            connected_at,
            is_cancelled,
        }
    }

    pub(super) async fn cancelled(&mut self) {
        _ = self.is_cancelled.wait_for(|it| *it).await;
    }

    /// Whether the other node may have stopped reading from the connection.
    pub(super) fn is_abandoned(&self) -> bool {
        let cluster = self.gateway.cluster.as_ref();
        let is_replaced = self.is_cancelled.has_changed().is_err();
        *self.is_cancelled.borrow()
            || is_replaced
            || cluster.is_some_and(|it| it.has_stalled_since(self.client.node, self.connected_at))
    }
}

impl Drop for ForwardedWait {
    fn drop(&mut self) {
        let mut waits = self.gateway.forwarded_waits.0.lock();
        let own = waits.get(&self.client).map(watch::Sender::subscribe);
        if own.is_some_and(|it| it.same_channel(&self.is_cancelled)) {
            waits.remove(&self.client);
        }
    }
}
