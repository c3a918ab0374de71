//! Test helpers that start brokers and CLI commands and capture their output.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// A running broker process, killed on drop.
pub(crate) struct Weir {
    pub(crate) process: Child,
    pub(crate) kafka: String,
    pub(crate) admin: String,
    pub(crate) data: tempfile::TempDir,
    /// The `weir ready` line that the broker printed.
    pub(crate) ready: String,
    _output: BufReader<ChildStdout>,
}

/// A finished command's stdout, stderr and exit status.
pub(crate) struct CliOutput {
    pub(crate) out: String,
    pub(crate) err: String,
    pub(crate) code: Option<i32>,
}

/// Returns a `weir` command that ignores the user's profiles and connection settings.
pub(crate) fn weir() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_weir"));
    command.env_remove("WEIR_BOOTSTRAP").env_remove("WEIR_PROFILE");
    command.env_remove("WEIR_COMMAND_CONFIG");
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// Returns a CLI command that connects to `broker`.
pub(crate) fn weir_with(broker: &Weir, args: &[&str]) -> Command {
    let mut command = weir();
    command.env("WEIR_BOOTSTRAP", &broker.kafka).args(args);
    command
}

/// Returns a `weir serve` command that listens on free ports.
pub(crate) fn serve(data: &Path) -> Command {
    let mut command = weir();
    command.arg("serve").arg("--data-dir").arg(data);
    command.args(["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]);
    command
}

/// Reads a new broker's ready line. Also returns its stdout reader.
pub(crate) fn ready_line(process: &mut Child) -> (String, BufReader<ChildStdout>) {
    let mut output = BufReader::new(process.stdout.take().unwrap());
    let mut ready = String::new();
    output.read_line(&mut ready).unwrap();
    (ready, output)
}

/// Returns the value after `name` in a ready line.
pub(crate) fn ready_field(ready: &str, name: &str) -> String {
    let word = ready.split_whitespace().find_map(|word| word.strip_prefix(name));
    word.unwrap_or_else(|| panic!("no {name} in {ready:?}")).to_owned()
}

impl Weir {
    /// Starts a broker in a new directory, with topic auto-creation disabled.
    pub(crate) fn start() -> Self {
        Weir::open(tempfile::tempdir().unwrap(), &[])
    }

    /// Like `start`, but in `data` and with extra arguments.
    pub(crate) fn open(data: tempfile::TempDir, more: &[&str]) -> Self {
        Weir::start_with(data, |command| {
            command.args(["--set", "auto.create.topics.enable=false"]);
            command.args(["--set", "offsets.topic.num.partitions=2"]);
            command.args(more).stderr(Stdio::null());
        })
    }

    /// Starts a broker with default settings and the arguments that `configure` adds.
    pub(crate) fn start_with(data: tempfile::TempDir, configure: impl FnOnce(&mut Command)) -> Self {
        let mut command = serve(data.path());
        configure(&mut command);
        Weir::spawn(command, data)
    }

    /// Spawns a `weir serve` command for `data` and waits until it is ready.
    pub(crate) fn spawn(mut command: Command, data: tempfile::TempDir) -> Self {
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let (ready, output) = ready_line(&mut process);
        Weir {
            kafka: ready_field(&ready, "kafka="),
            admin: ready_field(&ready, "admin="),
            process,
            data,
            ready,
            _output: output,
        }
    }

    /// Runs a CLI command with `input` on stdin.
    pub(crate) fn run(&self, args: &[&str], input: &[u8]) -> Output {
        let mut command = weir_with(self, args);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        // A command that ignores stdin may have exited already.
        let _ = process.stdin.take().unwrap().write_all(input);
        process.wait_with_output().unwrap()
    }

    /// Runs a CLI command that may fail.
    pub(crate) fn cli(&self, args: &[&str]) -> CliOutput {
        captured(self.run(args, b""))
    }

    /// Runs a CLI command, asserts success and returns its stdout.
    pub(crate) fn ok(&self, args: &[&str], input: &str) -> String {
        let said = captured(self.run(args, input.as_bytes()));
        assert_eq!(said.code, Some(0), "{args:?}: {}", said.err);
        said.out
    }

    /// Runs a CLI command with `--output json`, asserts success and parses its stdout.
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        let text = self.ok(&[args, &["--output", "json"]].concat(), "");
        serde_json::from_str(&text).unwrap_or_else(|problem| panic!("{args:?}: {problem}: {text}"))
    }

    /// Opens a TCP connection to the Kafka port.
    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.kafka).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        stream
    }

    /// Asserts that the broker responds to ApiVersions v0.
    pub(crate) fn assert_serving(&self) {
        let mut stream = self.connect();
        stream.write_all(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x07\xff\xff").unwrap();
        let mut head = [0; 10];
        stream.read_exact(&mut head).unwrap();
        assert_eq!(head[4..], [0, 0, 0, 7, 0, 0]);
    }

    /// Scrapes `/metrics`.
    pub(crate) fn metrics(&self) -> String {
        let mut stream = TcpStream::connect(&self.admin).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    }

    /// Sends SIGTERM and returns the exit status.
    pub(crate) fn stop(&mut self) -> Option<i32> {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        self.process.wait().unwrap().code()
    }
}

impl Drop for Weir {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) fn captured(output: Output) -> CliOutput {
    CliOutput {
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
        code: output.status.code(),
    }
}

/// Runs `weir log` on a file or directory.
pub(crate) fn log(args: &[&str], path: &Path) -> CliOutput {
    captured(weir().arg("log").args(args).arg(path).output().unwrap())
}

/// The first three octets of loopback addresses that no other test in this process uses.
pub(crate) fn unique_subnet() -> String {
    static NEXT: AtomicU8 = AtomicU8::new(0);
    format!(
        "127.{}.{}",
        1 + std::process::id() % 250,
        NEXT.fetch_add(1, Ordering::Relaxed)
    )
}
