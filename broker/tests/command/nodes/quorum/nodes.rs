//! Nodes that start from Kafka-style properties files, each on a loopback address of its own.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::{CliOutput, captured, weir};

/// Generous, for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A test cluster. Dropping it kills its nodes.
pub(crate) struct Nodes {
    /// The addresses without their last byte, which is the node id.
    network: String,
    pub(crate) folder: tempfile::TempDir,
    running: BTreeMap<i32, Child>,
}

impl Nodes {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("secret"), "the secret of this cluster").unwrap();
        Nodes {
            network: crate::harness::unique_subnet(),
            folder,
            running: BTreeMap::new(),
        }
    }

    pub(crate) fn client_address(&self, id: i32) -> String {
        format!("{}.{id}:9492", self.network)
    }

    pub(crate) fn controller_address(&self, id: i32) -> String {
        format!("{}.{id}:9493", self.network)
    }

    pub(crate) fn data_dir(&self, id: i32) -> PathBuf {
        self.file(id, "data")
    }

    fn file(&self, id: i32, suffix: &str) -> PathBuf {
        self.folder.path().join(format!("{id}.{suffix}"))
    }

    /// Returns the `controller.quorum.voters` setting for these nodes.
    pub(crate) fn voters(&self, ids: &[i32]) -> String {
        let entries = ids.iter().map(|id| format!("{id}@{}", self.controller_address(*id)));
        format!("controller.quorum.voters={}", Vec::from_iter(entries).join(","))
    }

    /// Returns the `controller.quorum.bootstrap.servers` setting for these nodes.
    pub(crate) fn bootstrap_servers(&self, ids: &[i32]) -> String {
        let entries = ids.iter().map(|id| self.controller_address(*id));
        format!(
            "controller.quorum.bootstrap.servers={}",
            Vec::from_iter(entries).join(",")
        )
    }

    /// Writes a node's properties file, with Kafka's listeners for its roles, and starts the node.
    pub(crate) fn add(&mut self, id: i32, roles: &str, settings: &[&str]) {
        let listener = |role: &str| match role {
            "broker" => format!("CLIENTS://{}", self.client_address(id)),
            _ => format!("CONTROLLER://{}", self.controller_address(id)),
        };
        let text = format!(
            "node.id={id}
             process.roles={roles}
             listeners={}
             controller.listener.names=CONTROLLER
             listener.security.protocol.map=CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT
             log.dirs={}
             weir.admin.listen=127.0.0.1:0
             weir.cluster.secret.file={}
             {}",
            Vec::from_iter(roles.split(',').map(listener)).join(","),
            self.data_dir(id).display(),
            self.folder.path().join("secret").display(),
            settings.join("\n"),
        );
        fs::write(self.file(id, "properties"), text).unwrap();
        self.start(id);
    }

    pub(crate) fn start(&mut self, id: i32) {
        let mut command = weir();
        command.args(["serve", "--config"]).arg(self.file(id, "properties"));
        command.stdin(Stdio::null());
        command.stdout(File::create(self.file(id, "out")).unwrap());
        command.stderr(File::create(self.file(id, "log")).unwrap());
        assert!(self.running.insert(id, command.spawn().unwrap()).is_none());
    }

    pub(crate) fn kill(&mut self, id: i32) {
        let mut process = self.running.remove(&id).unwrap();
        // The process may have exited already.
        let _ = process.kill();
        process.wait().unwrap();
    }

    pub(crate) fn log(&self, id: i32) -> String {
        fs::read_to_string(self.file(id, "log")).unwrap()
    }

    /// Runs a CLI command against broker `id`.
    pub(crate) fn cli(&self, id: i32, args: &[&str]) -> CliOutput {
        let mut command = weir();
        command.env("WEIR_BOOTSTRAP", self.client_address(id)).args(args);
        captured(command.output().unwrap())
    }

    /// Returns a CLI command's JSON output, or null if it fails.
    pub(crate) fn json(&self, id: i32, args: &[&str]) -> Value {
        let said = self.cli(id, &[args, &["--output", "json"]].concat());
        serde_json::from_str(&said.out).unwrap_or_default()
    }

    /// Retries a CLI command until it succeeds.
    #[track_caller]
    pub(crate) fn retry(&self, id: i32, args: &[&str]) -> String {
        self.wait_for(&args.join(" "), || {
            let said = self.cli(id, args);
            (said.code == Some(0)).then_some(said.out)
        })
    }

    #[track_caller]
    pub(crate) fn wait_for<T>(&self, what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
        let begun = Instant::now();
        loop {
            if let Some(found) = poll() {
                return found;
            }
            if begun.elapsed() > TIMEOUT {
                let logs = self.running.keys().map(|id| format!("node {id}:\n{}", self.log(*id)));
                panic!("timed out waiting for {what}\n{}", String::from_iter(logs));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Waits for the ready line of every running node.
    #[track_caller]
    pub(crate) fn await_ready(&self) {
        let is_ready = |id: &i32| {
            fs::read_to_string(self.file(*id, "out"))
                .unwrap()
                .contains("weir ready")
        };
        self.wait_for("the ready lines", || self.running.keys().all(is_ready).then_some(()));
    }

    /// Waits until a broker reports these voters and a controller, and returns its status.
    #[track_caller]
    pub(crate) fn await_voters(&self, id: i32, voters: &[i32]) -> Value {
        self.wait_for(&format!("the voters {voters:?}"), || {
            let status = self.json(id, &["cluster", "status"]);
            (status["voters"] == json!(voters) && status["controller"].is_number()).then_some(status)
        })
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for id in Vec::from_iter(self.running.keys().copied()) {
            self.kill(id);
        }
    }
}
