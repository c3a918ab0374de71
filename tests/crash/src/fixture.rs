//! The fixture for single-broker tests: the binary, a temporary directory and failure reports.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use crate::binary;
use crate::broker_process::{Broker, BrokerOptions, start};
use crate::check::{Guarantee, ReadBack, Report, check};
use crate::ledger::Ledger;
use crate::summary::Durations;

/// A single broker's files, the workload's ledger, and the records read back so far. The files are kept if a test
/// fails.
#[derive(Debug)]
pub struct Fixture {
    binary: PathBuf,
    dir: Option<TempDir>,
    pub options: BrokerOptions,
    pub ledger: Arc<Ledger>,
    pub read_back: ReadBack,
    /// Startup times as measured by the test.
    pub restarts: Durations,
    /// Startup times as reported by the broker.
    pub ready_in: Durations,
}

impl Fixture {
    /// Prepares an empty broker. Its data goes to `data_dir`, or next to its log file.
    pub fn new(data_dir: Option<&Path>, settings: &[(&str, &str)], ledger: Ledger) -> Result<Self, String> {
        let io = |problem: std::io::Error| format!("cannot create the test directory: {problem}");
        let dir = tempfile::Builder::new().prefix("weir-crash-").tempdir().map_err(io)?;
        let options = BrokerOptions {
            data_dir: data_dir.map_or_else(|| dir.path().join("data"), Path::to_path_buf),
            boot_id_file: dir.path().join("boot_id"),
            log: dir.path().join("weir.log"),
            settings: settings
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            without_syncs: false,
            address_space_kib: None,
            open_files: None,
        };
        options.reboot().map_err(io)?;
        Ok(Fixture {
            binary: binary::weir()?,
            dir: Some(dir),
            options,
            ledger: Arc::new(ledger),
            read_back: ReadBack::new(),
            restarts: Durations::default(),
            ready_in: Durations::default(),
        })
    }

    /// Starts the broker and waits until it is ready.
    pub fn start(&mut self) -> Result<Broker, String> {
        let broker = start(&self.binary, &self.options)?.await_ready(&self.options)?;
        self.restarts.push(broker.started_in);
        self.ready_in.push(broker.ready_in);
        Ok(broker)
    }

    /// Starts the broker and kills it after a short delay, usually during recovery.
    pub fn start_and_kill(&self, after: std::time::Duration) -> Result<(), String> {
        let starting = start(&self.binary, &self.options)?;
        std::thread::sleep(after);
        starting.kill();
        Ok(())
    }

    /// Verifies the broker against the ledger. Returns an error for any violation or loss.
    pub fn check(&mut self, broker: &Broker, guarantee: Guarantee) -> Result<Report, String> {
        let report = check(broker.address, &self.ledger, &mut self.read_back, guarantee)
            .map_err(|problem| self.with_log(&problem.to_string()))?;
        let problems = report.problems();
        match problems.is_empty() {
            true => Ok(report),
            false => Err(self.with_log(&problems.join("\n"))),
        }
    }

    /// Appends the end of the broker's log to an error message.
    pub fn with_log(&self, problem: &str) -> String {
        format!("{problem}\nthe broker's log ends:\n{}", self.options.log_tail())
    }

    /// Keeps the temporary directory and returns a message with its path.
    pub fn keep_files(&mut self) -> String {
        match self.dir.take() {
            Some(dir) => format!("the broker's log and data are in {}", dir.keep().display()),
            None => String::new(),
        }
    }
}
