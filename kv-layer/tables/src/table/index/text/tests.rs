//! A text index on the simulated disk finds exactly the matching rows, despite writes, compaction, restarts and index
//! lag. `WEIR_SEED=7` runs one seed.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::{Condition, Index, SearchTerms, TermStatistics};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;

use crate::tests::fixture::{TestClock, TestEnv, compact, wait};
use crate::{OnlyIf, Write};

const WORDS: [&str; 4] = ["rust", "Tea", "green", "!"];

fn index() -> Index {
    "body:text".parse().unwrap()
}

fn write(env: &TestEnv, random: &mut StdRng) {
    let words: Vec<_> = (0..3).map(|_| WORDS[random.random_range(0..WORDS.len())]).collect();
    let value = format!(r#"{{"body":"{}"}}"#, words.join(" "));
    let write = Write {
        key: Bytes::from(vec![random.random_range(0..12_u8)]),
        value: random.random_bool(0.8).then(|| value.into()),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    let decided = wait(&env.node, env.table.decide(write)).unwrap();
    wait(&env.node, env.table.settled(decided)).unwrap();
}

fn check(env: &TestEnv, seed: u64) {
    let (table, condition) = (&env.table, "body matches 'tea rust'".parse::<Condition>().unwrap());
    let terms = SearchTerms::of(&condition).unwrap();
    let (mut stats, mut found) = (TermStatistics::new(&terms), Vec::new());
    let matches = wait(&env.node, table.search_text(&index(), &terms, &mut stats)).unwrap();
    let visit = |hash, offset, _| found.extend(table.keydir.is_latest(hash, offset).then_some(offset));
    wait(&env.node, matches.each(&terms, &stats.weights(), visit)).unwrap();
    found.sort_unstable();
    let rows = table.scan().unwrap().map(Result::unwrap);
    let expected = rows.filter(|row| condition.holds(&row.value).unwrap());
    let expected: BTreeSet<_> = expected.map(|row| row.offset).collect();
    assert_eq!(found, Vec::from_iter(expected), "WEIR_SEED={seed}");
}

/// Returns how many starts loaded a saved index.
fn run(seed: u64) -> usize {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
    let (mut random, mut loaded) = (StdRng::seed_from_u64(seed), 0);
    for _ in 0..4 {
        let env = TestEnv::start(&disk, &clock);
        loaded += usize::from(env.table.load_text_index(&index()).is_some());
        for _ in 0..40 {
            match random.random_range(0..20) {
                0 => compact(&env.node),
                1..4 => {
                    _ = env
                        .table
                        .text_index(&index())
                        .unwrap()
                        .index_next_records(&env.table)
                        .unwrap()
                }
                4..8 => check(&env, seed),
                _ => write(&env, &mut random),
            }
        }
        drop(env.table);
        env.node.stop();
    }
    loaded
}

#[test]
fn text_index_agrees_with_full_scan() {
    match std::env::var("WEIR_SEED") {
        Ok(seed) => _ = run(seed.parse().expect("a number")),
        Err(_) => assert!((0..6).map(run).sum::<usize>() > 4, "hardly any index was loaded"),
    }
}
