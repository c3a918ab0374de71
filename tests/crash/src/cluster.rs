//! Several brokers that are one cluster, as processes: each can be killed, started again, and paused.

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
use crate::broker_process::{Broker, BrokerOptions, Starting, start};
use crate::client::{Brokers, Connection, ProducerIdentity};
use crate::ledger::Ledger;

/// What has not come about by then never will.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// What the brokers prove to each other.
pub const SECRET: &str = "a secret of these brokers";

/// A property and its value.
pub type Setting = (&'static str, String);

/// The brokers that run, by their ids.
pub type Addresses = Arc<Mutex<BTreeMap<i32, SocketAddr>>>;

/// Settings by which happens within a second what takes minutes else.
pub fn hurried(_: i32) -> Vec<Setting> {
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

/// Brokers with the ids from 1 on.
#[derive(Debug)]
pub struct Cluster {
    dir: TempDir,
    options: Vec<BrokerOptions>,
    peers: Vec<SocketAddr>,
    brokers: Vec<Option<Broker>>,
    /// Where those serve clients that run.
    pub addresses: Addresses,
}

impl Cluster {
    /// Starts so many brokers, each with settings of its own, and waits until all are ready.
    pub fn start(nodes: i32, settings: impl Fn(i32) -> Vec<Setting>) -> Self {
        let mut cluster = Cluster::new(nodes, settings);
        cluster.start_together(&Vec::from_iter(1..=nodes));
        cluster
    }

    /// So many brokers, of which none runs yet.
    pub fn new(nodes: i32, settings: impl Fn(i32) -> Vec<Setting>) -> Self {
        let mut dir = tempfile::Builder::new()
            .prefix("weir-cluster-")
            .tempdir()
            .expect("a directory");
        // Its logs are needed unless the test passes.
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

    /// How a broker is started the next time.
    pub fn options(&mut self, id: i32) -> &mut BrokerOptions {
        &mut self.options[id as usize - 1]
    }

    /// Where a broker listens for the others.
    pub fn peer_address(&self, id: i32) -> SocketAddr {
        self.peers[id as usize - 1]
    }

    /// The ids of those that run.
    pub fn running(&self) -> Vec<i32> {
        self.addresses.lock().keys().copied().collect()
    }

    /// Kills all that run.
    pub fn kill_all(&mut self) {
        self.running().into_iter().for_each(|id| self.kill(id));
    }

    /// New connections to all that run.
    pub fn connect_all(&self) -> Brokers {
        let addresses = self.addresses.lock().clone();
        Brokers::open(addresses.into_values()).expect("brokers that run take connections")
    }

    /// Runs a command of `weir` against a broker; what it printed.
    pub fn tool(&self, at: i32, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(binary::weir()?);
        command
            .args(arguments)
            .args(["--bootstrap-server", &self.address(at).to_string()]);
        let output = command.output().map_err(|problem| problem.to_string())?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    /// Tries something until it succeeds.
    pub fn await_that<T>(&self, what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
        let (begun, dir) = (Instant::now(), self.dir().display());
        loop {
            match attempt() {
                Ok(done) => return done,
                Err(why) => assert!(begun.elapsed() < PATIENCE, "{what}: not so, see {dir}: {why}"),
            }
            sleep(Duration::from_millis(100));
        }
    }

    /// Waits until a load has got a thousand more records acknowledged, and its groups have begun to commit.
    pub fn await_progress(&self, ledger: &Ledger) {
        let before = ledger.totals();
        self.await_that("clients go on", || {
            let now = ledger.totals();
            let goes_on = now.acknowledged >= before.acknowledged + 1_000 && now.commits > 0;
            goes_on.then_some(()).ok_or_else(|| format!("{before:?}, then {now:?}"))
        });
    }

    /// Waits until each broker says that no partition lacks anything, and that any node can be spared.
    pub fn await_whole(&self) {
        let nodes = self.brokers.len();
        for id in 1..=nodes as i32 {
            self.await_that("the cluster is whole", || {
                let status = self.tool(id, &["cluster", "status", "--output", "json"])?;
                let status: String = status.split_whitespace().collect();
                let is_whole =
                    status.contains(r#""lacking":[]"#) && status.matches(r#""needed_by":[]"#).count() == nodes;
                is_whole.then_some(()).ok_or(status)
            });
        }
    }

    /// Where one that runs serves clients.
    pub fn any(&self) -> SocketAddr {
        *self.addresses.lock().values().next().expect("one runs")
    }

    /// A new idempotent producer.
    pub fn identity(&self) -> ProducerIdentity {
        let any = Connection::open(self.any());
        any.and_then(|mut any| any.init_producer_id()).expect("an answer")
    }

    /// Where its data and logs are.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Where a broker that runs serves clients.
    pub fn address(&self, id: i32) -> SocketAddr {
        self.broker(id).address
    }

    /// Where it tells its metrics.
    pub fn admin(&self, id: i32) -> SocketAddr {
        self.broker(id).admin
    }

    /// A new connection to a broker that runs.
    pub fn connect(&self, id: i32) -> Connection {
        Connection::open(self.address(id)).expect("a broker that runs takes connections")
    }

    /// Kills a broker.
    pub fn kill(&mut self, id: i32) {
        self.addresses.lock().remove(&id);
        self.brokers[id as usize - 1].take().expect("it runs").kill();
    }

    /// Stops a broker in order.
    pub fn end(&mut self, id: i32) {
        let place = id as usize - 1;
        let broker = self.brokers[place].take().expect("it runs");
        broker.stop(&self.options[place]).expect("it stops in order");
        self.addresses.lock().remove(&id);
    }

    /// Starts one again that was killed.
    pub fn restart(&mut self, id: i32) {
        self.start_together(&[id]);
    }

    /// Starts several, which may need each other to become ready.
    pub fn start_together(&mut self, ids: &[i32]) {
        let starting: Vec<_> = ids.iter().map(|id| self.launch(*id)).collect();
        for (id, starting) in ids.iter().zip(starting) {
            self.await_ready(*id, starting);
        }
    }

    /// Starts one without waiting for it.
    pub fn launch(&self, id: i32) -> Starting {
        start(&binary::weir().expect("the binary"), &self.options[id as usize - 1]).expect("it starts")
    }

    /// Waits for one that was launched, which runs from then on.
    pub fn await_ready(&mut self, id: i32, starting: Starting) {
        let place = id as usize - 1;
        let options = &self.options[place];
        let broker = starting.await_ready(options).expect("it is ready");
        self.addresses.lock().insert(id, broker.address);
        self.brokers[place] = Some(broker);
    }

    /// Waits until each partition is led by its first replica.
    pub fn await_first_leaders(&self) {
        let begun = Instant::now();
        let request = MetadataRequest::default().with_topics(None);
        let mut any = Connection::open(self.any()).expect("a broker that runs takes connections");
        loop {
            let answer = any.call(&request).expect("an answer");
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.all(|partition| partition.replica_nodes.first() == Some(&partition.leader_id)) {
                return;
            }
            assert!(begun.elapsed() < PATIENCE, "the lead does not go back: {answer:?}");
            sleep(Duration::from_millis(50));
        }
    }

    /// Holds a broker still: its connections stay.
    pub fn pause(&self, id: i32) {
        let pid = self.signal(id, Signal::STOP);
        // On a busy machine its threads go on for a moment.
        waitpid(Some(pid), WaitOptions::UNTRACED).expect("it is a child of this test");
    }

    /// Lets one go on that was paused.
    pub fn resume(&self, id: i32) {
        self.signal(id, Signal::CONT);
    }

    fn signal(&self, id: i32, signal: Signal) -> Pid {
        let pid = Pid::from_raw(self.broker(id).pid() as i32).expect("a process has an id");
        kill_process(pid, signal).expect("it is a child of this test");
        pid
    }

    /// One that runs.
    pub fn broker(&self, id: i32) -> &Broker {
        self.brokers[id as usize - 1].as_ref().expect("it runs")
    }

    /// A topic as a broker describes it.
    pub fn describe(&self, at: i32, topic: &str) -> MetadataResponseTopic {
        let name = TopicName(StrBytes::from_string(topic.to_owned()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(name))]))
            .with_allow_auto_topic_creation(false);
        let answer = self.connect(at).call(&request).expect("an answer");
        answer.topics.into_iter().next().expect("the topic that was asked for")
    }

    /// Waits until something is true of a topic as a broker describes it.
    pub fn await_topic(
        &self,
        at: i32,
        topic: &str,
        what: &str,
        is_so: impl Fn(&MetadataResponseTopic) -> bool,
    ) -> MetadataResponseTopic {
        let begun = Instant::now();
        loop {
            let described = self.describe(at, topic);
            if is_so(&described) {
                return described;
            }
            let dir = self.dir().display();
            assert!(begun.elapsed() < PATIENCE, "{what}: not so, see {dir}: {described:?}");
            sleep(Duration::from_millis(50));
        }
    }

    /// Stops all that run in order, and removes their data.
    pub fn stop(mut self) {
        self.dir.disable_cleanup(false);
        for (broker, options) in self.brokers.into_iter().zip(&self.options) {
            if let Some(broker) = broker {
                broker.stop(options).expect("it stops in order");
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

/// Where the nodes of a cluster listen for each other. A free port of 127.0.0.1 could be gone before the broker asks for it; of these
/// addresses nobody else has any, and the port is not one that the system gives out.
fn free_addresses(nodes: i32) -> Vec<SocketAddr> {
    static CLUSTERS: AtomicU8 = AtomicU8::new(0);
    let [.., high, low] = (std::process::id() % 62_500).to_be_bytes();
    let cluster = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    let address = |node: i32| {
        assert!(node < 16, "there are not so many addresses");
        let host = Ipv4Addr::new(127, high + 1, low, (cluster % 15 + 1) * 16 + node as u8);
        SocketAddr::from((host, 9291 + u16::from(cluster / 15)))
    };
    (1..=nodes).map(address).collect()
}

/// Makes a topic whose partitions have so many replicas.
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
    let begun = Instant::now();
    loop {
        let answer = Connection::open(address)
            .and_then(|mut any| any.call(&request))
            .expect("an answer");
        // Kafka's admin client retries this too. On a busy machine an election takes longer than the broker waits.
        if answer.topics[0].error_code != ResponseError::NotController.code() || begun.elapsed() > PATIENCE {
            return assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
        }
        sleep(Duration::from_millis(50));
    }
}
