//! Starts brokers and tools, and takes what they say.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// A running broker; it is killed with this.
pub(crate) struct Weir {
    pub(crate) process: Child,
    pub(crate) kafka: String,
    pub(crate) admin: String,
    pub(crate) data: tempfile::TempDir,
    /// Its ready line.
    pub(crate) ready: String,
    _output: BufReader<ChildStdout>,
}

/// What a command said, and its exit status.
pub(crate) struct Said {
    pub(crate) out: String,
    pub(crate) err: String,
    pub(crate) code: Option<i32>,
}

/// The command, without the settings of whoever runs this.
pub(crate) fn weir() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_weir"));
    command.env_remove("WEIR_BOOTSTRAP").env_remove("WEIR_PROFILE");
    command.env_remove("WEIR_COMMAND_CONFIG");
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// A tool that asks `broker`.
pub(crate) fn weir_with(broker: &Weir, args: &[&str]) -> Command {
    let mut command = weir();
    command.env("WEIR_BOOTSTRAP", &broker.kafka).args(args);
    command
}

/// A broker on free ports.
pub(crate) fn serve(data: &Path) -> Command {
    let mut command = weir();
    command.arg("serve").arg("--data-dir").arg(data);
    command.args(["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]);
    command
}

/// The ready line of a broker just started, and what it is read from.
pub(crate) fn ready_line(process: &mut Child) -> (String, BufReader<ChildStdout>) {
    let mut output = BufReader::new(process.stdout.take().unwrap());
    let mut ready = String::new();
    output.read_line(&mut ready).unwrap();
    (ready, output)
}

/// What a ready line says of a name.
pub(crate) fn word(ready: &str, name: &str) -> String {
    let word = ready.split_whitespace().find_map(|word| word.strip_prefix(name));
    word.unwrap_or_else(|| panic!("no {name} in {ready:?}")).to_owned()
}

impl Weir {
    /// With a new directory, without automatic topics.
    pub(crate) fn start() -> Self {
        Weir::open(tempfile::tempdir().unwrap(), &[])
    }

    /// The same on this directory, with more options.
    pub(crate) fn open(data: tempfile::TempDir, more: &[&str]) -> Self {
        Weir::start_as(data, |command| {
            command.args(["--set", "auto.create.topics.enable=false"]);
            command.args(["--set", "offsets.topic.num.partitions=2"]);
            command.args(more).stderr(Stdio::null());
        })
    }

    /// With the defaults, and what `configure` adds.
    pub(crate) fn start_as(data: tempfile::TempDir, configure: impl FnOnce(&mut Command)) -> Self {
        let mut command = serve(data.path());
        configure(&mut command);
        Weir::spawn(command, data)
    }

    /// By a command that serves this directory.
    pub(crate) fn spawn(mut command: Command, data: tempfile::TempDir) -> Self {
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let (ready, output) = ready_line(&mut process);
        Weir {
            kafka: word(&ready, "kafka="),
            admin: word(&ready, "admin="),
            process,
            data,
            ready,
            _output: output,
        }
    }

    /// Runs a tool that reads `input`.
    pub(crate) fn run(&self, args: &[&str], input: &[u8]) -> Output {
        let mut command = weir_with(self, args);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        // A command that reads nothing may have ended.
        let _ = process.stdin.take().unwrap().write_all(input);
        process.wait_with_output().unwrap()
    }

    /// What a tool says, however it ends.
    pub(crate) fn say(&self, args: &[&str]) -> Said {
        said(self.run(args, b""))
    }

    /// What a tool prints that has to succeed.
    pub(crate) fn ok(&self, args: &[&str], input: &str) -> String {
        let said = said(self.run(args, input.as_bytes()));
        assert_eq!(said.code, Some(0), "{args:?}: {}", said.err);
        said.out
    }

    /// The same as JSON.
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        let text = self.ok(&[args, &["--output", "json"]].concat(), "");
        serde_json::from_str(&text).unwrap_or_else(|problem| panic!("{args:?}: {problem}: {text}"))
    }

    /// A connection of its own.
    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.kafka).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        stream
    }

    /// ApiVersions 0, answered.
    pub(crate) fn serves(&self) {
        let mut stream = self.connect();
        stream.write_all(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x07\xff\xff").unwrap();
        let mut head = [0; 10];
        stream.read_exact(&mut head).unwrap();
        assert_eq!(head[4..], [0, 0, 0, 7, 0, 0]);
    }

    /// All that `/metrics` says.
    pub(crate) fn metrics(&self) -> String {
        let mut stream = TcpStream::connect(&self.admin).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    }

    /// An orderly stop; its exit status.
    pub(crate) fn stop(&mut self) -> Option<i32> {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        self.process.wait().unwrap().code()
    }
}

impl Drop for Weir {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// What a command that has ended said.
pub(crate) fn said(output: Output) -> Said {
    Said {
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
        code: output.status.code(),
    }
}

/// `weir log` on a file or directory.
pub(crate) fn log(args: &[&str], path: &Path) -> Said {
    said(weir().arg("log").args(args).arg(path).output().unwrap())
}
