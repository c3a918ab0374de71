//! Brokers that accept connections but do not respond, such as a paused process.
//!
//! A slow response is no reason to give up, because the request may still take effect. The client stops waiting only if
//! the broker completes no handshake and another broker no longer lists it in Metadata.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Weak;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weir_settings::HostPort;

use super::{Cluster, broker_list_request};
use crate::connection::Connection;
use crate::error::ClientError;

/// The delay before trying the next bootstrap address or probing another broker.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) const HUNG_REASON: &str = "it does not respond, although other brokers do";

/// Detects a hung broker for the requests on one connection.
#[derive(Debug)]
pub(crate) struct Watchdog {
    cluster: Weak<Cluster>,
    /// The watched broker's id; `None` for a bootstrap connection, whose requests any broker can answer.
    id: Option<i32>,
    address: HostPort,
    /// Lets only one waiting request probe at a time.
    probing: tokio::sync::Mutex<()>,
}

impl Watchdog {
    /// Completes if the broker is hung. `max_wait` is how long it may legitimately delay its response. Boxed, because
    /// probes are requests too.
    pub(crate) fn wait_until_hung(&self, max_wait: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            sleep(max_wait.min(PROBE_TIMEOUT) + PROBE_INTERVAL).await;
            let _probing = self.probing.lock().await;
            while let Some(cluster) = self.cluster.upgrade() {
                cluster.wait_until_unlisted(self.id, &self.address).await;
                let handshake = cluster.open_connection(self.id, &self.address, self.address.to_string());
                if timeout(PROBE_TIMEOUT, handshake).await.is_err() {
                    return;
                }
            }
            std::future::pending().await
        })
    }
}

impl Cluster {
    pub(super) fn watchdog(&self, id: Option<i32>, address: &HostPort) -> Option<Watchdog> {
        // A bootstrap connection over a custom transport gets no watchdog: reconnecting would reach the same broker.
        (id.is_some() || self.transport.is_none()).then(|| Watchdog {
            cluster: self.weak_self.clone(),
            id,
            address: address.clone(),
            probing: tokio::sync::Mutex::default(),
        })
    }

    /// Returns when a broker at another address responds, and does not list broker `id`.
    pub(super) async fn wait_until_unlisted(&self, id: Option<i32>, address: &HostPort) {
        // Use a dedicated connection, because a shared one may be busy with a long poll.
        let mut witness = None;
        for round in 0.. {
            sleep(PROBE_INTERVAL).await;
            let mut others = self.nodes().await;
            // If Metadata lists only one broker, do not probe it: it may be the watched bootstrap broker under another
            // address.
            let is_alone = id.is_none() && others.len() == 1;
            others.retain(|it| !is_alone && Some(it.id) != id && it.address != *address);
            let Some(other) = others.get(round % others.len().max(1)) else {
                continue;
            };
            let probe = async {
                let connection = match witness.take() {
                    Some(connection) => connection,
                    None => self
                        .open_connection(Some(other.id), &other.address, other.address.to_string())
                        .await
                        .ok()?
                        .ok()?,
                };
                let response = connection.call(&broker_list_request()).await.ok()?;
                witness = Some(connection);
                Some(response.brokers.iter().any(|it| Some(it.node_id.0) == id))
            };
            if timeout(PROBE_TIMEOUT, probe).await == Ok(Some(false)) {
                return;
            }
        }
    }

    /// Connects to the first address that responds, or returns the reason for each. The next is tried as soon as one fails or is slow.
    pub(super) async fn connect_first_reachable(
        &self,
        addresses: &[HostPort],
    ) -> Result<Result<Connection, Vec<String>>, ClientError> {
        let (mut untried, mut attempts) = (addresses.iter().enumerate(), Vec::new());
        let (mut reasons, mut next) = (vec![String::new(); addresses.len()], pin!(sleep(PROBE_INTERVAL)));
        loop {
            match untried.next() {
                Some((index, it)) => attempts.push((index, Box::pin(self.open_connection(None, it, it.to_string())))),
                None if attempts.is_empty() => return Ok(Err(reasons)),
                None => {}
            }
            next.as_mut().reset(Instant::now() + PROBE_INTERVAL);
            let first = poll_fn(|context| {
                for (index, attempt) in &mut attempts {
                    if let Poll::Ready(opened) = attempt.as_mut().poll(context) {
                        return Poll::Ready(Some((*index, opened)));
                    }
                }
                next.as_mut().poll(context).map(|()| None)
            });
            let Some((index, opened)) = first.await else { continue };
            attempts.retain(|it| it.0 != index);
            match opened? {
                Ok(connection) => return Ok(Ok(connection.with_watchdog(self.watchdog(None, &addresses[index])))),
                Err(found) => reasons[index] = found.reason,
            }
        }
    }
}
