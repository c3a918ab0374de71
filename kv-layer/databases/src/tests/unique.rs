//! Unique values that move between rows, and columns that the rows lack.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::sqlite::Record;
use super::target::Target;

const KEYS: usize = 9;
const PARTITIONS: usize = 3;
/// Distinct values per unique column; slightly more than the number of rows.
const VALUES: usize = 12;

/// A row's index into the values of `email`, `(list, place)` and `nick`.
type Slots = [usize; 3];
type Model = BTreeMap<usize, Slots>;
type Write = (usize, Option<Slots>);

/// `WEIR_SEEDS=N` runs more seeds, and `WEIR_SEED=N` replays one.
#[tokio::test]
async fn target_matches_source_unless_unique_values_conflict() {
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    for seed in number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(4), |seed| seed..seed + 1) {
        follow_random_writes(seed).await;
    }
}

async fn follow_random_writes(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    // With a required column that the rows lack, the export can only update.
    let is_closed = seed.is_multiple_of(2);
    let mut target = Target::new(&format!(
        "CREATE TABLE t (id INT PRIMARY KEY, email TEXT NOT NULL UNIQUE CHECK (email LIKE '_@x'), list INT NOT NULL, \
         place INT NOT NULL CHECK (place >= 0), nick TEXT, extra TEXT NOT NULL {}, UNIQUE (list, place)); \
         CREATE UNIQUE INDEX nicks ON t (lower(nick)); CREATE TABLE child (id INT PRIMARY KEY REFERENCES t ON DELETE CASCADE)",
        if is_closed { "" } else { "DEFAULT 'new'" }
    ))
    .await;
    let mut stored: Model = (0..KEYS).map(|key| (key, [key; 3])).collect();
    for (key, slots) in &stored {
        let (email, list, place, nick) = values(*slots);
        let nick = nick.map_or("NULL".to_owned(), |nick| format!("'{nick}'"));
        target
            .run(&format!(
                "INSERT INTO t VALUES ({key}, '{email}', {list}, {place}, {nick}, 'new')"
            ))
            .await;
    }
    let mut table = stored.clone();
    // The snapshot has every row. It deletes none, so deletions start after it.
    let mut unread: Vec<Write> = table.iter().map(|(key, slots)| (*key, Some(*slots))).collect();
    let mut has_snapshot = false;
    for round in (0..12).rev() {
        target
            .run("UPDATE t SET extra = id; INSERT OR IGNORE INTO child SELECT id FROM t")
            .await;
        for _ in 0..random.random_range(0..8) {
            unread.extend(random_change(&mut table, &mut random, has_snapshot && !is_closed));
        }
        let ends: [usize; PARTITIONS] = std::array::from_fn(|_| match round == 0 || random.random_bool(0.7) {
            true => unread.len(),
            false => random.random_range(if has_snapshot { 0 } else { KEYS }..=unread.len()),
        });
        let (batch, rest): (Vec<_>, Vec<_>) = unread
            .iter()
            .copied()
            .enumerate()
            .partition(|(at, (key, _))| *at < ends[key % PARTITIONS]);
        let mut next = stored.clone();
        for (_, (key, slots)) in &batch {
            match slots {
                Some(slots) => next.insert(*key, *slots),
                None => next.remove(key),
            };
        }
        if random.random_bool(0.3) {
            target.restart();
        }
        let before = stored.clone();
        match target
            .follow(&batch.iter().map(|(_, write)| record(*write)).collect::<Vec<_>>())
            .await
        {
            Ok(_) => (stored, unread, has_snapshot) = (next, rest.into_iter().map(|it| it.1).collect(), true),
            Err(error) => assert!(error.is_duplicate() && has_duplicate(&next), "seed {seed}: {error}"),
        }
        let expected = stored.iter().map(|(key, slots)| {
            let (email, list, place, nick) = values(*slots);
            let kept = if before.contains_key(key) {
                format!("{key} {key}")
            } else {
                "new null".to_owned()
            };
            format!(
                "{key} {email} {list} {place} {} {kept}",
                nick.as_deref().unwrap_or("null")
            )
        });
        let found = target
            .rows("SELECT t.*, child.id FROM t LEFT JOIN child USING (id) ORDER BY id")
            .await;
        assert_eq!(found, expected.collect::<Vec<_>>(), "seed {seed}");
    }
    assert_eq!(stored, table, "seed {seed}");
}

/// Deletes or creates a row, or changes one of its values, swapping with the row that holds it. Never creates a
/// duplicate.
fn random_change(table: &mut Model, random: &mut StdRng, may_delete: bool) -> Vec<Write> {
    let key = random.random_range(0..KEYS);
    let holder = |table: &Model, column: usize, value| table.iter().find(|it| it.1[column] == value).map(|it| *it.0);
    let mut keys = vec![key];
    match table.get(&key).copied() {
        None => {
            let free = |column| {
                (0..VALUES)
                    .find(|value| holder(table, column, *value).is_none())
                    .unwrap()
            };
            table.insert(key, std::array::from_fn(free));
        }
        Some(_) if may_delete && random.random_bool(0.2) => _ = table.remove(&key),
        Some(own) => {
            let (column, value) = (random.random_range(0..3), random.random_range(0..VALUES));
            if let Some(other) = holder(table, column, value) {
                table.get_mut(&other).unwrap()[column] = own[column];
                keys.push(other);
            }
            table.get_mut(&key).unwrap()[column] = value;
        }
    }
    keys.into_iter().map(|key| (key, table.get(&key).copied())).collect()
}

fn values([email, place, nick]: Slots) -> (String, usize, usize, Option<String>) {
    let letter = char::from(b'a' + email as u8);
    (
        format!("{letter}@x"),
        place % 2,
        place / 2,
        (nick > 1).then(|| format!("Nick{nick}")),
    )
}

fn has_duplicate(table: &Model) -> bool {
    let mut seen = BTreeSet::new();
    let mut slots = table.values().flat_map(|slots| slots.iter().copied().enumerate());
    slots.any(|(column, value)| (column < 2 || value > 1) && !seen.insert((column, value)))
}

fn record((key, slots): Write) -> Record {
    let row =
        |(email, list, place, nick)| json!({"email": email, "list": list, "place": place, "nick": nick}).to_string();
    (key.to_string(), slots.map(values).map(row))
}

#[tokio::test]
async fn moving_unique_value_without_a_cycle_writes_no_placeholder() {
    let mut target = Target::new(
        "CREATE TABLE t (id TEXT PRIMARY KEY, email TEXT NOT NULL UNIQUE); CREATE TABLE audit (id, email); \
         CREATE TRIGGER audited AFTER UPDATE ON t BEGIN INSERT INTO audit VALUES (new.id, new.email); END",
    )
    .await;
    target
        .put(&[("a", r#"{"email":"x"}"#), ("b", r#"{"email":"y"}"#)])
        .await
        .unwrap();
    target
        .put(&[("b", r#"{"email":"x"}"#), ("a", r#"{"email":"z"}"#)])
        .await
        .unwrap();
    assert_eq!(target.rows("SELECT * FROM audit").await, ["a z", "b x"]);
}

#[tokio::test]
async fn resolves_long_cycle_of_unique_value_swaps() {
    const ROWS: usize = 400;
    let mut target = Target::new("CREATE TABLE t (id INT PRIMARY KEY, rank INT NOT NULL UNIQUE)").await;
    for shift in [0, 1] {
        let keys = (0..ROWS).map(|at| at * 173 % ROWS);
        let rows = keys.map(|key| (key.to_string(), Some(json!({"rank": (key + shift) % ROWS}).to_string())));
        target.follow(&rows.collect::<Vec<_>>()).await.unwrap();
    }
    let count = format!("SELECT count(*) FROM t WHERE rank = (id + 1) % {ROWS}");
    assert_eq!(target.rows(&count).await, [ROWS.to_string()]);
}

#[tokio::test]
async fn swap_avoids_null_placeholder_if_foreign_key_cascades() {
    let (first, swapped) = (
        [("a", r#"{"n":1}"#), ("b", r#"{"n":2}"#)],
        [("a", r#"{"n":2}"#), ("b", r#"{"n":1}"#)],
    );
    let mut target = Target::new("CREATE TABLE t (id TEXT PRIMARY KEY, n INT UNIQUE CHECK (n IN (1, 2)))").await;
    target.put(&first).await.unwrap();
    target.put(&swapped).await.unwrap();
    target
        .run("CREATE TABLE child (n INT REFERENCES t (n) ON UPDATE CASCADE); INSERT INTO child VALUES (1)")
        .await;
    let error = target.put(&first).await.unwrap_err().to_string();
    assert!(error.contains("must accept NULL or an unused value"), "{error}");
    assert_eq!(
        target
            .rows("SELECT id, n FROM t LEFT JOIN child USING (n) WHERE child.n")
            .await,
        ["b 1"]
    );
}

#[tokio::test]
async fn missing_not_null_column_is_kept_on_update_and_fails_insert() {
    let mut target = Target::new(
        "CREATE TABLE t (id TEXT PRIMARY KEY, plan TEXT DEFAULT 'free', n INT, owner TEXT NOT NULL); \
         INSERT INTO t VALUES ('a', 'gold', 0, 'ana'), ('b', 'gold', 0, 'bo')",
    )
    .await;
    target.put(&[("a", "{}")]).await.unwrap();
    target
        .put(&[("a", r#"{"n":1}"#), ("b", r#"{"plan":"pro"}"#)])
        .await
        .unwrap();
    let error = target
        .put(&[("a", r#"{"n":2}"#), ("c", "{}")])
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("t.owner") && error.contains("give the column a default"),
        "{error}"
    );
    assert_eq!(target.rows("SELECT * FROM t").await, ["a free 1 ana", "b pro null bo"]);
}
