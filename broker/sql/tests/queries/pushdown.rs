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

pub(super) fn seeds() -> impl Iterator<Item = (u64, StdRng)> {
    first_seeds(12)
}

pub(super) fn first_seeds(count: u64) -> impl Iterator<Item = (u64, StdRng)> {
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    let seeds = number("WEIR_SQL_SEED").map_or(0..number("WEIR_SQL_SEEDS").unwrap_or(count), |seed| seed..seed + 1);
    seeds.map(|seed| (seed, StdRng::seed_from_u64(seed)))
}

pub(super) fn pick<T: Clone>(random: &mut StdRng, all: &[T]) -> T {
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
        // Odd seeds spell an integer beyond 2^53 with a fraction.
        let wide = ["9007199254740993", "9007199254740993.0"][seed as usize % 2];
        values.push(format!(r#"{{"x":{wide}}}"#));
        values.resize(1_000, "{}".to_owned());
        values.extend((0..60).map(|_| random_row(&mut random).replace("9007199254740993", wide)));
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
            let expected = match run(&engine, &plain, &query).await {
                // An index may avoid the row that has another type.
                Err(error) if error.message.contains("several types") => continue,
                result => result.unwrap()["rows"].take(),
            };
            let found = rows(&engine, &indexed, &query).await;
            assert_eq!(found, expected, "WEIR_SQL_SEED={seed}, by {indexes}: {query}");
            saved += usize::from(indexed.rows_read.load(Relaxed) < plain.rows_read.load(Relaxed));
        }
    }
    assert!(saved > 0, "no index was of use");
}

/// Types, and stored values of each. A value without its quotes is also a literal.
#[rustfmt::skip]
const TYPED_VALUES: [(&str, &str); 14] = [
    ("integer", r#"-1|0|7|8|2147483647|"7""#),
    ("numeric", r#"-0.5|0.1|0.10000000000000000001|1|1.00|1e1|9007199254740993|"NaN"|"0.1""#),
    ("numeric(6,2)", r#"-9999.99|0|1.5|1.500|10|"1.5""#),
    ("real", r#"0.1|0.10000000001|0.3|16777217|16777216|"-Infinity"|"NaN""#),
    ("double precision", r#"-0.0|0|0.1|9007199254740993|9007199254740992|"-Infinity"|"NaN""#),
    ("boolean", r#"true|false|false|true|"t"|0"#),
    ("varchar(5)", r#"""|"a"|"7"|"7.0"|"true"|7|7.0|true"#),
    ("char(3)", r#""a"|"a "|"a  "|"a b"|"7 "|7|"a      ""#),
    ("uuid", r#""a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"|"B0EEBC999C0B4EF8BB6D6BB9BD380A11"|"A0EEBC999C0B4EF8BB6D6BB9BD380A11""#),
    ("date", r#""2026-03-01"|"2026-03-02"|"0044-03-15 BC"|"infinity"|"-infinity""#),
    ("time", r#""00:00"|"09:30"|"9:30:00"|"24:00:00""#),
    ("timestamptz", r#""2026-03-01T12:00:00Z"|"2026-03-01 13:00+01"|"2026-03-01T12:00:00.5Z"|"2026-03-01T08:00-05"|"-infinity""#),
    ("timestamp(9)", r#""2026-03-01T12:00:00.0000001"|"2026-03-01T12:00:00.0000002"|"2026-03-01T12:00:00.000001"|"2026-03-01""#),
    ("interval", r#""P1D"|"24:00:00"|"-1 days +02:00:00"|"1 mon"|"P30D""#),
];

#[tokio::test]
async fn typed_lookups_match_filters_on_all_rows() {
    let (engine, mut saved) = (Engine::new(LIMITS), 0);
    for (seed, mut random) in seeds() {
        for _ in 0..14 {
            let [a, b] = [(); 2].map(|()| pick(&mut random, &TYPED_VALUES));
            // The unusual spellings come last. Half of the tables lack them, so that probes do not always rule out the index.
            let spellings = pick(&mut random, &[5, 9]);
            let value =
                |random: &mut StdRng, all: &'static str| pick(random, &Vec::from_iter(all.split('|').take(spellings)));
            let values = (0..25).map(|at| match (at % 8, value(&mut random, a.1), value(&mut random, b.1)) {
                (0, _, b) => format!(r#"{{"b":{b}}}"#),
                (_, a, b) => format!(r#"{{"a":{a},"b":{b}}}"#),
            });
            let values: Vec<_> = values.collect();
            let mut condition = "true".to_owned();
            for (name, all) in [("a", a.1), ("b", b.1)]
                .into_iter()
                .take(pick(&mut random, &[0, 1, 1, 2]))
            {
                let [one, other] = [(); 2].map(|()| value(&mut random, all).trim_matches('"'));
                condition += &match random.random_range(0..6) {
                    0 => format!(" and {name} in ('{one}', '{other}')"),
                    1 | 2 => format!(" and {name} = '{one}'"),
                    3 => format!(" and '{one}' {} {name}", pick(&mut random, &COMPARISONS)),
                    _ => format!(" and {name} {} '{one}'", pick(&mut random, &COMPARISONS)),
                };
            }
            let key = pick(&mut random, &["", "", ", primary key (a)", ", primary key (b, a)"]);
            let columns = format!("{}(a {}, b {}{key})", pick(&mut random, &["", "strict "]), a.0, b.0);
            let source = Memory::default()
                .table("t", pick(&mut random, &["a b", "a+b"]), &values)
                .declare(&columns);
            let source = Arc::new(if key.is_empty() && random.random_bool(0.3) {
                source.in_registry()
            } else {
                source
            });
            let (order, limit) = (
                pick(&mut random, &["a", "a desc nulls last", "b", "b desc"]),
                pick(&mut random, &[2, 6, 30]),
            );

            let query = format!("select key, true from t where {condition} order by {order}, key desc limit {limit}");
            let found = run(&engine, &source, &query).await.unwrap();
            saved += usize::from(source.rows_read.load(Relaxed) < values.len());
            let all = rows(
                &engine,
                &source,
                &format!("select key, {condition} from t order by {order}, key desc"),
            )
            .await;
            let expected = Vec::from_iter(all.as_array().unwrap().iter().filter(|row| row[1] == true).take(limit));
            assert_eq!(
                (&found["rows"], found.get("warnings")),
                (&json!(expected), None),
                "WEIR_SQL_SEED={seed}, {columns}: {query}"
            );
        }
    }
    assert!(
        saved >= 4 * seeds().count(),
        "an index was of use in only {saved} queries"
    );
}

#[tokio::test]
async fn ranges_treat_invalid_values_alike_with_and_without_an_index() {
    let engine = Engine::new(LIMITS);
    let invalid = [
        "2.5",
        "5",
        "3000.0",
        "1e30",
        r#""2.555""#,
        r#""a long text""#,
        r#""""#,
        "true",
        "[1]",
        "{}",
    ];
    for (seed, mut random) in first_seeds(1) {
        for ((ty, valid), invalid) in TYPED_VALUES.iter().flat_map(|ty| invalid.map(|it| (ty, it))) {
            let valid = Vec::from_iter(valid.split('|'));
            let values = Vec::from_iter(valid.iter().chain([&invalid]).map(|it| format!(r#"{{"a":{it}}}"#)));
            let (comparison, bound) = (
                pick(&mut random, &COMPARISONS[1..5]),
                pick(&mut random, &valid).trim_matches('"'),
            );
            let query = format!("select key from t where a {comparison} '{bound}' order by key");
            let mut results = Vec::new();
            for indexes in ["", "a"] {
                let source = Arc::new(
                    Memory::default()
                        .table("t", indexes, &values)
                        .declare(&format!("a {ty}")),
                );
                let result = run(&engine, &source, &query).await;
                results.push(result.map(|it| it["rows"].clone()).map_err(|error| error.to_string()));
            }
            assert_eq!(
                results[0], results[1],
                "WEIR_SQL_SEED={seed}, {invalid} as {ty}: {query}"
            );
        }
    }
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
