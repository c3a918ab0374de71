//! A cluster of broker processes, each of which can be killed, restarted and paused.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tempfile::TempDir;

use crate::binary;
use crate::broker_process::{Broker, BrokerOptions, StartingBroker, start};
use crate::client::{Brokers, Connection, ProducerIdentity};
use crate::ledger::Ledger;

/// How long a test waits for a condition before it fails.
pub const MAX_WAIT: Duration = Duration::from_secs(60);

/// The shared secret with which the brokers authenticate each other.
pub const SECRET: &str = "a secret of these brokers";

/// A property and its value.
pub type Setting = (&'static str, String);

/// Client addresses of the running brokers, by node id.
pub type Addresses = Arc<Mutex<BTreeMap<i32, SocketAddr>>>;

/// Settings that run retention and preferred leader election within a second instead of minutes.
pub fn short_intervals(_: i32) -> Vec<Setting> {
    vec![
        ("log.retention.check.interval.ms", "200".to_owned()),
        ("leader.imbalance.check.interval.seconds", "1".to_owned()),
    ]
}

/// Settings for tests that need stable leaders. Any replica can win a new partition's first election, and rebalancing would then move
/// the leadership in the middle of the test.
pub fn without_rebalancing(_: i32) -> Vec<Setting> {
    vec![("auto.leader.rebalance.enable", "false".to_owned())]
}

/// Settings for tests that need partitions with only two copies.
pub fn without_tie_breakers() -> Setting {
    ("weir.tie.breakers.enable", "false".to_owned())
}

/// A cluster whose node ids start at 1.
#[derive(Debug)]
pub struct Cluster {
    dir: TempDir,
    options: Vec<BrokerOptions>,
    peers: Vec<SocketAddr>,
    brokers: Vec<Option<Broker>>,
    /// Client addresses of the running brokers.
    pub addresses: Addresses,
}

impl Cluster {
    /// Starts `nodes` brokers with per-node settings and waits until all are ready.
    pub fn start(nodes: i32, settings: impl Fn(i32) -> Vec<Setting>) -> Self {
        let mut cluster = Cluster::new(nodes, settings);
        cluster.start_together(&Vec::from_iter(1..=nodes));
        cluster
    }

    /// Configures `nodes` brokers without starting them.
    pub fn new(nodes: i32, settings: impl Fn(i32) -> Vec<Setting>) -> Self {
        let mut dir = tempfile::Builder::new()
            .prefix("weir-cluster-")
            .tempdir()
            .expect("a directory");
        // Keep the broker logs unless the test passes.
        dir.disable_cleanup(true);
        for (file, content) in [("secret", SECRET), ("boot_id", "one")] {
            std::fs::write(dir.path().join(file), content).expect("a file");
        }
        let peers = free_addresses(nodes);
        let options: Vec<_> = (1..=nodes)
            .map(|id| options(dir.path(), id, &peers, settings(id)))
            .collect();
        Cluster {
            addresses: Addresses::default(),
            brokers: options.iter().map(|_| None).collect(),
            options,
            peers,
            dir,
        }
    }

    /// The options for the broker's next start.
    pub fn options(&mut self, id: i32) -> &mut BrokerOptions {
        &mut self.options[id as usize - 1]
    }

    /// The address of the broker's inter-broker listener.
    pub fn peer_address(&self, id: i32) -> SocketAddr {
        self.peers[id as usize - 1]
    }

    /// The ids of the running brokers.
    pub fn running(&self) -> Vec<i32> {
        self.addresses.lock().keys().copied().collect()
    }

    pub fn kill_all(&mut self) {
        self.running().into_iter().for_each(|id| self.kill(id));
    }

    /// Opens a connection to every running broker.
    pub fn connect_all(&self) -> Brokers {
        let addresses = self.addresses.lock().clone();
        Brokers::open(addresses.into_values()).expect("running brokers accept connections")
    }

    /// Runs a `weir` command against broker `at` and returns its output.
    pub fn run_cli(&self, at: i32, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(binary::weir()?);
        command
            .args(arguments)
            .args(["--bootstrap-server", &self.address(at).to_string()]);
        let output = command.output().map_err(|problem| problem.to_string())?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    /// Retries `attempt` until it succeeds. Panics after [`MAX_WAIT`].
    pub fn wait_until<T>(&self, what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
        let (started, dir) = (Instant::now(), self.dir().display());
        loop {
            match attempt() {
                Ok(done) => return done,
                Err(why) => assert!(
                    started.elapsed() < MAX_WAIT,
                    "timed out waiting until {what}, see {dir}: {why}"
                ),
            }
            sleep(Duration::from_millis(100));
        }
    }

    /// Waits until 1,000 more records and at least one offset commit have been acknowledged.
    pub fn await_progress(&self, ledger: &Ledger) {
        let before = ledger.totals();
        self.wait_until("clients make progress", || {
            let now = ledger.totals();
            let progressed = now.acknowledged >= before.acknowledged + 1_000 && now.commits > 0;
            progressed
                .then_some(())
                .ok_or_else(|| format!("{before:?}, then {now:?}"))
        });
    }

    /// Waits until every broker reports that no partition is degraded and that any node is safe to stop.
    pub fn await_healthy(&self) {
        let nodes = self.brokers.len();
        for id in 1..=nodes as i32 {
            self.wait_until("the cluster is healthy", || {
                let status = self.run_cli(id, &["cluster", "status", "--output", "json"])?;
                let status: String = status.split_whitespace().collect();
                let is_healthy =
                    status.contains(r#""lacking":[]"#) && status.matches(r#""needed_by":[]"#).count() == nodes;
                is_healthy.then_some(()).ok_or(status)
            });
        }
    }

    /// The client address of any running broker.
    pub fn any_addr(&self) -> SocketAddr {
        *self.addresses.lock().values().next().expect("a broker is running")
    }

    /// Allocates an id for a new idempotent producer.
    pub fn new_producer(&self) -> ProducerIdentity {
        let any = Connection::open(self.any_addr());
        any.and_then(|mut any| any.init_producer_id()).expect("a response")
    }

    /// The directory with the brokers' data and logs.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The client address of a running broker.
    pub fn address(&self, id: i32) -> SocketAddr {
        self.broker(id).address
    }

    /// The address of the broker's admin listener, which serves metrics.
    pub fn admin(&self, id: i32) -> SocketAddr {
        self.broker(id).admin
    }

    /// Opens a connection to a running broker.
    pub fn connect(&self, id: i32) -> Connection {
        Connection::open(self.address(id)).expect("a running broker accepts connections")
    }

    pub fn kill(&mut self, id: i32) {
        self.addresses.lock().remove(&id);
        self.brokers[id as usize - 1]
            .take()
            .expect("the broker is running")
            .kill();
    }

    /// Shuts a broker down gracefully.
    pub fn stop_node(&mut self, id: i32) {
        let index = id as usize - 1;
        let broker = self.brokers[index].take().expect("the broker is running");
        broker
            .stop(&self.options[index])
            .expect("the broker shuts down cleanly");
        self.addresses.lock().remove(&id);
    }

    /// Starts a stopped or killed broker and waits until it is ready.
    pub fn restart(&mut self, id: i32) {
        self.start_together(&[id]);
    }

    /// Starts several brokers concurrently, because they may need each other to become ready.
    pub fn start_together(&mut self, ids: &[i32]) {
        let starting: Vec<_> = ids.iter().map(|id| self.launch(*id)).collect();
        for (id, starting) in ids.iter().zip(starting) {
            self.await_ready(*id, starting);
        }
    }

    /// Starts a broker without waiting until it is ready.
    pub fn launch(&self, id: i32) -> StartingBroker {
        start(&binary::weir().expect("the binary"), &self.options[id as usize - 1]).expect("the broker starts")
    }

    /// Waits until a launched broker is ready, and registers it as running.
    pub fn await_ready(&mut self, id: i32, starting: StartingBroker) {
        let index = id as usize - 1;
        let options = &self.options[index];
        let broker = starting.await_ready(options).expect("the broker is ready");
        self.addresses.lock().insert(id, broker.address);
        self.brokers[index] = Some(broker);
    }

    /// Waits until each partition is led by its first replica.
    pub fn await_preferred_leaders(&self) {
        let started = Instant::now();
        let request = MetadataRequest::default().with_topics(None);
        let mut any = Connection::open(self.any_addr()).expect("a running broker accepts connections");
        loop {
            let response = any.call(&request).expect("a response");
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.all(|partition| partition.replica_nodes.first() == Some(&partition.leader_id)) {
                return;
            }
            assert!(
                started.elapsed() < MAX_WAIT,
                "preferred leaders were not elected: {response:?}"
            );
            sleep(Duration::from_millis(50));
        }
    }

    /// Pauses a broker with SIGSTOP. Its connections stay open.
    pub fn pause(&self, id: i32) {
        let pid = self.signal(id, Signal::STOP);
        // On a busy machine, the broker's threads keep running briefly after the signal.
        waitpid(Some(pid), WaitOptions::UNTRACED).expect("the broker is a child process");
    }

    /// Resumes a paused broker.
    pub fn resume(&self, id: i32) {
        self.signal(id, Signal::CONT);
    }

    fn signal(&self, id: i32, signal: Signal) -> Pid {
        let pid = Pid::from_raw(self.broker(id).pid() as i32).expect("a process has an id");
        kill_process(pid, signal).expect("the broker is a child process");
        pid
    }

    /// Panics if the broker is not running.
    pub fn broker(&self, id: i32) -> &Broker {
        self.brokers[id as usize - 1].as_ref().expect("the broker is running")
    }

    /// Returns the topic's metadata from broker `at`.
    pub fn describe(&self, at: i32, topic: &str) -> MetadataResponseTopic {
        let name = TopicName(StrBytes::from_string(topic.to_owned()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(name))]))
            .with_allow_auto_topic_creation(false);
        let response = self.connect(at).call(&request).expect("a response");
        response.topics.into_iter().next().expect("the requested topic")
    }

    /// Waits until the topic's metadata from broker `at` satisfies `condition`.
    pub fn await_topic(
        &self,
        at: i32,
        topic: &str,
        what: &str,
        condition: impl Fn(&MetadataResponseTopic) -> bool,
    ) -> MetadataResponseTopic {
        let started = Instant::now();
        loop {
            let described = self.describe(at, topic);
            if condition(&described) {
                return described;
            }
            let dir = self.dir().display();
            assert!(
                started.elapsed() < MAX_WAIT,
                "timed out waiting until {what}, see {dir}: {described:?}"
            );
            sleep(Duration::from_millis(50));
        }
    }

    /// Shuts all running brokers down gracefully and deletes their data.
    pub fn stop(mut self) {
        self.dir.disable_cleanup(false);
        for (broker, options) in self.brokers.into_iter().zip(&self.options) {
            if let Some(broker) = broker {
                broker.stop(options).expect("the broker shuts down cleanly");
            }
        }
    }
}

fn options(dir: &Path, id: i32, peers: &[SocketAddr], more: Vec<Setting>) -> BrokerOptions {
    let voters: Vec<String> = (1..)
        .zip(peers)
        .map(|(id, address)| format!("{id}@{address}"))
        .collect();
    let settings = [
        ("node.id", id.to_string()),
        ("controller.quorum.voters", voters.join(",")),
        ("weir.cluster.secret.file", dir.join("secret").display().to_string()),
    ];
    let settings = settings.into_iter().chain(more);
    BrokerOptions {
        data_dir: dir.join(format!("data-{id}")),
        boot_id_file: dir.join("boot_id"),
        log: dir.join(format!("{id}.log")),
        settings: settings.map(|(name, value)| (name.to_owned(), value)).collect(),
        without_syncs: false,
        address_space_kib: None,
        open_files: None,
    }
}

/// Picks the inter-broker addresses. Another process could take a free port of 127.0.0.1 before the broker binds it, so
/// each node gets its own loopback address and a port outside the ephemeral range.
fn free_addresses(nodes: i32) -> Vec<SocketAddr> {
    static CLUSTERS: AtomicU8 = AtomicU8::new(0);
    let [.., high, low] = (std::process::id() % 62_500).to_be_bytes();
    let cluster = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    let address = |node: i32| {
        assert!(node < 16, "not enough addresses");
        let host = Ipv4Addr::new(127, high + 1, low, (cluster % 15 + 1) * 16 + node as u8);
        SocketAddr::from((host, 9291 + u16::from(cluster / 15)))
    };
    (1..=nodes).map(address).collect()
}

/// Creates a topic with the given partition count and replication factor.
pub fn create_topic(address: SocketAddr, name: &str, (partitions, replicas): (i32, i16), configs: &[(&str, &str)]) {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let configs = configs.iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(text(name).into())
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let started = Instant::now();
    loop {
        let response = Connection::open(address)
            .and_then(|mut any| any.call(&request))
            .expect("a response");
        // Kafka's admin client retries this too. On a busy machine an election takes longer than the broker waits.
        if response.topics[0].error_code != ResponseError::NotController.code() || started.elapsed() > MAX_WAIT {
            return assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        }
        sleep(Duration::from_millis(50));
    }
}
