//! The floor: a minimal Kafka server whose cost is a lower bound for any broker on this machine. One blocking thread
//! per connection reads frames, checks each batch's CRC, assigns its offset, appends it to the partition's file and
//! responds. Fetches use `sendfile`. There is no fsync, recovery, replication, deduplication or authorization. Files of
//! an earlier run are overwritten.
//!
//! With `--durable` it measures the cost of durability instead: a connection writes all requests that have arrived to a
//! [`ring`] with one synced write, and then responds. It writes nothing else, so it cannot serve fetches.

mod admin;
mod connection;
mod fetch;
mod metadata;
mod partition;
mod produce;
pub(crate) mod ring;
mod topics;

use std::error::Error;
use std::io::{self, Write as _, stdout};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Once};
use std::thread;

use connection::{Connection, ConnectionError};
use ring::Ring;
use rustix::net::sockopt::set_socket_send_buffer_size;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use topics::Topics;

/// Connection threads get a small stack: they hold no large arrays, and ten thousand must fit.
const STACK_BYTES: usize = 256 * 1024;

/// The socket send buffer in bytes, which the kernel doubles. With auto-tuning (up to 4 MB), sender and receiver run on
/// different cores and exchange cold memory, which costs CPU and throughput. 32 KiB would be less than two loopback
/// segments, so each would wait for a delayed ACK.
const SEND_BUFFER: usize = 131_072;

/// Options of `floor`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Listen address
    #[arg(long, default_value = "127.0.0.1:0")]
    listen: String,
    /// Directory for partition files; created if missing
    #[arg(long)]
    data_dir: PathBuf,
    /// Respond after one direct, synced write per round of requests; write nothing else and serve no fetches
    #[arg(long)]
    durable: bool,
}

/// Serves until it is killed.
pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    raise_open_files()?;
    std::fs::create_dir_all(&options.data_dir)
        .map_err(|error| format!("cannot create {}: {error}", options.data_dir.display()))?;
    let ring = options.durable.then(|| Ring::create(&options.data_dir)).transpose();
    let ring = ring.map_err(|error| {
        format!(
            "cannot write with direct I/O in {}: {error}",
            options.data_dir.display()
        )
    })?;
    let topics = Arc::new(Topics::new(options.data_dir.clone(), ring));
    let listener =
        TcpListener::bind(&options.listen).map_err(|error| format!("cannot listen on {}: {error}", options.listen))?;
    writeln!(stdout(), "floor ready kafka={}", listener.local_addr()?)?;
    loop {
        let (stream, _) = listener.accept()?;
        let topics = Arc::clone(&topics);
        thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(move || serve(stream, topics))?;
    }
}

/// Serves one connection. Only the first protocol error in the process is logged, because a flood of them would be
/// costly.
fn serve(stream: TcpStream, topics: Arc<Topics>) {
    static LOG_ERROR_ONCE: Once = Once::new();
    match Connection::new(stream, topics).and_then(Connection::serve) {
        Ok(()) | Err(ConnectionError::Io(_)) => {}
        Err(problem) => LOG_ERROR_ONCE.call_once(|| eprintln!("weir-bench floor: closed a connection: {problem}")),
    }
}

/// Limits the data in flight on a socket.
pub(crate) fn set_send_buffer(stream: &TcpStream) -> io::Result<()> {
    Ok(set_socket_send_buffer_size(stream, SEND_BUFFER)?)
}

/// Raises the open-file limit to the maximum, because each connection and partition needs a descriptor.
fn raise_open_files() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    )?)
}
