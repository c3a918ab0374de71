//! Waits for sockets with epoll. A timerfd paces requests, because epoll's own timeout has only milliseconds.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Result;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime};

use super::connection::Connection;
use super::engine::{POLL_TIMEOUT, ReadyConnection, timespec};

/// Maximum events per `epoll_wait`.
const MAX_EPOLL_EVENTS: usize = 256;
/// The timer's token. A connection's is its index.
const TIMER_TOKEN: u64 = u64::MAX;

pub(super) struct Poller {
    epoll: OwnedFd,
    timer: OwnedFd,
    events: Vec<Event>,
}

impl Poller {
    pub(super) fn new(connections: &[Connection]) -> Result<Self> {
        // With the default timer slack, each wait ends up to 50 µs late.
        let _ = rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1));
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        for (index, connection) in connections.iter().enumerate() {
            let token = EventData::new_u64(index as u64);
            epoll::add(&epoll, connection.stream.socket(), token, EventFlags::IN)?;
        }
        let timer = timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK,
        )?;
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER_TOKEN), EventFlags::IN)?;
        let events = Vec::with_capacity(MAX_EPOLL_EVENTS);
        Ok(Poller { epoll, timer, events })
    }

    /// Applies a change of [`Connection::wants_write`].
    pub(super) fn update(&self, index: usize, connection: &Connection) -> Result<()> {
        let mut flags = EventFlags::IN;
        flags.set(EventFlags::OUT, connection.wants_write);
        let token = EventData::new_u64(index as u64);
        epoll::modify(&self.epoll, connection.stream.socket(), token, flags)
    }

    /// Waits until a connection is ready or a request is `due`, at most for [`POLL_TIMEOUT`].
    pub(super) fn wait(
        &mut self,
        _: &[Connection],
        due: Option<Instant>,
        ready: &mut Vec<ReadyConnection>,
    ) -> Result<()> {
        if let Some(due) = due {
            let left = due.saturating_duration_since(Instant::now());
            let once = Itimerspec {
                it_interval: timespec(Duration::ZERO),
                // Zero would disarm the timer.
                it_value: timespec(left.max(Duration::from_nanos(1))),
            };
            // This also clears the last expiration.
            timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
        }
        epoll::wait(
            &self.epoll,
            spare_capacity(&mut self.events),
            Some(&timespec(POLL_TIMEOUT)),
        )?;
        let sockets = self.events.drain(..).filter(|event| event.data.u64() != TIMER_TOKEN);
        ready.extend(sockets.map(|Event { flags, data, .. }| ReadyConnection {
            index: data.u64() as usize,
            is_readable: flags.contains(EventFlags::IN),
            is_broken: flags.intersects(EventFlags::ERR | EventFlags::HUP),
        }));
        Ok(())
    }
}
