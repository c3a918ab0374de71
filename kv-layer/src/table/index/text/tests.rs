//! A text index on the simulated disk: whatever is written, cleaned or saved, and however far the index is behind, it names
//! the rows that have a word. `WEIR_SEED=7` runs one seed.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::{Census, Condition, Index, Sought};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;

use crate::tests::life::{Life, TestClock, clean, wait};
use crate::{OnlyIf, Write};

const WORDS: [&str; 4] = ["rust", "Tea", "green", "!"];

fn index() -> Index {
    "body:text".parse().unwrap()
}

fn write(life: &Life, random: &mut StdRng) {
    let words: Vec<_> = (0..3).map(|_| WORDS[random.random_range(0..WORDS.len())]).collect();
    let value = format!(r#"{{"body":"{}"}}"#, words.join(" "));
    let write = Write {
        key: Bytes::from(vec![random.random_range(0..12_u8)]),
        value: random.random_bool(0.8).then(|| value.into()),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    let decided = wait(&life.node, life.table.decide(write)).unwrap();
    wait(&life.node, life.table.settled(decided)).unwrap();
}

fn check(life: &Life, seed: u64) {
    let (table, condition) = (&life.table, "body matches 'tea rust'".parse::<Condition>().unwrap());
    let sought = Sought::of(&condition).unwrap();
    let (mut census, mut found) = (Census::new(&sought), Vec::new());
    let looked = wait(&life.node, table.look_for_words(&index(), &sought, &mut census)).unwrap();
    let tell = |hash, offset, _| found.extend(table.keydir.is_latest(hash, offset).then_some(offset));
    wait(&life.node, looked.each(&sought, &census.weights(), tell)).unwrap();
    found.sort_unstable();
    let rows = table.scan().unwrap().map(Result::unwrap);
    let meant = rows.filter(|row| condition.holds(&row.value).unwrap());
    let meant: BTreeSet<_> = meant.map(|row| row.offset).collect();
    assert_eq!(found, Vec::from_iter(meant), "WEIR_SEED={seed}");
}

/// Answers how often a start has found the index saved.
fn run(seed: u64) -> usize {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
    let (mut random, mut loaded) = (StdRng::seed_from_u64(seed), 0);
    for _ in 0..4 {
        let life = Life::start(&disk, &clock);
        loaded += usize::from(life.table.load_text(&index()).is_some());
        for _ in 0..40 {
            match random.random_range(0..20) {
                0 => clean(&life.node),
                1..4 => _ = life.table.text(&index()).unwrap().step(&life.table).unwrap(),
                4..8 => check(&life, seed),
                _ => write(&life, &mut random),
            }
        }
        drop(life.table);
        life.node.stop();
    }
    loaded
}

#[test]
fn a_text_index_names_the_rows_that_have_the_words() {
    match std::env::var("WEIR_SEED") {
        Ok(seed) => _ = run(seed.parse().expect("a number")),
        Err(_) => assert!((0..6).map(run).sum::<usize>() > 4, "hardly any index was loaded"),
    }
}
