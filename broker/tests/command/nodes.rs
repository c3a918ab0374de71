//! Drains one node of a `weir demo` cluster, and replaces another after it loses its disk.

pub(crate) mod quorum;
mod recovery;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::{CliOutput, captured, weir};

const TIMEOUT: Duration = Duration::from_secs(90);
const RECORDS: usize = 100;

struct Demo {
    process: Child,
    data: tempfile::TempDir,
    bootstrap: String,
    /// The demo's latest line on stderr.
    line: Arc<Mutex<String>>,
}

impl Demo {
    fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        // Stay below the ephemeral port range.
        let port = 12_000 + 400 * (std::process::id() % 40) as u16;
        let mut process = weir()
            .args(["demo", "--port", &port.to_string(), "--data-dir"])
            .arg(data.path())
            .env("XDG_STATE_HOME", data.path())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stderr.take().unwrap());
        let line = Arc::<Mutex<String>>::default();
        let last = line.clone();
        std::thread::spawn(move || {
            for said in output.lines().map_while(Result::ok) {
                *last.lock().unwrap() = said;
            }
        });
        let bootstrap: Vec<String> = (0..3).map(|place| format!("127.0.0.1:{}", port + place)).collect();
        Demo {
            process,
            data,
            bootstrap: bootstrap.join(","),
            line,
        }
    }

    fn cli(&self, args: &[&str]) -> CliOutput {
        captured(
            weir()
                .env("WEIR_BOOTSTRAP", &self.bootstrap)
                .args(args)
                .output()
                .unwrap(),
        )
    }

    fn ok(&self, args: &[&str]) -> String {
        let said = self.cli(args);
        assert_eq!(said.code, Some(0), "{args:?}: {}", said.err);
        said.out
    }

    fn status(&self) -> Option<Value> {
        let said = self.cli(&["cluster", "status", "--output", "json"]);
        serde_json::from_str(&said.out).ok()
    }

    /// Polls `cluster status` until `condition` holds.
    fn await_status(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let status = self.status();
            if let Some(status) = status.clone().filter(|status| condition(status)) {
                return status;
            }
            assert!(
                begun.elapsed() < TIMEOUT,
                "{what}: {status:?}; {}",
                self.line.lock().unwrap()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn has_open_file(&self, node: i32, name: &str) -> bool {
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", self.pid_of(node).as_raw_nonzero())).unwrap();
        let mut paths = descriptors.filter_map(|entry| entry.ok()?.path().read_link().ok());
        paths.any(|path| path.to_string_lossy().contains(name))
    }

    /// Returns a node's pid from the demo's status line.
    fn pid_of(&self, node: i32) -> Pid {
        let begun = Instant::now();
        loop {
            let line = self.line.lock().unwrap().clone();
            let of_node = line
                .split(" | ")
                .find(|part| part.starts_with(&format!("{node} leads")));
            let id = of_node.and_then(|part| part.rsplit_once("(process ")?.1.trim_end_matches(')').parse().ok());
            if let Some(id) = id.and_then(Pid::from_raw) {
                return id;
            }
            assert!(begun.elapsed() < TIMEOUT, "node {node} is not running: {line}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
        let _ = self.process.wait();
    }
}

fn is_healthy(status: &Value) -> bool {
    let nodes = status["nodes"].as_array().unwrap();
    let all_live = nodes.iter().all(|node| node["lives"] == true);
    nodes.len() == 3 && all_live && status["lacking"].as_array().unwrap().is_empty()
}

#[test]
fn a_node_is_drained_and_another_one_replaced() {
    let mut demo = Demo::start();
    demo.await_status("three nodes", is_healthy);
    demo.ok(&["topic", "create", "three", "--replication-factor", "3"]);
    demo.ok(&[
        "topic",
        "create",
        "two",
        "--partitions",
        "4",
        "--replication-factor",
        "2",
    ]);
    for number in 0..RECORDS {
        if number % 10 == 0 {
            let mut produce = weir();
            produce
                .env("WEIR_BOOTSTRAP", &demo.bootstrap)
                .args(["produce", "three"]);
            let mut process = produce.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
            let text: String = (number..number + 10).map(|number| format!("{number}\n")).collect();
            process.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
            assert!(process.wait().unwrap().success());
        }
    }

    demo.ok(&[
        "topic",
        "create",
        "redis",
        "--partitions=3",
        "--replication-factor=1",
        "-c",
        "cleanup.policy=compact",
        "-c",
        "kv.enable=true",
        "-c",
        "kv.value=bytes",
    ]);
    // This connection uses the table on node 2, and then stays idle.
    let idle = TcpStream::connect(demo.bootstrap.split(',').nth(1).unwrap()).unwrap();
    for key in 0..10 {
        demo.ok(&["kv", "put", "redis", &key.to_string(), "1"]);
        (&idle)
            .write_all(format!("*2\r\n$6\r\nEXISTS\r\n$1\r\n{key}\r\n").as_bytes())
            .unwrap();
        assert_eq!(BufReader::new(&idle).lines().next().unwrap().unwrap(), ":1");
    }
    assert!(demo.has_open_file(2, "/redis-"));

    // Draining moves every replica for which another node is available.
    let drained = demo.ok(&["cluster", "drain", "2", "--output", "json"]);
    let drained: Value = serde_json::from_str(&drained).unwrap();
    assert_eq!(drained["stay"], serde_json::json!(["three-0"]));
    let status = demo.await_status("reassignments complete", is_healthy);
    assert_eq!(status["nodes"][1]["replicas"], 1, "{status}");
    demo.await_status("the moved table is closed", |_| !demo.has_open_file(2, "/redis-"));

    demo.ok(&["topic", "delete", "two", "--yes"]);
    demo.ok(&["topic", "delete", "redis", "--yes"]);

    // A running node cannot be replaced; a dead one can.
    assert!(
        demo.cli(&["cluster", "replace", "3", "--yes"])
            .err
            .contains("stop it, and retry")
    );
    kill_process(demo.pid_of(3), Signal::KILL).unwrap();
    // Retry, because the dying process may still be renaming a file.
    let data = demo.data.path().join("3/data");
    assert!((0..100).any(|_| std::fs::remove_dir_all(&data).is_ok()));
    let begun = Instant::now();
    while demo.cli(&["cluster", "replace", "3", "--yes"]).code != Some(0) {
        assert!(begun.elapsed() < TIMEOUT, "`cluster replace` keeps failing");
        std::thread::sleep(Duration::from_millis(500));
    }
    // The demo restarts the node with an empty directory.
    let status = demo.await_status("it is replaced", |status| {
        is_healthy(status) && status["nodes"][2]["to_be_replaced"] == false
    });
    assert_eq!(status["nodes"][2]["replicas"], 1, "{status}");

    // The new replica keeps the topic available after another node fails.
    kill_process(demo.pid_of(1), Signal::KILL).unwrap();
    let read = demo.ok(&["consume", "three", "--exit"]);
    assert_eq!(read.lines().count(), RECORDS);

    kill_process(Pid::from_child(&demo.process), Signal::TERM).unwrap();
    assert!(demo.process.wait().unwrap().success());
}
