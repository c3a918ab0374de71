//! Runs the broker as a child process, which is always reaped.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How much of the broker's log a failure message includes.
const LOG_TAIL_BYTES: usize = 6000;

const TRACE_SYNCS: &str = "trace=fsync,fdatasync,syncfs,sync_file_range,sync";
const SKIP_SYNCS: &str = "inject=fsync,fdatasync,syncfs,sync_file_range,sync:retval=0";

/// Options for starting a broker process.
#[derive(Debug, Clone)]
pub struct BrokerOptions {
    pub data_dir: PathBuf,
    /// The file from which the broker reads the machine's boot id.
    pub boot_id_file: PathBuf,
    /// The file to which the broker's stderr is appended.
    pub log: PathBuf,
    pub settings: Vec<(String, String)>,
    /// Turns every fsync into a no-op, which a durability test must detect. Requires `strace`.
    pub without_syncs: bool,
    /// Address space limit (`ulimit -v`).
    pub address_space_kib: Option<u64>,
    /// Open file limit. `None` inherits the test's limit.
    pub open_files: Option<u64>,
}

impl BrokerOptions {
    /// Simulates a reboot by writing a new boot id.
    pub fn reboot(&self) -> std::io::Result<()> {
        fs::write(
            &self.boot_id_file,
            format!("{}\n", uuid::Uuid::from_u128(rand::random())),
        )
    }

    pub fn log_tail(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_TAIL_BYTES)..]).into_owned()
    }
}

/// A broker that was started, and may not be ready yet.
#[derive(Debug)]
pub struct StartingBroker {
    process: Process,
    stdout_lines: Receiver<String>,
    /// The first line of stdout, if `is_ready` has already received it.
    ready_line: Option<String>,
    started: Instant,
}

/// A broker that is ready.
#[derive(Debug)]
pub struct Broker {
    process: Process,
    /// Address of the Kafka listener.
    pub address: SocketAddr,
    ready_line: String,
    /// Address of the admin listener.
    pub admin: SocketAddr,
    /// Time from exec to ready, as reported by the broker.
    pub ready_in: Duration,
    /// Time from before the fork until the test received the ready line.
    pub started_in: Duration,
}

/// Killed and reaped when dropped.
#[derive(Debug)]
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a broker without waiting for it.
pub fn start(binary: &Path, options: &BrokerOptions) -> Result<StartingBroker, String> {
    let with = if options.without_syncs {
        " with strace, which must be installed"
    } else {
        ""
    };
    let io = |problem: std::io::Error| format!("cannot start {}{with}: {problem}", binary.display());
    let mut log = File::options()
        .create(true)
        .append(true)
        .open(&options.log)
        .map_err(io)?;
    writeln!(log, "--- start").map_err(io)?;
    let mut command = if options.without_syncs {
        let mut strace = Command::new("strace");
        // With -D the tracer runs as a grandchild, so the child process is the broker itself and can be killed
        // directly.
        strace.args(["-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null"]);
        strace.args(["-e", TRACE_SYNCS, "-e", SKIP_SYNCS]).arg(binary);
        strace
    } else if let Some(kib) = options.address_space_kib {
        let mut shell = Command::new("sh");
        shell.args(["-c", "ulimit -v \"$1\" && shift && exec \"$@\"", "sh", &kib.to_string()]);
        shell.arg(binary);
        shell
    } else if let Some(open_files) = options.open_files {
        let mut limited = Command::new("prlimit");
        limited.arg(format!("--nofile={open_files}")).arg(binary);
        limited
    } else {
        Command::new(binary)
    };
    command.arg("serve");
    if options.settings.iter().all(|(name, _)| name != "listeners") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    command.args(["--admin-listen", "127.0.0.1:0", "--data-dir"]);
    command.arg(&options.data_dir);
    for (name, value) in &options.settings {
        command.arg("--set").arg(format!("{name}={value}"));
    }
    let started = Instant::now();
    let child = (command.env("WEIR_BOOT_ID_FILE", &options.boot_id_file))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log)
        .spawn()
        .map_err(io)?;
    let mut process = Process(child);
    let stdout = process.0.stdout.take().ok_or("the broker's output is not a pipe")?;
    let (sender, stdout_lines) = mpsc::channel();
    // This thread ends when the process closes its stdout.
    std::thread::spawn(move || {
        BufReader::new(stdout)
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line))
            .ok()
    });
    Ok(StartingBroker {
        process,
        stdout_lines,
        ready_line: None,
        started,
    })
}

impl StartingBroker {
    /// Waits until the broker prints its ready line.
    pub fn await_ready(self, options: &BrokerOptions) -> Result<Broker, String> {
        let ready_line = (self
            .ready_line
            .map_or_else(|| self.stdout_lines.recv_timeout(READY_TIMEOUT), Ok))
        .map_err(|_| format!("the broker did not become ready; its log ends:\n{}", options.log_tail()))?;
        let started_in = self.started.elapsed();
        let (address, admin, ready_in) =
            parse_ready(&ready_line).ok_or_else(|| format!("expected the ready line, found: {ready_line}"))?;
        Ok(Broker {
            process: self.process,
            address,
            ready_line,
            admin,
            ready_in,
            started_in,
        })
    }

    /// Returns `None` while the process is running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.0.try_wait().ok().flatten()
    }

    /// Whether the ready line has arrived, so that [`StartingBroker::await_ready`] will not block.
    pub fn is_ready(&mut self) -> bool {
        self.ready_line = self.ready_line.take().or_else(|| self.stdout_lines.try_recv().ok());
        self.ready_line.is_some()
    }

    /// Sends SIGKILL.
    pub fn kill(self) {
        drop(self);
    }
}

impl Broker {
    /// Sends SIGKILL.
    pub fn kill(self) {
        drop(self);
    }

    /// Returns the address of the named listener.
    pub fn listener(&self, name: &str) -> Option<SocketAddr> {
        let all = self
            .ready_line
            .split(' ')
            .find_map(|word| word.strip_prefix("listeners="))?;
        let mut each = all.split(',').filter_map(|listener| listener.split_once("://"));
        each.find(|(known, _)| *known == name)?.1.parse().ok()
    }

    pub fn pid(&self) -> u32 {
        self.process.0.id()
    }

    /// Sends SIGTERM and waits for exit code 0.
    pub fn stop(self, options: &BrokerOptions) -> Result<(), String> {
        self.stop_with(Signal::TERM, options)
    }

    /// Sends `signal` and waits for exit code 0.
    pub fn stop_with(mut self, signal: Signal, options: &BrokerOptions) -> Result<(), String> {
        let child = &mut self.process.0;
        let pid = Pid::from_child(child);
        kill_process(pid, signal).map_err(|problem| problem.to_string())?;
        let signalled_at = Instant::now();
        while signalled_at.elapsed() < STOP_TIMEOUT {
            if let Some(status) = child.try_wait().map_err(|problem| problem.to_string())? {
                return match status.success() {
                    true => Ok(()),
                    false => Err(format!("stopped with {status}; its log ends:\n{}", options.log_tail())),
                };
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err(format!(
            "did not stop within {STOP_TIMEOUT:?}; its log ends:\n{}",
            options.log_tail()
        ))
    }

    /// Returns an error message if the broker has exited on its own.
    pub fn unexpected_exit(&mut self) -> Option<String> {
        let status = self.process.0.try_wait().ok().flatten()?;
        Some(format!("the broker exited unexpectedly with {status}"))
    }
}

/// `weir ready kafka=HOST:PORT admin=HOST:PORT in=N ms`
fn parse_ready(line: &str) -> Option<(SocketAddr, SocketAddr, Duration)> {
    let words = line.strip_prefix("weir ready ")?;
    let value = |name: &str| {
        words
            .split(' ')
            .find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    };
    let ready_in = Duration::from_millis(value("in")?.parse().ok()?);
    Some((value("kafka")?.parse().ok()?, value("admin")?.parse().ok()?, ready_in))
}
