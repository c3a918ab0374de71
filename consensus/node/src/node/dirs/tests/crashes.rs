//! Partitions move while they are written to, cleaned and cut short, and disks stop at any of their operations. After each kill and power
//! cut all that was acknowledged is there, each log lies in one directory, and each move that was answered comes to its end.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;

use storage::disk::simulated::CrashOptions;
use storage::disk::{Disk, SimulatedDisk};
use storage::planted::{Bug, plant};

use super::{Mover, PATHS, change, create, disks, move_all, read, setting, settle, start, wish, write};
use crate::metadata::image::ResourceType;
use crate::{CleanerSettings, Node, Partition};

const TOPICS: [&str; 2] = ["plain", "compacted"];
const LIVES: u64 = 5;
const STEPS: u64 = 60;

struct World {
    disks: [SimulatedDisk; 3],
    /// The seed, and how many numbers were drawn.
    drawn: (u64, u64),
    /// Of each topic's one partition.
    acknowledged: [BTreeMap<i64, Vec<u8>>; 2],
    /// Where each is to lie in the end, if that is certain.
    wished: [Option<usize>; 2],
    moves: u64,
}

impl World {
    fn below(&mut self, bound: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.drawn.1 += 1;
        self.drawn.hash(&mut hasher);
        hasher.finish() % bound
    }

    /// Answers how many moves came to their end.
    fn run(seed: u64) -> Result<u64, String> {
        let mut world = World {
            disks: disks(seed),
            drawn: (seed, 0),
            acknowledged: Default::default(),
            wished: [None; 2],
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
        // Small steps.
        let rate = ("replica.alter.log.dirs.io.max.bytes.per.second", "5000");
        change(&node, vec![setting(ResourceType::Broker, "", rate)]);
        for _ in 0..LIVES {
            world.live(&node);
            drop(node);
            world.crash();
            // The start after it may be cut short as well.
            if world.below(2) == 0 {
                world.halt_within(40);
                drop(start(&world.disks));
                world.crash();
            }
            node = start(&world.disks).map_err(|error| error.to_string())?;
            world.check(&node)?;
        }
        let unbounded = (rate.0, "9000000000000");
        change(&node, vec![setting(ResourceType::Broker, "", unbounded)]);
        move_all(&node);
        world.check(&node)?;
        world.check_places(&node)?;
        Ok(world.moves)
    }

    /// One disk stops before long. Answers which, and at which operation.
    fn halt_within(&mut self, operations: u64) -> (usize, u64) {
        let (place, after) = (self.below(3) as usize, 1 + self.below(operations));
        let at = self.disks[place].operations() + after;
        self.disks[place].halt_at(at);
        (place, at)
    }

    fn crash(&mut self) {
        let is_power_cut = self.below(3) > 0;
        for disk in &self.disks {
            match is_power_cut {
                true => disk.crash(CrashOptions::default()),
                false => disk.kill(false),
            }
        }
    }

    fn live(&mut self, node: &Node) {
        let mut movers: [Mover; 3] = Default::default();
        let (calm, mut halt) = (self.below(STEPS / 2), None);
        for step in 0..STEPS {
            if step == calm {
                halt = Some(self.halt_within(60));
            }
            if halt.is_some_and(|(place, at)| self.disks[place].operations() >= at) {
                return;
            }
            let which = self.below(2) as usize;
            let Some(partition) = node.topics().partition(TOPICS[which], 0) else {
                continue;
            };
            match self.below(12) {
                0..=3 => self.write(node, which, &partition),
                4 | 5 => {
                    let place = self.below(3) as usize;
                    self.wished[which] = wish(node, &partition, place).ok().map(|()| place);
                }
                6 => self.shorten(node, which, &partition),
                _ => {
                    for (dir, mover) in node.log_dirs().iter().zip(&mut movers) {
                        node.moves.forget_rate();
                        node.move_on(dir, mover);
                    }
                    settle(node);
                    let now = node.topics().partition(TOPICS[which], 0);
                    self.moves += u64::from(now.is_some_and(|now| now.dir().id != partition.dir().id));
                    // A move that meets an error is given up.
                    if halt.is_some_and(|(place, at)| self.disks[place].operations() >= at) {
                        self.wished = [None; 2];
                    }
                }
            }
        }
    }

    fn write(&mut self, node: &Node, which: usize, partition: &Arc<Partition>) {
        let number = self.drawn.1.to_string();
        if which == 1 {
            write(node, partition, "again", &number);
        }
        self.acknowledged[which].extend(write(node, partition, &number, "value"));
    }

    /// Deletes old records, or has the cleaner do a round.
    fn shorten(&mut self, node: &Node, which: usize, partition: &Arc<Partition>) {
        if which == 0 {
            let start = partition.reader().high_watermark().offset - 12;
            self.acknowledged[0].retain(|offset, _| *offset >= start);
            node.delete_records(&[(partition.clone(), start.max(0))]);
            node.run_retention();
            return settle(node);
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
        settle(node);
    }

    fn check(&self, node: &Node) -> Result<(), String> {
        if let Some((partition, reason)) = node.troubled().first() {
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

    fn check_places(&self, node: &Node) -> Result<(), String> {
        for (topic, wished) in TOPICS.iter().zip(self.wished) {
            let place = node
                .topics()
                .partition(topic, 0)
                .ok_or("a partition is gone")?
                .dir()
                .place;
            // What a disk has that stops just when a log has left it is kept for the operator.
            let is_aside = |name: &str| name.ends_with("-delete") || name.ends_with("-stray");
            let names = |place: usize| self.disks[place].list(Path::new(PATHS[place])).unwrap();
            let all = (0..3).flat_map(|place| names(place).into_iter().map(move |it| (place, it.name)));
            let all: Vec<_> = all
                .filter(|(_, name)| name.starts_with(topic) && !is_aside(name))
                .collect();
            if all != [(wished.unwrap_or(place), format!("{topic}-0"))] {
                return Err(format!(
                    "{topic} was to go to {wished:?}, is open in {place}, and there is {all:?}"
                ));
            }
        }
        Ok(())
    }
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

#[test]
fn nothing_is_lost_wherever_a_move_is_cut_short() {
    let seeds = number("WEIR_MOVE_SEED").map_or(0..number("WEIR_MOVE_SEEDS").unwrap_or(60), |seed| seed..seed + 1);
    let run = |seed| World::run(seed).unwrap_or_else(|problem| panic!("{problem}; again with WEIR_MOVE_SEED={seed}"));
    let moves: u64 = seeds.clone().map(run).sum();
    assert!(
        moves >= seeds.end - seeds.start - 1,
        "only {moves} moves came to their end"
    );
}

#[test]
fn a_sync_too_few_is_caught() {
    for bug in [Bug::MovedBeforeSync, Bug::MovedBeforeJournal] {
        plant(Some(bug));
        let caught = (0..1_000).find(|seed| World::run(*seed).is_err());
        plant(None);
        let seed = caught.unwrap_or_else(|| panic!("{bug:?} is not caught"));
        assert!(World::run(seed).is_ok(), "seed {seed} fails without {bug:?}");
    }
}
