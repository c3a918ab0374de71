//! Sends a request to a single broker without retries, or to the brokers of a cluster until one can serve it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{ClientError, Connection};
use crate::cluster::MAX_WAIT;

const RETRY_BACKOFF: Duration = Duration::from_millis(5);

/// Connections to running brokers.
#[derive(Debug)]
pub struct Brokers(Vec<Connection>);

impl Brokers {
    pub fn open(addresses: impl IntoIterator<Item = SocketAddr>) -> Result<Self, ClientError> {
        let connections: Result<_, _> = addresses.into_iter().map(Connection::open).collect();
        connections.map(Brokers)
    }

    /// Tries the brokers in rotation while they return retriable errors, starting with the last one that responded.
    pub fn call<T>(&mut self, ask: impl FnMut(&mut Connection) -> Result<T, ClientError>) -> Result<T, ClientError> {
        self.call_until(ask, |_| true)
    }

    /// Like [`Brokers::call`], but also retries until `is_good` accepts the response, for state that takes time to
    /// propagate. Returns the last response on timeout.
    pub fn call_until<T>(
        &mut self,
        mut request: impl FnMut(&mut Connection) -> Result<T, ClientError>,
        is_good: impl Fn(&T) -> bool,
    ) -> Result<T, ClientError> {
        let started = Instant::now();
        loop {
            let response = request(&mut self.0[0]);
            let is_final = response
                .as_ref()
                .map_or_else(|problem| !problem.is_retriable(), &is_good);
            if is_final || self.0.len() == 1 || started.elapsed() > MAX_WAIT {
                return response;
            }
            self.0.rotate_left(1);
            std::thread::sleep(RETRY_BACKOFF);
        }
    }
}
