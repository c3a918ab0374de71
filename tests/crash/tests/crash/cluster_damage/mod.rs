//! Bits are flipped and ends cut off in the files of one broker of three. It mends them by itself, or refuses them and is
//! replaced. No other broker takes a wrong byte from it, and in the end it leads with all there was.
//!
//! Each kind of damage is done once, in a role that the seed chooses; `WEIR_DAMAGE_ROUNDS` (1) says how often, with the roles in
//! turn. `WEIR_CRASH_SEED` repeats what can be repeated.

mod files;
mod records;

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::binary;
use crash_tests::broker_process::Starting;
use crash_tests::client::NewTopic;
use crash_tests::cluster::{Cluster, hurried};
use crash_tests::summary::{from_env, say};
use files::{File, Harm, METADATA};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use records::{CONFIGS, Records};

/// So long a damaged broker has for doing harm while no good copy is there: more than an election takes.
const UNWATCHED: Duration = Duration::from_secs(3);
const SCRUB: &str = "weir.scrub.interval.ms";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It comes back to two that have everything.
    Follower,
    /// It led, and comes back to one that lacks the records: nobody else can be elected until the third is back, too.
    Leader,
}

#[test]
fn damage_to_a_log() {
    campaign(&[File::Log], &[Harm::Flip, Harm::FlipPlace, Harm::FlipEpoch, Harm::Cut]);
}

#[test]
fn damage_to_the_log_of_the_metadata() {
    campaign(
        &[File::MetadataLog],
        &[Harm::Flip, Harm::FlipPlace, Harm::FlipEpoch, Harm::Cut],
    );
}

#[test]
fn damage_to_indexes() {
    campaign(&[File::Index, File::TimeIndex], &[Harm::Flip, Harm::Cut]);
}

#[test]
fn damage_to_the_snapshot_of_producers() {
    campaign(&[File::Snapshot], &[Harm::Flip, Harm::Cut]);
}

#[test]
fn damage_to_the_journal() {
    campaign(&[File::Journal], &[Harm::Flip, Harm::Cut]);
}

#[test]
fn a_repair_gives_up_nothing_that_others_have() {
    let (mut cluster, mut random) = (Cluster::start(3, hurried), StdRng::seed_from_u64(0));
    let mut case = Case::new(&mut cluster, "t".to_owned(), &mut random);
    case.write_and_stop(Role::Follower);
    let (data_dir, name) = (case.cluster.options(case.victim).data_dir.clone(), case.records.name());
    Harm::Cut.apply(&File::Log.choose(&data_dir, &name, &mut random), &mut random);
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

fn campaign(files: &[File], harms: &[Harm]) {
    let seed: u64 = from_env("WEIR_CRASH_SEED", rand::random());
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start(3, hurried);
    say(&format!(
        "damage to {files:?}: WEIR_CRASH_SEED={seed}, logs in {}",
        cluster.dir().display()
    ));
    let first = random.random_range(0..2);
    for round in 0..from_env("WEIR_DAMAGE_ROUNDS", 1) {
        let kinds = files.iter().flat_map(|file| harms.iter().map(|harm| (*file, *harm)));
        for (number, (file, harm)) in kinds.enumerate() {
            let role = [Role::Follower, Role::Leader][(first + round + number) % 2];
            let topic = format!("case-{round}-{number}");
            Case::new(&mut cluster, topic, &mut random).run(file, harm, role, &mut random);
        }
    }
    cluster.stop();
}

struct Case<'a> {
    cluster: &'a mut Cluster,
    victim: i32,
    good: i32,
    laggard: i32,
    /// Of a partition whose lead goes back to the victim.
    records: Records,
}

impl<'a> Case<'a> {
    fn new(cluster: &'a mut Cluster, topic: String, random: &mut StdRng) -> Self {
        let mut ids = [1, 2, 3];
        ids.shuffle(random);
        let [victim, good, laggard] = ids;
        cluster.await_whole();
        let new = NewTopic {
            name: &topic,
            partitions: 3,
            configs: &CONFIGS,
        };
        cluster.connect(victim).create_topic(&new).unwrap();
        cluster.await_whole();
        let partitions = cluster.describe(victim, &topic).partitions;
        let own = partitions.iter().find(|it| it.replica_nodes[0] == victim);
        let records = Records {
            index: own.expect("each node is the first of one").partition_index,
            identity: cluster.connect_all().ask(|it| it.init_producer_id()).unwrap(),
            topic,
        };
        Case {
            cluster,
            victim,
            good,
            laggard,
            records,
        }
    }

    fn run(mut self, file: File, harm: Harm, role: Role, random: &mut StdRng) {
        self.write_and_stop(role);
        let data_dir = self.cluster.options(self.victim).data_dir.clone();
        let pristine = files::batches(&data_dir, &self.records.name());
        let path = file.choose(&data_dir, &self.records.name(), random);
        let (at, len) = harm.apply(&path, random);
        say(&format!("{harm:?} at {at} of {len} in {}, {role:?}", path.display()));
        if role == Role::Leader {
            self.leave_alone_with_laggard(&pristine);
        }
        if !self.start_with_scrub(file) {
            assert!(
                matches!(file, File::Journal | File::MetadataLog),
                "{file:?} keeps a broker from starting"
            );
            say(&format!("{file:?}: it is refused, and the node replaced"));
            self.replace();
        }
        self.await_mended(&pristine);
    }

    fn write_and_stop(&mut self, role: Role) {
        if role == Role::Leader {
            self.cluster.end(self.laggard);
        }
        self.records.write(&mut self.cluster.connect_all());
        // Something of the metadata that the laggard lacks.
        let alter = [
            "topic",
            "alter",
            &self.records.topic,
            "--set",
            "max.message.bytes=123456",
        ];
        self.cluster
            .await_that("the topic is changed", || self.cluster.tool(self.victim, &alter));
        self.await_lead();
        if role == Role::Leader {
            self.cluster.kill(self.good);
        }
        self.cluster.end(self.victim);
    }

    /// No scrub warns the victim, and still none of its answers is wrong. In the end it is stopped, and the others run.
    fn leave_alone_with_laggard(&mut self, pristine: &[u8]) {
        let laggards_dir = self.cluster.options(self.laggard).data_dir.clone();
        let mut starting: Vec<(i32, Starting)> = [self.victim, self.laggard]
            .map(|id| (id, self.cluster.launch(id)))
            .into();
        let begun = Instant::now();
        while begun.elapsed() < UNWATCHED {
            for (id, ready) in starting.extract_if(.., |(_, it)| it.is_ready()) {
                self.cluster.await_ready(id, ready);
            }
            for id in self.cluster.running() {
                let answers = self.records.spoiled_answers(&mut self.cluster.connect(id));
                assert!(answers.is_empty(), "node {id} has served damage: {answers:?}");
            }
            sleep(Duration::from_millis(100));
        }
        drop(starting);
        self.cluster.kill_all();
        let taken = files::batches(&laggards_dir, &self.records.name());
        assert!(
            pristine.starts_with(&taken),
            "the damage has spread to node {}",
            self.laggard
        );
        self.cluster.start_together(&[self.good, self.laggard]);
    }

    /// Whether it goes on with its files. Else it has ended with an exit code, or was killed after its scrub took the metadata out
    /// of service, which nothing mends.
    fn start_with_scrub(&mut self, file: File) -> bool {
        let options = self.cluster.options(self.victim);
        let path = options.log.clone();
        let log = || std::fs::read_to_string(&path).unwrap();
        let earlier = log().len();
        options.settings.push((SCRUB.to_owned(), "300".to_owned()));
        let mut starting = self.cluster.launch(self.victim);
        self.cluster.options(self.victim).settings.pop();
        let goes_on = self.cluster.await_that("it starts, or refuses to", || {
            if let Some(status) = starting.ended() {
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

    fn replace(&mut self) {
        let replace = ["cluster", "replace", &self.victim.to_string()];
        self.cluster
            .await_that("it is given up", || self.cluster.tool(self.good, &replace));
        std::fs::remove_dir_all(&self.cluster.options(self.victim).data_dir).unwrap();
        self.cluster.restart(self.victim);
    }

    fn await_mended(&mut self, pristine: &[u8]) {
        let dirs = [self.good, self.laggard, self.victim].map(|id| self.cluster.options(id).data_dir.clone());
        self.cluster.await_that("all have the bytes that were written", || {
            let metadata = files::batches(&dirs[0], METADATA);
            for (partition, right) in [(&self.records.name()[..], pristine), (METADATA, &metadata)] {
                if let Some(dir) = dirs.iter().find(|dir| files::batches(dir, partition) != right) {
                    return Err(format!("{} differs", dir.join(partition).display()));
                }
            }
            Ok(())
        });
        self.await_lead();
        let described = self.cluster.tool(
            self.victim,
            &["topic", "describe", &self.records.topic, "--output", "json"],
        );
        assert!(
            described.unwrap().contains("123456"),
            "a change of the metadata is lost"
        );
    }

    /// Until the victim leads, and has answered everything rightly.
    fn await_lead(&self) {
        let mut victim = self.cluster.connect(self.victim);
        self.cluster.await_that("it leads", || {
            self.records.examine(&mut victim).map_err(|problem| {
                assert!(problem.is_retriable(), "{problem}");
                problem.to_string()
            })
        });
    }
}
