//! Opens and closes connections at a fixed rate, as background noise for a well-behaved client.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::Problem;
use super::admin::Admin;

/// What each connection does.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Kind {
    /// Connects and disconnects without a request
    Connect,
    /// Sends a malformed frame and waits for the broker to disconnect
    Malformed,
    /// Sends an `ApiVersions` request
    Harmless,
}

/// Options of `noise`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The broker's address
    #[arg(long)]
    server: String,
    /// What each connection does
    #[arg(long)]
    kind: Kind,
    /// Connections per second
    #[arg(long)]
    rate: f64,
    /// Duration in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
}

#[derive(Debug, Serialize)]
pub(super) struct Report {
    connections: u64,
    seconds: f64,
}

impl Options {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let began = Instant::now();
        let every = Duration::from_secs_f64(1.0 / self.rate);
        let mut connections = 0;
        while began.elapsed().as_secs_f64() < self.seconds {
            self.connect_once()?;
            connections += 1;
            std::thread::sleep((every * connections).saturating_sub(began.elapsed()));
        }
        let seconds = began.elapsed().as_secs_f64();
        Ok(Report {
            connections: connections.into(),
            seconds,
        })
    }

    fn connect_once(&self) -> Result<(), Problem> {
        /// A valid frame size followed by an unknown API key.
        const NOT_A_REQUEST: [u8; 14] = [0, 0, 0, 10, 0x7f, 0xff, 0, 1, 0, 0, 0, 1, 0xff, 0xff];
        match self.kind {
            Kind::Connect => drop(TcpStream::connect(&self.server)?),
            Kind::Harmless => Admin::connect(&self.server)?.api_versions()?,
            Kind::Malformed => {
                let mut stream = TcpStream::connect(&self.server)?;
                stream.write_all(&NOT_A_REQUEST)?;
                // Wait for the broker to close or reset the connection.
                let _ = stream.read(&mut [0]);
            }
        }
        Ok(())
    }
}
