//! The durable floor: a lower bound for a broker that acknowledges, and shows to consumers, only what is synced. It does
//! its work per commit round, not per batch.
//!
//! One event loop copies each batch into its partition's tail in memory ([`partition`]) and into the next frame of the
//! ring ([`commit`]). One frame is being written at a time; whatever arrives meanwhile forms the next. A background
//! thread moves the tails to the partitions' files in chunks ([`writer`]).
//!
//! The ring is never read, so there is no recovery. Sends block, so a client that stops reading stops the server. A
//! failed write to the disk ends it.

mod commit;
mod connection;
mod partition;
#[cfg(test)]
mod tests;
mod writer;

use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;

use super::request::ConnectionError;
use super::topics::Topics;
use commit::Committer;
use connection::Connection;
use partition::Partition;

pub(super) const RING_BYTES: usize = 256 << 20;
const MAX_EVENTS: usize = 256;
/// How often waiting fetches are checked for their deadline if nothing is committed.
const FETCH_CHECK_INTERVAL: Duration = Duration::from_millis(100);
// A connection's token is its index.
const LISTENER_TOKEN: u64 = u64::MAX;
const COMMIT_TOKEN: u64 = u64::MAX - 1;

pub(super) struct Server {
    listener: TcpListener,
    epoll: OwnedFd,
    topics: Topics<Partition>,
    committer: Committer,
    connections: Vec<Option<Connection>>,
    /// Whether a produce request has arrived since the last commit started.
    needs_commit: bool,
    fetches_checked: Instant,
}

impl Server {
    /// Creates the ring in `directory`.
    pub(super) fn new(listener: TcpListener, directory: &Path, ring_bytes: usize) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let server = Self {
            listener,
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            topics: Topics::new(directory.to_owned()),
            committer: Committer::new(directory, ring_bytes)?,
            connections: Vec::new(),
            needs_commit: false,
            fetches_checked: Instant::now(),
        };
        server.watch(&server.listener, LISTENER_TOKEN, EventFlags::IN)?;
        // Edge-triggered, so that the counter need not be read.
        server.watch(server.committer.signal(), COMMIT_TOKEN, EventFlags::IN | EventFlags::ET)?;
        Ok(server)
    }

    /// Serves until an error occurs that is not a single connection's.
    pub(super) fn run(mut self) -> io::Result<()> {
        let timeout = Timespec::try_from(FETCH_CHECK_INTERVAL).map_err(io::Error::other)?;
        let mut events = Vec::with_capacity(MAX_EVENTS);
        loop {
            match epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&timeout)) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            for event in events.drain(..) {
                match event.data.u64() {
                    LISTENER_TOKEN => self.accept()?,
                    COMMIT_TOKEN if self.committer.try_finish()? => self.on_committed()?,
                    COMMIT_TOKEN => {}
                    index => self.receive(index as usize)?,
                }
            }
            self.start_commit()?;
            if self.fetches_checked.elapsed() >= FETCH_CHECK_INTERVAL {
                self.check_fetches();
            }
        }
    }

    fn watch(&self, source: impl AsFd, token: u64, flags: EventFlags) -> io::Result<()> {
        Ok(epoll::add(&self.epoll, source, EventData::new_u64(token), flags)?)
    }

    /// Accepts all pending connections, because one per round would keep the last waiting under load.
    fn accept(&mut self) -> io::Result<()> {
        loop {
            match self.listener.accept() {
                Ok((stream, _)) => self.add(stream)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    fn add(&mut self, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let index = self.connections.iter().position(Option::is_none).unwrap_or_else(|| {
            self.connections.push(None);
            self.connections.len() - 1
        });
        self.watch(&stream, index as u64, EventFlags::IN)?;
        self.connections[index] = Some(Connection::new(stream, self.committer.max_read()));
        Ok(())
    }

    fn receive(&mut self, index: usize) -> io::Result<()> {
        if !self.committer.has_room() {
            self.start_commit()?;
        }
        if !self.committer.has_room() {
            self.committer.finish()?;
            self.on_committed()?;
        }
        with_connection(&mut self.connections[index], |connection| {
            let received = connection.receive(&self.topics, &mut self.committer);
            self.needs_commit |= connection.awaits_commit();
            received
        });
        Ok(())
    }

    fn start_commit(&mut self) -> io::Result<()> {
        if self.needs_commit && self.committer.try_start()? {
            self.needs_commit = false;
            self.connections
                .iter_mut()
                .flatten()
                .for_each(Connection::on_commit_started);
        }
        Ok(())
    }

    /// Starts the next commit before it serves the consumers, so that the disk works meanwhile.
    fn on_committed(&mut self) -> io::Result<()> {
        for slot in &mut self.connections {
            with_connection(slot, Connection::acknowledge);
        }
        self.start_commit()?;
        self.check_fetches();
        Ok(())
    }

    fn check_fetches(&mut self) {
        self.fetches_checked = Instant::now();
        for slot in &mut self.connections {
            with_connection(slot, |connection| connection.check_fetch(&self.topics));
        }
    }
}

/// Runs `action` if the slot has a connection, and closes the connection if that fails.
fn with_connection(slot: &mut Option<Connection>, action: impl FnOnce(&mut Connection) -> Result<(), ConnectionError>) {
    if let Some(Err(problem)) = slot.as_mut().map(action) {
        problem.log_first();
        *slot = None;
    }
}
