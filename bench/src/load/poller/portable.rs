//! Waits for sockets with `poll`, whose timeout has only milliseconds.
//!
//! A late request would count as the broker's latency, so a paced load spins for the last fraction of a millisecond.

use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Result;

use super::connection::Connection;
use super::engine::{POLL_TIMEOUT, ReadyConnection, timespec};

/// Has no state: every wait passes all sockets to the kernel.
pub(super) struct Poller;

impl Poller {
    pub(super) fn new(_: &[Connection]) -> Result<Self> {
        Ok(Poller)
    }

    pub(super) fn update(&self, _: usize, _: &Connection) -> Result<()> {
        Ok(())
    }

    /// Waits until a connection is ready or a request is `due`, at most for [`POLL_TIMEOUT`].
    pub(super) fn wait(
        &mut self,
        connections: &[Connection],
        due: Option<Instant>,
        ready: &mut Vec<ReadyConnection>,
    ) -> Result<()> {
        let mut sockets: Vec<_> = connections.iter().map(interest).collect();
        let left = due.map_or(POLL_TIMEOUT, |due| {
            due.saturating_duration_since(Instant::now()).min(POLL_TIMEOUT)
        });
        let rounded_down = Duration::from_millis(left.as_millis() as u64);
        if poll(&mut sockets, Some(&timespec(rounded_down)))? == 0 {
            std::thread::yield_now();
        }
        let events = sockets.iter().map(PollFd::revents).enumerate();
        let events = events.filter(|(_, flags)| !flags.is_empty());
        ready.extend(events.map(|(index, flags)| ReadyConnection {
            index,
            is_readable: flags.contains(PollFlags::IN),
            is_broken: flags.intersects(PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL),
        }));
        Ok(())
    }
}

fn interest(connection: &Connection) -> PollFd<'_> {
    let mut flags = PollFlags::IN;
    flags.set(PollFlags::OUT, connection.wants_write);
    PollFd::new(connection.stream.socket(), flags)
}
