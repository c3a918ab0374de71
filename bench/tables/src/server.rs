//! Starts servers on loopback. Dropping a [`Server`] stops its process.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use bench::process::Process;
use rustix::process::{Pid, Signal, kill_process};

use crate::measure::Result;

/// Maximum wait for a server to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct Server {
    child: Child,
    /// The address for clients.
    pub address: String,
    /// The server's stdout, which must stay open until it exits.
    _output: Option<BufReader<ChildStdout>>,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        let _ = self.child.wait();
    }
}

impl Server {
    fn start(command: &mut Command) -> Result<Self> {
        let name = command.get_program().to_string_lossy().into_owned();
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| format!("{name}: {error}"))?;
        let output = child.stdout.take().map(BufReader::new);
        Ok(Server {
            child,
            address: String::new(),
            _output: output,
        })
    }

    pub fn weir(program: &Path, data: &Path) -> Result<Self> {
        let mut command = Command::new(program);
        command.args([
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--admin-listen",
            "127.0.0.1:0",
            "--data-dir",
        ]);
        let mut server = Server::start(command.arg(data))?;
        let mut ready = String::new();
        let output = server._output.as_mut().ok_or("no output")?;
        output.read_line(&mut ready)?;
        let address = ready.split_whitespace().find_map(|word| word.strip_prefix("kafka="));
        address.ok_or("weir did not start")?.clone_into(&mut server.address);
        Ok(server)
    }

    /// Starts etcd with default settings, except for logging.
    pub fn etcd(program: &Path, data: &Path) -> Result<Self> {
        let (clients, peers) = (free_address()?, free_address()?);
        let (at, peers) = (format!("http://{clients}"), format!("http://{peers}"));
        let mut command = Command::new(program);
        command.args(["--name", "bench", "--logger", "zap", "--log-level", "error"]);
        command.args(["--listen-client-urls", &at, "--advertise-client-urls", &at]);
        command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
        command.args(["--initial-cluster", &format!("bench={peers}"), "--data-dir"]);
        let mut server = Server::start(command.arg(data))?;
        server.address = clients;
        let begun = Instant::now();
        while !server.is_healthy().unwrap_or(false) {
            if begun.elapsed() > STARTUP_TIMEOUT || server.child.try_wait()?.is_some() {
                return Err("etcd did not start".into());
            }
            sleep(HEALTH_POLL_INTERVAL);
        }
        Ok(server)
    }

    /// Whether etcd's health endpoint reports healthy.
    fn is_healthy(&self) -> Result<bool> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.write_all(b"GET /health HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer.contains(r#""health":"true""#))
    }

    pub fn process(&self) -> Process {
        Process::new(self.child.id())
    }
}

fn free_address() -> Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}
