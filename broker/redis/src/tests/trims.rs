//! Large ranges are removed with few writes, and their records are deleted later.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::collection::collect_garbage;

fn numbered(count: usize, element: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(element)).join(" ")
}

fn sweep(rows: &mut InMemory, limit: usize) -> usize {
    let ids = BTreeSet::from_iter(rows.rows.keys().filter_map(|key| part_of(key)));
    ids.iter().map(|id| collect_garbage(rows, id, limit).unwrap()).sum()
}

fn element_records(rows: &InMemory) -> usize {
    let is_element = |key: &&Bytes| part_of(key).is_some() && matches!(key[24], b'e' | b'd');
    rows.rows.keys().filter(is_element).count()
}

#[test]
fn long_list_trim_takes_few_writes_and_leaks_no_records() {
    let mut rows = InMemory::default();
    run(&mut rows, &format!("RPUSH l {}", numbered(12_000, |it| it.to_string())));
    let before = rows.rows.clone();
    check(&mut rows, &[("LTRIM l 5000 5099", "+OK")]);
    let changed = rows.rows.iter().filter(|(key, row)| before.get(*key) != Some(row));
    assert!(changed.count() + before.len().saturating_sub(rows.rows.len()) < 20);
    while sweep(&mut rows, 1_000) > 0 {}
    assert_eq!(element_records(&rows), 100);
    check(
        &mut rows,
        &[
            ("LLEN l", ":100"),
            ("LINDEX l 0", "$4 5000"),
            ("LINDEX l -1", "$4 5099"),
        ],
    );
    (0..100).for_each(|_| _ = run(&mut rows, "LPOP l"));
    assert!(rows.rows.keys().all(|key| *key == MARK));
}

#[test]
fn trimmed_members_are_gone_at_once_and_can_be_added_again() {
    for seed in 0..3 {
        let (mut rows, mut model, mut random) = (InMemory::default(), BTreeMap::new(), StdRng::seed_from_u64(seed));
        for _ in 0..6 {
            let added =
                Vec::from_iter((0..1_200).map(|_| (random.random_range(0..3), random.random_range(1_000..3_000))));
            run(
                &mut rows,
                &format!(
                    "ZADD z {}",
                    numbered(added.len(), |it| format!("{} {}", added[it].0, added[it].1))
                ),
            );
            model.extend(added.into_iter().map(|(score, member)| (member, score)));
            sweep(&mut rows, random.random_range(0..300));
            let order = BTreeSet::from_iter(model.iter().map(|(member, score)| (*score, *member)));
            let start = random.random_range(1..100);
            check(
                &mut rows,
                &[(&format!("ZREMRANGEBYRANK z {start} {}", start + 599), ":600")],
            );
            order
                .iter()
                .skip(start)
                .take(600)
                .for_each(|(_, member)| _ = model.remove(member));
            for member in (1_000..3_000).step_by(7) {
                let score = model
                    .get(&member)
                    .map_or("$-1".to_owned(), |score| format!("$1 {score}"));
                assert_eq!(run(&mut rows, &format!("ZSCORE z {member}")), score, "seed {seed}");
            }
        }
        while sweep(&mut rows, 1_000) > 0 {}
        assert_eq!(element_records(&rows), model.len(), "seed {seed}");
        for member in model.keys() {
            check(&mut rows, &[(&format!("ZREM z {member}"), ":1")]);
        }
        assert!(rows.rows.keys().all(|key| *key == MARK), "seed {seed}");
    }
}

#[test]
fn xadd_deletes_trimmed_entry_records_without_the_sweeper() {
    let mut rows = InMemory::default();
    (1..=700).for_each(|id| _ = run(&mut rows, &format!("XADD x {id} f v")));
    check(&mut rows, &[("XTRIM x MAXLEN 10", ":690")]);
    assert!(element_records(&rows) > 500);
    (701..=740).for_each(|id| _ = run(&mut rows, &format!("XADD x {id} f v")));
    // 50 entries, and the stream's counters.
    assert_eq!((element_records(&rows), sweep(&mut rows, 1_000)), (51, 0));
}
