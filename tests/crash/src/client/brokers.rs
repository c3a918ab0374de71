//! Who is asked: one broker, which has to answer at once, or of a cluster whichever can.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{ClientError, Connection};
use crate::cluster::PATIENCE;

const PAUSE: Duration = Duration::from_millis(5);

/// Connections to brokers that all run.
#[derive(Debug)]
pub struct Brokers(Vec<Connection>);

impl Brokers {
    /// Connects to each.
    pub fn open(addresses: impl IntoIterator<Item = SocketAddr>) -> Result<Self, ClientError> {
        let connections: Result<_, _> = addresses.into_iter().map(Connection::open).collect();
        connections.map(Brokers)
    }

    /// Asks one after the other while they say that it is not theirs to answer, or not yet; first who answered last.
    pub fn ask<T>(&mut self, ask: impl FnMut(&mut Connection) -> Result<T, ClientError>) -> Result<T, ClientError> {
        self.ask_until(ask, |_| true)
    }

    /// As [`Brokers::ask`], for what a node learns from others after a while. An answer that stays bad is returned in the end.
    pub fn ask_until<T>(
        &mut self,
        mut ask: impl FnMut(&mut Connection) -> Result<T, ClientError>,
        is_good: impl Fn(&T) -> bool,
    ) -> Result<T, ClientError> {
        let begun = Instant::now();
        loop {
            let answer = ask(&mut self.0[0]);
            let is_final = answer.as_ref().map_or_else(|problem| !problem.is_retriable(), &is_good);
            if is_final || self.0.len() == 1 || begun.elapsed() > PATIENCE {
                return answer;
            }
            self.0.rotate_left(1);
            std::thread::sleep(PAUSE);
        }
    }
}
