//! The floor: a minimal Kafka server whose cost is a lower bound for any broker on this machine. One blocking thread
//! per connection reads frames, checks each batch's CRC, assigns its offset, appends it to the partition's file and
//! responds. Fetches use `sendfile`. There is no fsync, recovery, replication, deduplication or authorization. Files of
//! an earlier run are overwritten.
//!
//! With `--durable` it is the [`durable`] floor instead, which acknowledges only what is synced.

mod admin;
mod connection;
mod durable;
mod fetch;
mod index;
mod metadata;
mod partition;
mod produce;
mod request;
pub(crate) mod ring;
mod topics;

use std::error::Error;
use std::io::{self, Write as _, stdout};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use connection::Connection;
use partition::Partition;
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
    /// Acknowledge after one direct, synced write per commit round, and write partition files in the background
    #[arg(long)]
    durable: bool,
}

/// Serves until it is killed.
pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    raise_open_files()?;
    std::fs::create_dir_all(&options.data_dir)
        .map_err(|error| format!("cannot create {}: {error}", options.data_dir.display()))?;
    let listener =
        TcpListener::bind(&options.listen).map_err(|error| format!("cannot listen on {}: {error}", options.listen))?;
    let ready = format!("floor ready kafka={}", listener.local_addr()?);
    if options.durable {
        let directory = options.data_dir.display();
        let server = durable::Server::new(listener, &options.data_dir, durable::RING_BYTES)
            .map_err(|error| format!("cannot write with direct I/O in {directory}: {error}"))?;
        writeln!(stdout(), "{ready}")?;
        return Ok(server.run()?);
    }
    let topics = Arc::new(Topics::new(options.data_dir.clone()));
    writeln!(stdout(), "{ready}")?;
    loop {
        let (stream, _) = listener.accept()?;
        let topics = Arc::clone(&topics);
        thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(move || serve(stream, topics))?;
    }
}

fn serve(stream: TcpStream, topics: Arc<Topics<Partition>>) {
    if let Err(problem) = Connection::new(stream, topics).and_then(Connection::serve) {
        problem.log_first();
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
