//! Pushdown must not change results. `WEIR_SQL_SEEDS` sets the number of seeds; `WEIR_SQL_SEED` runs a single one.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::{LIMITS, Memory, rows, run};
use sql::{Engine, Record};

const COMPARISONS: [&str; 6] = ["=", "<", "<=", ">", ">=", "<>"];

fn seeds() -> impl Iterator<Item = (u64, StdRng)> {
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    let seeds = number("WEIR_SQL_SEED").map_or(0..number("WEIR_SQL_SEEDS").unwrap_or(12), |seed| seed..seed + 1);
    seeds.map(|seed| (seed, StdRng::seed_from_u64(seed)))
}

fn pick<T: Clone>(random: &mut StdRng, all: &[T]) -> T {
    all.choose(random).unwrap().clone()
}

/// Returns a random JSON value for `field`.
fn random_value(random: &mut StdRng, field: &str) -> String {
    let long = |end| format!("\"{}{end}\"", "z".repeat(300));
    match field {
        "n" => random.random_range(-3..8).to_string(),
        "x" => pick(
            random,
            &["-0.0", "0", "0.5", "2", "-7.25", "9007199254740993", "9007199254740992"],
        )
        .to_owned(),
        "b" => random.random::<bool>().to_string(),
        _ if random.random_bool(0.15) => long(random.random_range(0..9)),
        _ => pick(
            random,
            &["\"\"", "\"a\"", "\"ab\"", "\"b\"", "\"5\"", "\"é\"", "\"a\\\\\""],
        )
        .to_owned(),
    }
}

fn random_row(random: &mut StdRng) -> String {
    let mut fields = Vec::new();
    for field in ["n", "x", "b", "s"] {
        match random.random_range(0..10) {
            0 => {}
            1 => fields.push(format!("\"{field}\":null")),
            _ => fields.push(format!("\"{field}\":{}", random_value(random, field))),
        }
    }
    format!("{{{}}}", fields.join(","))
}

fn random_condition(random: &mut StdRng) -> String {
    let field = pick(random, &["n", "x", "b", "s"]);
    let [one, other] = [(); 2].map(|()| random_value(random, field).replace('"', "'"));
    match random.random_range(0..12) {
        0 => format!("{field} is null"),
        1 => format!("{field} in ({one}, {other})"),
        2 => format!("not ({field} < {one})"),
        3 => "s like 'a%'".to_owned(),
        4 => format!("({field} = {one} or n = 2)"),
        5 => "key in ('k1', 'k1001', 'none')".to_owned(),
        _ => format!("{field} {} {one}", pick(random, &COMPARISONS)),
    }
}

fn random_query(random: &mut StdRng) -> String {
    let conditions: Vec<_> = (0..random.random_range(0..3))
        .map(|_| random_condition(random))
        .collect();
    let conditions = [vec!["true".to_owned()], conditions].concat().join(" and ");
    let field = pick(random, &["n", "x", "b", "s"]);
    let order = format!(
        "{} {}",
        pick(random, &["asc", "desc"]),
        pick(random, &["", "nulls first", "nulls last"])
    );
    let limit = pick(random, &[1, 3, 20, 2_000]);
    match random.random_range(0..3) {
        0 => format!("select key from t where {conditions} order by key"),
        1 => format!("select {field} from t where {conditions} order by {field} {order} limit {limit}"),
        _ => format!("select key from t where {conditions} order by {field} {order}, key desc limit {limit} offset 1"),
    }
}

#[tokio::test]
async fn index_scans_match_full_scans() {
    let (engine, mut saved) = (Engine::new(LIMITS), 0);
    for (seed, mut random) in seeds() {
        // The first 1,000 rows fill the sample, so inference sees only the expected types.
        let mut values = vec![r#"{"n":1,"x":0.5,"b":true,"s":"m"}"#.to_owned()];
        values.resize(1_000, "{}".to_owned());
        values.extend((0..60).map(|_| random_row(&mut random)));
        let odd = [
            r#"{"n":"3"}"#,
            r#"{"n":2.5}"#,
            r#"{"s":5}"#,
            r#"{"s":true}"#,
            r#"{"s":[1]}"#,
            "{}",
            "{}",
            "{}",
        ];
        values.push(odd[seed as usize % odd.len()].to_owned());
        for _ in 0..12 {
            let query = random_query(&mut random);
            let indexes = pick(&mut random, &["n x b s", "b+n s+x", "n+s x s"]);
            let [plain, indexed] =
                ["", indexes].map(|indexes| Arc::new(Memory::default().table("t", indexes, &values)));
            let (expected, found) = (
                rows(&engine, &plain, &query).await,
                rows(&engine, &indexed, &query).await,
            );
            assert_eq!(found, expected, "WEIR_SQL_SEED={seed}, by {indexes}: {query}");
            saved += usize::from(indexed.rows_read.load(Relaxed) < plain.rows_read.load(Relaxed));
        }
    }
    assert!(saved > 0, "no index was of use");
}

#[tokio::test]
async fn bounded_log_scans_match_full_scans() {
    let engine = Engine::new(LIMITS);
    for (seed, mut random) in seeds() {
        let record = |at: i64| Record {
            partition: (at % 3) as i32,
            offset: at / 3 * 2,
            timestamp: at / 3 + random.random_range(-1..6),
            ..Record::default()
        };
        let source = Arc::new(Memory::default().with("log", None, (0..45).map(record).collect()));
        for _ in 0..5 {
            let mut bound = || {
                let (comparison, number) = (pick(&mut random, &COMPARISONS), random.random_range(0..20));
                match random.random_range(0..5) {
                    0 => format!("partition {comparison} {}", number % 4),
                    1 => format!("offset {comparison} {number}"),
                    2 => format!("offset in ({number}, 4, 8, 9, 20)"),
                    half => format!(
                        "timestamp {comparison} timestamptz '1970-01-01T00:00:00.{number:03}{}Z'",
                        half % 2 * 5
                    ),
                }
            };
            let condition = format!("{} and {}", bound(), bound());
            let all = format!("select partition, offset, {condition} from log order by 1, 2");
            let mut expected = rows(&engine, &source, &all).await;
            expected.as_array_mut().unwrap().retain(|row| row[2] == true);
            let pushed = format!("select partition, offset, true from log where {condition} order by 1, 2");
            assert_eq!(
                rows(&engine, &source, &pushed).await,
                expected,
                "WEIR_SQL_SEED={seed}: {condition}"
            );
        }
    }
}

#[tokio::test]
async fn explain_shows_pushed_down_predicates() {
    let users = [json!({"city": "Oslo", "age": 3, "address": {"zip": 1}})];
    let source = Memory::default().table("users", "city+age address.zip", users);
    let (engine, source) = (Engine::new(LIMITS), Arc::new(source.with("log", None, Vec::new())));
    for (query, said) in [
        ("select key from users where age > 1", "Read users (key, age): all rows"),
        ("select key from users limit 5", "any 5 rows"),
        ("select age from users where key in ('a', 'b')", "by key, 2 of them"),
        (
            "select 1 from users u where u.address.zip = 7",
            "index address.zip where address.zip = 7",
        ),
        (
            "select key from users where city = 'Oslo' order by age desc limit 3",
            "where city = 'Oslo' order by age desc limit 3",
        ),
        (
            "select key from log where partition = 1 and offset > 4",
            "partition >= 1 and partition <= 1 and offset >= 5",
        ),
        (
            "select key from log where timestamp > '1970-01-01T00:00:01Z'",
            "timestamp >= 1000",
        ),
        (
            "select key from log where timestamp > now() - interval '1 hour'",
            "timestamp >= ",
        ),
    ] {
        let plan = run(&engine, &source, &format!("explain {query}"))
            .await
            .unwrap()
            .to_string();
        assert!(plan.contains(said), "{query}: {plan}");
    }
}

#[tokio::test]
async fn a_subquery_reads_its_table_once() {
    let values = (0..50).map(|at| json!({"n": at, "parent": at / 2}));
    let (engine, source) = (Engine::new(LIMITS), Arc::new(Memory::default().table("t", "", values)));
    for (query, expected) in [
        ("select sum((select count(*) from t c where c.parent = t.n)) from t", 50),
        (
            "select sum((select n from t c where c.parent = t.n order by n desc limit 1)) from t",
            625,
        ),
        (
            "select count(*) from t where exists (select 1 from t c where c.parent = t.n and c.n > t.n)",
            25,
        ),
        (
            "select count(*) from t, lateral (select n from t c where c.parent = t.n) c",
            50,
        ),
        (
            "select sum((select count(*) from t c where c.parent = t.parent and c.n < t.n)) from t",
            25,
        ),
        (
            "select sum((select n from t c where c.n < t.n order by n desc limit 1)) from t",
            1_176,
        ),
        (
            "select count(*) from t where (parent, n) in (select parent, max(n) from t group by 1)",
            25,
        ),
    ] {
        source.rows_read.store(0, Relaxed);
        assert_eq!(rows(&engine, &source, query).await, json!([[expected]]), "{query}");
        assert_eq!(source.rows_read.load(Relaxed), 100, "{query}");
    }
}
