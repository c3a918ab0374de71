//! A Kafka-compatible broker for a test, on a free port of the loopback. It keeps its data in memory, and stops when it is
//! dropped, or with this process, however that ends.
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
/// Until a broker that was told to stop is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two looks at the broker.
const PAUSE: Duration = Duration::from_millis(1);

/// One at a time: a process that begins while another thread unpacks the binary would keep that from being started.
static LAUNCHING: Mutex<()> = Mutex::new(());

/// Starts a broker; it serves when this returns.
///
/// # Panics
///
/// Where it does not start, with its log.
#[must_use = "the broker stops when it is dropped"]
pub fn start() -> Weir {
    match Settings::new().start() {
        Ok(weir) => weir,
        Err(error) => panic!("{error}"),
    }
}

/// What a broker is started with.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    binary: Option<PathBuf>,
    arguments: Vec<String>,
}

impl Settings {
    /// The defaults.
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

    /// The path of the broker's binary. Without it, the binary is the one that `WEIR_BIN` names, the one in this package, or the one
    /// on `PATH`.
    #[must_use]
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }

    /// Starts a broker; it serves when this returns.
    ///
    /// # Errors
    ///
    /// Where there is no binary, or the broker does not serve; the error has its log.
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
            // Ctrl-C ends the tests, whose last steps may still need the broker.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(output.writer().map_err(StartError::System)?)
            .stderr(output.writer().map_err(StartError::System)?)
            .spawn()
            .map_err(StartError::System)
    }
}

/// Why there is no broker.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// There is no binary; the text says where it was looked for.
    NoBinary(String),
    /// The system refused a file or a process.
    System(io::Error),
    /// The broker ended, and printed this.
    Ended(ExitStatus, String),
    /// The broker does not serve in time, and printed this.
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

/// A broker that runs, until this is dropped.
#[derive(Debug)]
pub struct Weir {
    /// It stops when its standard input closes, of which this process holds the other end.
    process: Child,
    output: Output,
    bootstrap_servers: String,
    admin_url: String,
}

impl Weir {
    /// What clients take as `bootstrap.servers`: `127.0.0.1:PORT`.
    #[must_use]
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Where `/readyz` and `/metrics` are.
    #[must_use]
    pub fn admin_url(&self) -> &str {
        &self.admin_url
    }

    /// The number of its process.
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
                // It may end at this moment.
                let _ = self.process.kill();
                let _ = self.process.wait();
                return;
            }
            sleep(PAUSE);
        }
    }
}

/// The addresses in the line that says that the broker serves, once it is whole.
fn ready(log: &str) -> Option<(&str, &str)> {
    let line = log
        .split_inclusive('\n')
        .find(|line| line.starts_with("weir ready ") && line.ends_with('\n'))?;
    let word = |name| line.split_whitespace().find_map(|word| word.strip_prefix(name));
    Some((word("kafka=")?, word("admin=")?))
}
