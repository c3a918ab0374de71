//! Flips bits in, or truncates, the files of one broker of three. The broker either repairs them, or refuses to run and
//! is replaced. The corruption must not spread, and in the end the broker must lead with all data intact.
//!
//! Each kind of corruption is applied `WEIR_DAMAGE_ROUNDS` times (default 1), alternating between follower and leader.
//! `WEIR_CRASH_SEED` replays the random choices.

mod files;
mod records;

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::binary;
use crash_tests::broker_process::StartingBroker;
use crash_tests::client::NewTopic;
use crash_tests::cluster::{Cluster, short_intervals};
use crash_tests::summary::{from_env, print_status};
use files::{Fault, File, METADATA};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use records::{CONFIGS, Records};

/// How long the corrupt broker runs with no intact replica online. Longer than an election.
const EXPOSURE_TIME: Duration = Duration::from_secs(3);
const SCRUB_INTERVAL: &str = "weir.scrub.interval.ms";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The corrupt broker rejoins two brokers that have all data.
    Follower,
    /// The corrupt broker was the leader and rejoins a broker that lacks the records, so it is the only electable
    /// replica until the third returns.
    Leader,
}

#[test]
fn recovers_from_corrupt_log() {
    run_cases(
        &[File::Log],
        &[Fault::FlipBit, Fault::FlipFraming, Fault::FlipEpoch, Fault::Truncate],
    );
}

#[test]
fn recovers_from_corrupt_metadata_log() {
    run_cases(
        &[File::MetadataLog],
        &[Fault::FlipBit, Fault::FlipFraming, Fault::FlipEpoch, Fault::Truncate],
    );
}

#[test]
fn recovers_from_corrupt_indexes() {
    run_cases(&[File::Index, File::TimeIndex], &[Fault::FlipBit, Fault::Truncate]);
}

#[test]
fn recovers_from_corrupt_producer_snapshot() {
    run_cases(&[File::Snapshot], &[Fault::FlipBit, Fault::Truncate]);
}

#[test]
fn recovers_from_corrupt_journal() {
    run_cases(&[File::Journal], &[Fault::FlipBit, Fault::Truncate]);
}

#[test]
fn log_repair_refuses_data_loss_if_other_replicas_exist() {
    let (mut cluster, mut random) = (Cluster::start(3, short_intervals), StdRng::seed_from_u64(0));
    let mut case = Case::new(&mut cluster, "t".to_owned(), &mut random);
    case.write_and_stop(Role::Follower);
    let (data_dir, name) = (case.cluster.options(case.victim).data_dir.clone(), case.records.name());
    Fault::Truncate.apply(&File::Log.choose(&data_dir, &name, &mut random), &mut random);
    let before = files::batches(&data_dir, &name);
    let mut repair = Command::new(binary::weir().unwrap());
    repair
        .args(["log", "repair", "--accept-loss"])
        .arg(data_dir.join(&name));
    let output = repair.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("other nodes have replicas"),
        "{output:?}"
    );
    assert!(files::batches(&data_dir, &name) == before);
    cluster.stop();
}

fn run_cases(files: &[File], faults: &[Fault]) {
    let seed: u64 = from_env("WEIR_CRASH_SEED", rand::random());
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start(3, short_intervals);
    print_status(&format!(
        "corruption of {files:?}: WEIR_CRASH_SEED={seed}, logs in {}",
        cluster.dir().display()
    ));
    let first = random.random_range(0..2);
    for round in 0..from_env("WEIR_DAMAGE_ROUNDS", 1) {
        let kinds = files.iter().flat_map(|file| faults.iter().map(|fault| (*file, *fault)));
        for (number, (file, fault)) in kinds.enumerate() {
            let role = [Role::Follower, Role::Leader][(first + round + number) % 2];
            let topic = format!("case-{round}-{number}");
            Case::new(&mut cluster, topic, &mut random).run(file, fault, role, &mut random);
        }
    }
    cluster.stop();
}

struct Case<'a> {
    cluster: &'a mut Cluster,
    victim: i32,
    healthy: i32,
    laggard: i32,
    /// In a partition whose preferred leader is the victim.
    records: Records,
}

impl<'a> Case<'a> {
    fn new(cluster: &'a mut Cluster, topic: String, random: &mut StdRng) -> Self {
        let mut ids = [1, 2, 3];
        ids.shuffle(random);
        let [victim, healthy, laggard] = ids;
        cluster.await_healthy();
        let new = NewTopic {
            name: &topic,
            partitions: 3,
            configs: &CONFIGS,
        };
        cluster.connect(victim).create_topic(&new).unwrap();
        cluster.await_healthy();
        let partitions = cluster.describe(victim, &topic).partitions;
        let own = partitions.iter().find(|it| it.replica_nodes[0] == victim);
        let records = Records {
            index: own
                .expect("each node is the preferred leader of a partition")
                .partition_index,
            identity: cluster.connect_all().call(|it| it.init_producer_id()).unwrap(),
            topic,
        };
        Case {
            cluster,
            victim,
            healthy,
            laggard,
            records,
        }
    }

    fn run(mut self, file: File, fault: Fault, role: Role, random: &mut StdRng) {
        self.write_and_stop(role);
        let data_dir = self.cluster.options(self.victim).data_dir.clone();
        let pristine = files::batches(&data_dir, &self.records.name());
        let path = file.choose(&data_dir, &self.records.name(), random);
        let (at, len) = fault.apply(&path, random);
        print_status(&format!("{fault:?} at {at} of {len} in {}, {role:?}", path.display()));
        if role == Role::Leader {
            self.run_without_healthy_replica(&pristine);
        }
        if !self.start_with_scrub(file) {
            assert!(
                matches!(file, File::Journal | File::MetadataLog),
                "{file:?} keeps a broker from starting"
            );
            print_status(&format!("{file:?}: startup failed; replacing the node"));
            self.replace_victim();
        }
        self.await_repaired(&pristine);
    }

    fn write_and_stop(&mut self, role: Role) {
        if role == Role::Leader {
            self.cluster.stop_node(self.laggard);
        }
        self.records.write(&mut self.cluster.connect_all());
        // Write a metadata record that the lagging broker misses.
        let alter = [
            "topic",
            "alter",
            &self.records.topic,
            "--set",
            "max.message.bytes=123456",
        ];
        self.cluster
            .wait_until("the topic is changed", || self.cluster.run_cli(self.victim, &alter));
        self.await_victim_leads();
        if role == Role::Leader {
            self.cluster.kill(self.healthy);
        }
        self.cluster.stop_node(self.victim);
    }

    /// Runs the victim with only the lagging broker and no scrub, and checks that it neither serves nor replicates
    /// corrupt data. Leaves the victim stopped and the others running.
    fn run_without_healthy_replica(&mut self, pristine: &[u8]) {
        let laggards_dir = self.cluster.options(self.laggard).data_dir.clone();
        let mut starting: Vec<(i32, StartingBroker)> = [self.victim, self.laggard]
            .map(|id| (id, self.cluster.launch(id)))
            .into();
        let begun = Instant::now();
        while begun.elapsed() < EXPOSURE_TIME {
            for (id, ready) in starting.extract_if(.., |(_, it)| it.is_ready()) {
                self.cluster.await_ready(id, ready);
            }
            for id in self.cluster.running() {
                let answers = self.records.corrupt_responses(&mut self.cluster.connect(id));
                assert!(answers.is_empty(), "node {id} served corrupt data: {answers:?}");
            }
            sleep(Duration::from_millis(100));
        }
        drop(starting);
        self.cluster.kill_all();
        let taken = files::batches(&laggards_dir, &self.records.name());
        assert!(
            pristine.starts_with(&taken),
            "the corruption spread to node {}",
            self.laggard
        );
        self.cluster.start_together(&[self.healthy, self.laggard]);
    }

    /// Returns whether the victim can keep its files. If not, it has exited with an error, or was killed after the
    /// scrub took its metadata log offline, which cannot be repaired.
    fn start_with_scrub(&mut self, file: File) -> bool {
        let options = self.cluster.options(self.victim);
        let path = options.log.clone();
        let log = || std::fs::read_to_string(&path).unwrap();
        let earlier = log().len();
        options.settings.push((SCRUB_INTERVAL.to_owned(), "300".to_owned()));
        let mut starting = self.cluster.launch(self.victim);
        self.cluster.options(self.victim).settings.pop();
        let goes_on = self.cluster.wait_until("the broker starts or exits", || {
            if let Some(status) = starting.exit_status() {
                assert!(status.code().is_some_and(|code| code != 0), "{status}");
                return Ok(false);
            }
            let known = match file {
                File::MetadataLog => log()[earlier..]
                    .contains("the metadata log is out of service")
                    .then_some(false),
                _ => starting.is_ready().then_some(true),
            };
            known.ok_or_else(|| "neither".to_owned())
        });
        assert_eq!(log().lines().find(|line| line.contains("panicked")), None);
        if goes_on {
            self.cluster.await_ready(self.victim, starting);
        }
        goes_on
    }

    fn replace_victim(&mut self) {
        let replace = ["cluster", "replace", &self.victim.to_string()];
        self.cluster.wait_until("`cluster replace` succeeds", || {
            self.cluster.run_cli(self.healthy, &replace)
        });
        std::fs::remove_dir_all(&self.cluster.options(self.victim).data_dir).unwrap();
        self.cluster.restart(self.victim);
    }

    fn await_repaired(&mut self, pristine: &[u8]) {
        let dirs = [self.healthy, self.laggard, self.victim].map(|id| self.cluster.options(id).data_dir.clone());
        self.cluster.wait_until("all replicas have the original bytes", || {
            let metadata = files::batches(&dirs[0], METADATA);
            for (partition, right) in [(&self.records.name()[..], pristine), (METADATA, &metadata)] {
                if let Some(dir) = dirs.iter().find(|dir| files::batches(dir, partition) != right) {
                    return Err(format!("{} differs", dir.join(partition).display()));
                }
            }
            Ok(())
        });
        self.await_victim_leads();
        let described = self.cluster.run_cli(
            self.victim,
            &["topic", "describe", &self.records.topic, "--output", "json"],
        );
        assert!(described.unwrap().contains("123456"), "a metadata change was lost");
    }

    /// Waits until the victim is the leader and serves all data correctly.
    fn await_victim_leads(&self) {
        let mut victim = self.cluster.connect(self.victim);
        self.cluster.wait_until("the broker is the leader", || {
            self.records.verify(&mut victim).map_err(|problem| {
                assert!(problem.is_retriable(), "{problem}");
                problem.to_string()
            })
        });
    }
}
