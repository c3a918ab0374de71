//! `weir demo`: runs a local cluster for trying out Weir and its failover.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::Args;
use rustix::process::{Pid, Signal, kill_process};

use super::cluster::status;
use super::cluster_args::{ClusterArgs, block_on};
use super::error::{ToolError, failed};
use super::output::OutputArgs;
use super::signals::shutdown_signal;
use weir_config::HostPort;
use weir_health::Status;

/// The distance of the inter-node ports from the client ports.
const PEER_PORT_OFFSET: u16 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RESTART_DELAY: Duration = Duration::from_secs(10);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// Arguments of `weir demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Number of brokers
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Directory for their data and logs; the next demo reuses it
    #[arg(long, value_name = "DIR", default_value = "weir-demo")]
    data_dir: PathBuf,
    /// Client port of the first broker; the others use the following ports
    #[arg(long, value_name = "PORT", default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=65000))]
    port: u16,
    #[command(flatten)]
    output: OutputArgs,
}

/// One broker of the demo.
struct Node {
    id: u16,
    command: Command,
    process: Result<Child, Instant>,
}

impl DemoArgs {
    fn broker_command(&self, program: &Path, id: u16) -> Result<Command, ToolError> {
        let dir = self.data_dir.join(id.to_string());
        let failed = |problem| failed!("{}: {problem}", dir.display());
        std::fs::create_dir_all(&dir).map_err(failed)?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(dir.join("log"))
            .map_err(failed)?;
        let peers = (1..=self.nodes).map(|id| format!("{id}@127.0.0.1:{}", self.port + PEER_PORT_OFFSET + id));
        let mut command = Command::new(program);
        command.arg("serve").args(["--node-id", &id.to_string()]);
        if self.nodes > 1 {
            command.args(["--cluster", &peers.collect::<Vec<_>>().join(",")]);
        }
        command
            .args(["--listen", &format!("127.0.0.1:{}", self.port + id - 1)])
            .args(["--admin-listen", "127.0.0.1:0", "--data-dir"])
            .arg(dir.join("data"))
            // The broker exits with this process, even if this process is killed.
            .arg("--stop-with-stdin")
            .stdin(Stdio::piped())
            .stdout(log.try_clone().map_err(failed)?)
            .stderr(log);
        Ok(command)
    }
}

impl Node {
    fn start(&mut self) -> Result<(), ToolError> {
        let process = self.command.spawn();
        let process = process.map_err(|problem| failed!("node {} cannot start: {problem}", self.id))?;
        self.process = Ok(process);
        Ok(())
    }

    /// Detects that the broker has exited, and restarts it after a delay.
    fn supervise(&mut self) -> Result<(), ToolError> {
        match &mut self.process {
            Ok(process) => {
                if let Ok(Some(_)) = process.try_wait() {
                    self.process = Err(Instant::now());
                }
                Ok(())
            }
            Err(ended) if ended.elapsed() >= RESTART_DELAY => self.start(),
            Err(_) => Ok(()),
        }
    }

    fn status_text(&self, status: Option<&Status>) -> String {
        let id = self.id;
        match &self.process {
            Err(_) => format!("{id} is down"),
            Ok(process) => {
                let known = status.and_then(|status| status.nodes.iter().find(|node| node.id == i32::from(id)));
                match known.filter(|known| known.lives) {
                    Some(known) => format!("{id} leads {} (process {})", known.leads, process.id()),
                    None => format!("{id} is starting"),
                }
            }
        }
    }

    fn send_sigterm(&self) {
        let Ok(process) = &self.process else { return };
        if let Some(process) = Pid::from_raw(process.id() as i32) {
            // The process may already have exited.
            let _ = kill_process(process, Signal::TERM);
        }
    }

    fn wait_or_kill(&mut self, deadline: Instant) {
        let Ok(process) = &mut self.process else { return };
        while matches!(process.try_wait(), Ok(None)) {
            if Instant::now() >= deadline {
                let _ = process.kill();
                let _ = process.wait();
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

pub(super) fn run(args: &DemoArgs) -> Result<(), ToolError> {
    let program =
        super::executable::path().map_err(|problem| failed!("cannot locate the weir executable: {problem}"))?;
    let mut nodes = Vec::new();
    for id in 1..=args.nodes {
        let (command, process) = (args.broker_command(&program, id)?, Err(Instant::now()));
        nodes.push(Node { id, command, process });
    }
    let addresses: Vec<HostPort> = (0..args.nodes)
        .map(|index| HostPort {
            host: "127.0.0.1".to_owned(),
            port: args.port + index,
        })
        .collect();
    let list: Vec<String> = addresses.iter().map(HostPort::to_string).collect();
    args.output.note(&format!(
        "{} brokers at {}, data and logs in {}\n  in another terminal: export WEIR_BOOTSTRAP={}\n  kill a broker to see a failover; it \
         restarts after {} s. Ctrl-C stops all brokers",
        args.nodes,
        list.join(", "),
        args.data_dir.display(),
        list.join(","),
        RESTART_DELAY.as_secs()
    ));
    // The demo uses plaintext, so ignore WEIR_COMMAND_CONFIG.
    let cluster = ClusterArgs::new(addresses, None).with_command_config(Some("/dev/null".into()));
    let watched = block_on(async {
        for node in &mut nodes {
            node.start()?;
        }
        let watching = async {
            let mut last_line = String::new();
            loop {
                for node in &mut nodes {
                    node.supervise()?;
                }
                let status = status::fetch(&cluster).await.ok();
                let shown: Vec<String> = nodes.iter().map(|node| node.status_text(status.as_ref())).collect();
                let lacking = status.map_or(0, |status| status.lacking.len());
                let line = match lacking {
                    0 => shown.join(" | "),
                    lacking => format!("{} | {lacking} partitions are degraded", shown.join(" | ")),
                };
                if line != last_line {
                    args.output.note(&line);
                    last_line = line;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            ended = watching => ended,
            () = shutdown_signal() => Ok(()),
        }
    });
    nodes.iter().for_each(Node::send_sigterm);
    let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
    nodes.iter_mut().for_each(|node| node.wait_or_kill(deadline));
    watched
}
