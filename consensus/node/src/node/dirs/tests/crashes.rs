//! Moves partitions during appends, compaction and deletion, while disks halt at random operations. After each kill or
//! power cut, acknowledged records must exist, each log must be in one directory, and acknowledged moves must complete.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;

use storage::disk::simulated::CrashOptions;
use storage::disk::{Disk, SimulatedDisk};
use storage::planted::{Bug, plant};

use super::{
    ActiveMove, PATHS, commit_metadata, create, disks, move_all, read, request_move, run_until_idle, setting, start,
    write,
};
use crate::metadata::image::ResourceType;
use crate::{CleanerSettings, Node, Partition};

const TOPICS: [&str; 2] = ["plain", "compacted"];
const RESTARTS: u64 = 5;
const STEPS: u64 = 60;

struct Simulation {
    disks: [SimulatedDisk; 3],
    /// The seed, and how many numbers were drawn.
    rng_state: (u64, u64),
    /// The acknowledged batches of each topic's only partition.
    acknowledged: [BTreeMap<i64, Vec<u8>>; 2],
    /// The directory in which each partition must end up, if known.
    target_dir: [Option<usize>; 2],
    moves: u64,
}

impl Simulation {
    fn random_below(&mut self, bound: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.rng_state.1 += 1;
        self.rng_state.hash(&mut hasher);
        hasher.finish() % bound
    }

    /// Returns the number of completed moves.
    fn run(seed: u64) -> Result<u64, String> {
        let mut world = Simulation {
            disks: disks(seed),
            rng_state: (seed, 0),
            acknowledged: Default::default(),
            target_dir: [None; 2],
            moves: 0,
        };
        let mut node = start(&world.disks).map_err(|error| error.to_string())?;
        create(&node, TOPICS[0], 1, &[("segment.bytes", "400"), ("retention.ms", "-1")]);
        let compacted = [
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
            ("segment.bytes", "400"),
        ];
        create(&node, TOPICS[1], 1, &compacted);
        // A low rate, so that a move takes many steps.
        let rate = ("replica.alter.log.dirs.io.max.bytes.per.second", "5000");
        commit_metadata(&node, vec![setting(ResourceType::Broker, "", rate)]);
        for _ in 0..RESTARTS {
            world.run_until_halt(&node);
            drop(node);
            world.crash();
            // The following startup may crash too.
            if world.random_below(2) == 0 {
                world.halt_within(40);
                drop(start(&world.disks));
                world.crash();
            }
            node = start(&world.disks).map_err(|error| error.to_string())?;
            world.check(&node)?;
        }
        let unbounded = (rate.0, "9000000000000");
        commit_metadata(&node, vec![setting(ResourceType::Broker, "", unbounded)]);
        move_all(&node);
        world.check(&node)?;
        world.check_locations(&node)?;
        Ok(world.moves)
    }

    /// Makes a random disk halt soon. Returns its index and the operation at which it halts.
    fn halt_within(&mut self, operations: u64) -> (usize, u64) {
        let (index, after) = (self.random_below(3) as usize, 1 + self.random_below(operations));
        let at = self.disks[index].operations() + after;
        self.disks[index].halt_at(at);
        (index, at)
    }

    fn crash(&mut self) {
        let is_power_cut = self.random_below(3) > 0;
        for disk in &self.disks {
            match is_power_cut {
                true => disk.crash(CrashOptions::default()),
                false => disk.kill(false),
            }
        }
    }

    fn run_until_halt(&mut self, node: &Node) {
        let mut movers: [ActiveMove; 3] = Default::default();
        let (halt_step, mut halt) = (self.random_below(STEPS / 2), None);
        for step in 0..STEPS {
            if step == halt_step {
                halt = Some(self.halt_within(60));
            }
            if halt.is_some_and(|(index, at)| self.disks[index].operations() >= at) {
                return;
            }
            let which = self.random_below(2) as usize;
            let Some(partition) = node.topics().partition(TOPICS[which], 0) else {
                continue;
            };
            match self.random_below(12) {
                0..=3 => self.write(node, which, &partition),
                4 | 5 => {
                    let index = self.random_below(3) as usize;
                    self.target_dir[which] = request_move(node, &partition, index).ok().map(|()| index);
                }
                6 => self.trim_or_compact(node, which, &partition),
                _ => {
                    for (dir, mover) in node.log_dirs().iter().zip(&mut movers) {
                        node.moves.reset_throttle();
                        node.advance_moves(dir, mover);
                    }
                    run_until_idle(node);
                    let now = node.topics().partition(TOPICS[which], 0);
                    self.moves += u64::from(now.is_some_and(|now| now.dir().id != partition.dir().id));
                    // A move is aborted after an I/O error.
                    if halt.is_some_and(|(index, at)| self.disks[index].operations() >= at) {
                        self.target_dir = [None; 2];
                    }
                }
            }
        }
    }

    fn write(&mut self, node: &Node, which: usize, partition: &Arc<Partition>) {
        let number = self.rng_state.1.to_string();
        if which == 1 {
            write(node, partition, "again", &number);
        }
        self.acknowledged[which].extend(write(node, partition, &number, "value"));
    }

    /// Deletes old records, or runs a compaction round.
    fn trim_or_compact(&mut self, node: &Node, which: usize, partition: &Arc<Partition>) {
        if which == 0 {
            let start = partition.reader().high_watermark().offset - 12;
            self.acknowledged[0].retain(|offset, _| *offset >= start);
            node.delete_records(&[(partition.clone(), start.max(0))]);
            node.run_retention();
            return run_until_idle(node);
        }
        let mut round = node.cleaner().begin(&CleanerSettings {
            map_bytes: 1 << 14,
            load_factor: 0.9,
            io_bytes: 1 << 12,
            max_decompressed: 1 << 20,
            secret: (1, 2),
        });
        while let Some(going) = round {
            round = node.cleaner().step(going, 1 << 20).0;
        }
        run_until_idle(node);
    }

    fn check(&self, node: &Node) -> Result<(), String> {
        if let Some((partition, reason)) = node.faults().first() {
            return Err(format!("{partition}: {reason}"));
        }
        for (topic, acknowledged) in TOPICS.iter().zip(&self.acknowledged) {
            let partition = node.topics().partition(topic, 0).ok_or("a partition is gone")?;
            let found = read(&partition);
            if let Some((offset, _)) = acknowledged.iter().find(|(at, batch)| found.get(at) != Some(batch)) {
                return Err(format!("{topic} has lost offset {offset}"));
            }
        }
        Ok(())
    }

    fn check_locations(&self, node: &Node) -> Result<(), String> {
        for (topic, target_dir) in TOPICS.iter().zip(self.target_dir) {
            let index = node
                .topics()
                .partition(topic, 0)
                .ok_or("a partition is gone")?
                .dir()
                .index;
            // If the source disk halts just after a move, its old directory is kept as a stray.
            let is_aside = |name: &str| name.ends_with("-delete") || name.ends_with("-stray");
            let names = |index: usize| self.disks[index].list(Path::new(PATHS[index])).unwrap();
            let all = (0..3).flat_map(|index| names(index).into_iter().map(move |it| (index, it.name)));
            let all: Vec<_> = all
                .filter(|(_, name)| name.starts_with(topic) && !is_aside(name))
                .collect();
            if all != [(target_dir.unwrap_or(index), format!("{topic}-0"))] {
                return Err(format!(
                    "{topic} was to go to {target_dir:?}, is open in {index}, and there is {all:?}"
                ));
            }
        }
        Ok(())
    }
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

#[test]
fn crash_at_any_step_of_a_move_loses_nothing() {
    let seeds =
        env_number("WEIR_MOVE_SEED").map_or(0..env_number("WEIR_MOVE_SEEDS").unwrap_or(60), |seed| seed..seed + 1);
    let run =
        |seed| Simulation::run(seed).unwrap_or_else(|problem| panic!("{problem}; again with WEIR_MOVE_SEED={seed}"));
    let moves: u64 = seeds.clone().map(run).sum();
    assert!(moves >= seeds.end - seeds.start - 1, "only {moves} moves completed");
}

#[test]
fn detects_injected_missing_syncs() {
    for bug in [Bug::MovedBeforeSync, Bug::MovedBeforeJournal] {
        plant(Some(bug));
        let caught = (0..1_000).find(|seed| Simulation::run(*seed).is_err());
        plant(None);
        let seed = caught.unwrap_or_else(|| panic!("{bug:?} is not caught"));
        assert!(Simulation::run(seed).is_ok(), "seed {seed} fails without {bug:?}");
    }
}
