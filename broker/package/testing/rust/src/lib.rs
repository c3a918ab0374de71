//! Starts a Kafka-compatible broker for a test, on a free loopback port. The broker keeps its data in memory, and stops
//! when its handle is dropped or this process exits for any reason.
//!
//! ```no_run
//! let weir = weir_testing::start();
//! println!("bootstrap.servers={}", weir.bootstrap_servers());
//! ```

mod binary;
mod output;

use std::fmt::Display;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use output::Output;

const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a graceful shutdown before killing the broker.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval during startup and shutdown.
const PAUSE: Duration = Duration::from_millis(1);

/// Serializes launches. A process forked while another thread unpacks the binary would hold it open for writing, which
/// prevents executing it.
static LAUNCHING: Mutex<()> = Mutex::new(());

/// Starts a broker and waits until it is ready.
///
/// # Panics
///
/// If the broker fails to start. The message includes its log.
#[must_use = "the broker stops when it is dropped"]
pub fn start() -> Weir {
    match Settings::new().start() {
        Ok(weir) => weir,
        Err(error) => panic!("{error}"),
    }
}

/// A builder for a broker with custom settings.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    binary: Option<PathBuf>,
    arguments: Vec<String>,
}

impl Settings {
    /// Returns the default settings.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets one of the broker's settings, by Kafka's name: `set("num.partitions", 3)`.
    #[must_use]
    pub fn set(mut self, name: &str, value: impl Display) -> Self {
        self.arguments.extend(["--set".to_owned(), format!("{name}={value}")]);
        self
    }

    /// Sets the path of the broker binary. The default is `WEIR_BIN`, then the binary bundled in this package, then
    /// `weir` on `PATH`.
    #[must_use]
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }

    /// Starts a broker and waits until it is ready.
    ///
    /// # Errors
    ///
    /// If no binary is found, or the broker does not become ready. The error then includes its log.
    pub fn start(&self) -> Result<Weir, StartError> {
        let output = Output::new().map_err(StartError::System)?;
        let process = self.launch(&output)?;
        let mut weir = Weir {
            process,
            output,
            bootstrap_servers: String::new(),
            admin_url: String::new(),
        };
        weir.await_ready()?;
        Ok(weir)
    }

    fn launch(&self, output: &Output) -> Result<Child, StartError> {
        let _one_at_a_time = LAUNCHING.lock().unwrap_or_else(PoisonError::into_inner);
        Command::new(binary::find(self.binary.as_deref())?)
            .args(["serve", "--ephemeral", "--stop-with-stdin"])
            .args(&self.arguments)
            // A separate process group keeps Ctrl-C from stopping the broker, which the tests' cleanup may still need.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(output.writer().map_err(StartError::System)?)
            .stderr(output.writer().map_err(StartError::System)?)
            .spawn()
            .map_err(StartError::System)
    }
}

/// Why the broker failed to start.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// No binary was found. The message names the locations searched.
    NoBinary(String),
    /// Creating a file or the process failed.
    System(io::Error),
    /// The broker exited during startup. Contains its exit status and log.
    Ended(ExitStatus, String),
    /// The broker did not become ready in time. Contains its log.
    Late(String),
}

impl Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StartError::NoBinary(text) => f.write_str(text),
            StartError::System(error) => write!(f, "cannot start the broker: {error}"),
            StartError::Ended(status, log) => write!(f, "weir exited during startup: {status}\n{log}"),
            StartError::Late(log) => write!(f, "weir is not ready after {START_TIMEOUT:?}:\n{log}"),
        }
    }
}

impl std::error::Error for StartError {}

/// A running broker, stopped on drop.
#[derive(Debug)]
pub struct Weir {
    /// The broker stops when this process closes the pipe to its stdin.
    process: Child,
    output: Output,
    bootstrap_servers: String,
    admin_url: String,
}

impl Weir {
    /// The value for a client's `bootstrap.servers`: `127.0.0.1:PORT`.
    #[must_use]
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// The base URL of `/readyz` and `/metrics`.
    #[must_use]
    pub fn admin_url(&self) -> &str {
        &self.admin_url
    }

    /// The broker's process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Everything that the broker has printed so far.
    #[must_use]
    pub fn log(&self) -> String {
        self.output.read()
    }

    fn await_ready(&mut self) -> Result<(), StartError> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let ended = self.process.try_wait().map_err(StartError::System)?;
            let log = self.log();
            if let Some((kafka, admin)) = ready(&log) {
                (self.bootstrap_servers, self.admin_url) = (kafka.to_owned(), format!("http://{admin}"));
                return Ok(());
            }
            match ended {
                Some(status) => return Err(StartError::Ended(status, log)),
                None if Instant::now() > deadline => return Err(StartError::Late(log)),
                None => sleep(PAUSE),
            }
        }
    }
}

impl Drop for Weir {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let deadline = Instant::now() + STOP_TIMEOUT;
        while matches!(self.process.try_wait(), Ok(None)) {
            if Instant::now() > deadline {
                // Ignore errors: the process may have just exited.
                let _ = self.process.kill();
                let _ = self.process.wait();
                return;
            }
            sleep(PAUSE);
        }
    }
}

/// Parses the Kafka and admin addresses from the ready line, once that line is complete.
fn ready(log: &str) -> Option<(&str, &str)> {
    let line = log
        .split_inclusive('\n')
        .find(|line| line.starts_with("weir ready ") && line.ends_with('\n'))?;
    let word = |name| line.split_whitespace().find_map(|word| word.strip_prefix(name));
    Some((word("kafka=")?, word("admin=")?))
}
