//! Queries on a table whose declared columns and indexes change, across restarts. The oracle knows what each generated value means.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use model::{AsStored, Error, Find, KeyFields, Order};
use node::TopicObserver;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use weir_settings::{NodeConfig, Settings};

use super::fixture::{TOPIC, TestHost};
use super::run_seeds;
use crate::{PointReader, Tables, Topic, UniqueState, Values};

/// Each declaration, and the seconds that the integer 1000 means in `at`.
const DECLARATIONS: [(&str, Option<i64>); 3] = [
    ("", None),
    ("id bigint primary key, at timestamptz", Some(1)),
    ("id numeric primary key, at timestamptz(0)", Some(1_000)),
];

/// The variants are in sort order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Plain {
    Number(i64),
    Text(String),
}

#[derive(Clone)]
struct Time {
    stored: Plain,
    /// `None` if it is no time.
    second: Option<i64>,
}

impl Time {
    fn random(random: &mut StdRng) -> Self {
        let (second, zone, form) = (
            random.random_range(0..6),
            random.random_range(0..3),
            random.random_range(0..6),
        );
        let stored = match form {
            0 => Plain::Text("1970-01".to_owned()),
            1 | 2 => Plain::Number(second * 1_000),
            _ => Plain::Text(format!("1970-01-01T0{zone}:00:0{second}+0{zone}")),
        };
        Time {
            stored,
            second: (form > 0).then_some(second),
        }
    }

    fn quoted(&self, quote: char) -> String {
        match &self.stored {
            Plain::Number(number) => number.to_string(),
            Plain::Text(text) => format!("{quote}{text}{quote}"),
        }
    }

    /// What it compares as without a declaration: a time in UTC.
    fn undeclared(&self) -> Plain {
        match (&self.stored, self.second) {
            (Plain::Text(_), Some(second)) => Plain::Text(format!("1970-01-01T00:00:0{second}")),
            (stored, _) => stored.clone(),
        }
    }

    fn meaning(&self, unit: Option<i64>) -> Option<Plain> {
        let (second, unit) = (self.second?, unit?);
        Some(Plain::Number(if matches!(self.stored, Plain::Number(_)) {
            second * unit
        } else {
            second
        }))
    }

    fn is_at_least(&self, bound: &Time, unit: Option<i64>) -> bool {
        let typed = self.meaning(unit).zip(bound.meaning(unit));
        let (one, other) = typed.unwrap_or((self.undeclared(), bound.undeclared()));
        std::mem::discriminant(&one) == std::mem::discriminant(&other) && one >= other
    }
}

struct Broker {
    tables: Arc<Tables>,
    topic: Topic,
}

impl Broker {
    fn start(disk: &SimulatedDisk) -> Self {
        let node = TestHost::start(disk, &Arc::default()).node;
        let tables = Arc::new(Tables::new(node, &NodeConfig::new(Settings::default()).unwrap()));
        let topic = Topic::new(tables.clone(), TOPIC, Values::Json, Vec::new());
        Broker { tables, topic }
    }

    /// Has no limit on the number of polls, because tables load and build indexes on other threads.
    fn run<T>(&self, future: impl Future<Output = model::Result<T>>) -> T {
        let mut future = pin!(future);
        loop {
            match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => return result.unwrap(),
                Poll::Pending if self.tables.node.run_once() => {}
                Poll::Pending => std::thread::yield_now(),
            }
        }
    }

    fn set(&self, name: &str, value: &str) {
        self.run(self.topic.alter(&[(name, value)]));
        self.tables.configured(&self.tables.node.image());
    }

    fn put(&self, key: &str, row: &str) -> model::Result<()> {
        let put = self
            .topic
            .put(key.as_bytes(), row.to_owned().into(), model::Precondition::None);
        self.run(async { Ok(put.await.map(drop)) })
    }

    fn restart(self, disk: &SimulatedDisk) -> Self {
        self.tables.stop();
        drop(self);
        disk.kill(false);
        Broker::start(disk)
    }

    /// Waits for the build of the only unique index.
    fn unique_state(&self) -> UniqueState {
        self.run(std::future::poll_fn(|_| match &self.topic.unique_states()[..] {
            [(_, state)] if state.is_finished() => Poll::Ready(Ok(state.clone())),
            [_] => Poll::Pending,
            states => panic!("{states:?}"),
        }))
    }

    /// A point read must answer whenever a planned read from memory does, and include its rows.
    fn check_point_read(&self, index: &model::Index, value: model::Value) {
        let condition = model::Condition::test(index.fields()[0].clone(), model::Test::Eq(value.clone()));
        let Some(expected) = self.run(self.topic.cached_matches(&Find::all(condition))) else {
            return;
        };
        let reader = PointReader::open(&self.tables, TOPIC, Some(index)).unwrap();
        let found = reader.candidates(&[value]).unwrap();
        for row in expected {
            assert!(found.contains(&row), "{index} misses {row:?}");
            assert_eq!(reader.get(&row.key), Some(vec![row]));
        }
    }

    /// Pages through a query in the order of `at`, and counts the remaining rows before each page.
    fn check(&self, condition: &str, mut expected: &[&String], plan: &str) {
        let shape = || AsStored::new(Values::Json, KeyFields::default());
        let mut find = Find::all(condition.parse().unwrap());
        find.order = Order::parse("at").unwrap();
        let explained = self.run(self.topic.explain(&find, false));
        assert!(explained.contains(plan), "{explained}");
        if let Some(rows) = self.run(self.topic.cached_matches(&find)) {
            let mut keys = Vec::from_iter(rows.iter().map(|row| str::from_utf8(&row.key).unwrap()));
            let mut expected = expected.to_vec();
            keys.sort_unstable();
            expected.sort_unstable();
            assert_eq!(keys, expected, "cached: {explained}");
        }
        loop {
            assert_eq!(
                self.run(self.topic.count(&find, shape())),
                expected.len() as u64,
                "{explained}"
            );
            let page = self.run(self.topic.page(
                &Find {
                    limit: Some(3),
                    ..find.clone()
                },
                shape(),
            ));
            let keys = Vec::from_iter(page.rows.iter().map(|row| str::from_utf8(&row.key).unwrap()));
            assert_eq!(
                keys,
                expected.split_off(..expected.len().min(3)).unwrap(),
                "{explained}"
            );
            let Some(next) = page.next else { break };
            find.after = Some(next.to_string().parse().unwrap());
        }
        assert!(expected.is_empty(), "{explained}");
    }
}

fn run(seed: u64, _: bool) -> u64 {
    let (disk, random) = (SimulatedDisk::new(seed), &mut StdRng::seed_from_u64(seed));
    let (mut broker, mut rows, mut unit, mut is_indexed, mut matches) =
        (Broker::start(&disk), BTreeMap::new(), None, false, 0);
    for _ in 0..40 {
        let (key, at) = (random.random_range(0..10), Time::random(random));
        let id = if random.random_bool(0.3) {
            random.random_range(0..10)
        } else {
            key
        };
        let value = format!("{{\"id\":{id},\"at\":{}}}", at.quoted('"'));
        broker.run(broker.topic.put_many([(key.to_string().into(), value.into())]));
        rows.insert(key.to_string(), (id, at));
        match random.random_range(0..5) {
            0 => {
                let declaration;
                (declaration, unit) = DECLARATIONS[random.random_range(0..3)];
                let lenient = format!("lenient ({declaration})");
                broker.set("kv.columns", if declaration.is_empty() { "" } else { &lenient });
            }
            1 => {
                is_indexed = random.random_bool(0.8);
                broker.set("kv.indexes", if is_indexed { "at" } else { "" });
            }
            2 => broker = broker.restart(&disk),
            _ => {}
        }
        let mut sorted = Vec::from_iter(rows.keys());
        sorted.sort_by_key(|key| rows[*key].1.meaning(unit).unwrap_or(rows[*key].1.undeclared()));
        let (bound, id) = (Time::random(random), random.random_range(0..10));
        let later = Vec::from_iter(
            sorted
                .iter()
                .copied()
                .filter(|key| rows[*key].1.is_at_least(&bound, unit)),
        );
        broker.check(
            &format!("at >= {}", bound.quoted('\'')),
            &later,
            if is_indexed { "index at" } else { "no index" },
        );
        sorted.retain(|it| [id, key].contains(&rows[*it].0));
        broker.check(
            &format!("id in ({id}, {key})"),
            &sorted,
            unit.map_or("no index", |_| "primary key"),
        );
        let columns = broker.topic.columns().unwrap_or_default();
        if let Some(index) = model::Index::primary_key(&columns) {
            let is_bigint = unit == Some(1);
            broker.check_point_read(
                &index,
                if is_bigint {
                    i64::from(id).into()
                } else {
                    id.to_string().into()
                },
            );
        }
        for index in broker.topic.indexes() {
            broker.check_point_read(&index.typed(&columns), format!("1970-01-01T01:00:0{id}+01").into());
        }
        matches += (later.len() + sorted.len()) as u64;
    }
    matches
}

#[test]
fn queries_match_the_oracle_under_any_declaration_and_index() {
    let (seeds, matches) = run_seeds(6, run);
    assert!(matches > 40 * seeds);
}

#[test]
fn only_small_reads_of_a_built_index_are_cached() {
    let broker = Broker::start(&SimulatedDisk::new(0));
    for (id, bytes) in [(1, 10), (2, 200_000)] {
        let row = format!(r#"{{"id":{id},"text":"{}"}}"#, "x".repeat(bytes));
        broker.run(
            broker
                .topic
                .put(id.to_string().as_bytes(), row.into(), model::Precondition::None),
        );
    }
    broker.set("kv.columns", "lenient (id bigint primary key)");
    let find = |condition: &str| Find::all(condition.parse().unwrap());
    let cached = |condition| {
        broker
            .run(broker.topic.cached_matches(&find(condition)))
            .map(|rows| rows.len())
    };
    broker.run(
        broker
            .topic
            .count(&find("id = 1"), AsStored::new(Values::Json, KeyFields::default())),
    );
    assert_eq!(
        ["id = 1", "id = 2", "id = 3", "id > 0"].map(cached),
        [Some(1), None, Some(0), None]
    );
    assert_eq!(
        ["1", "2"].map(|key| broker.topic.are_cached(&[key.into()])),
        [true, false]
    );
    assert!(!broker.topic.are_cached(&vec!["1".into(); 129]));
}

#[test]
fn a_unique_index_follows_the_declaration_and_always_rejects_equal_spellings() {
    let disk = SimulatedDisk::new(0);
    let broker = Broker::start(&disk);
    let is_taken = |broker: &Broker, value: &str| match broker.put("new", &format!(r#"{{"n":{value}}}"#)) {
        Err(Error::Exists { index, .. }) if index.as_deref() == Some("n") => true,
        other => other.map(|()| false).unwrap(),
    };
    for (key, row) in [
        ("a", r#"{"n":1.0}"#),
        ("b", r#"{"n":"1.00"}"#),
        ("c", r#"{"n":"many"}"#),
    ] {
        broker.put(key, row).unwrap();
    }
    broker.set("kv.indexes", "n:unique");
    assert_eq!(broker.unique_state(), UniqueState::Ready);

    broker.set("kv.columns", "lenient (n numeric)");
    assert!(is_taken(&broker, "1"));
    assert!(matches!(broker.unique_state(), UniqueState::Failed(rows) if rows.contains("'a'") && rows.contains("'b'")));
    assert!(is_taken(&broker, "1"));

    broker.put("b", r#"{"n":"2.00"}"#).unwrap();
    while broker.unique_state() != UniqueState::Ready {}
    let values = ["2", r#""1.000""#, r#"[3,"1e0"]"#, r#""many""#, r#""few""#, "3"];
    let expected = [true, true, true, true, false, false];
    assert_eq!(values.map(|it| is_taken(&broker, it)), expected);
    let broker = broker.restart(&disk);
    assert_eq!(values.map(|it| is_taken(&broker, it)), expected);

    broker.set("kv.columns", "");
    assert_eq!(["1", "2"].map(|it| is_taken(&broker, it)), [true, false]);
}

#[test]
fn strict_columns_apply_after_a_change_and_after_a_restart() {
    let (disk, row) = (SimulatedDisk::new(0), r#"{"n":"many"}"#);
    let mut broker = Broker::start(&disk);
    broker.put("a", row).unwrap();
    for (columns, is_valid) in [("strict (n int)", false), ("lenient (n int)", true), ("n int", false)] {
        broker.set("kv.columns", columns);
        assert_eq!(broker.put("a", row).is_ok(), is_valid, "{columns}");
        broker = broker.restart(&disk);
        assert_eq!(broker.put("a", row).is_ok(), is_valid, "{columns}");
    }
}

/// Runs maintenance after the tables have new settings, and before the node publishes them.
struct EarlyMaintenance(Arc<Tables>);

impl TopicObserver for EarlyMaintenance {
    fn opened(&self, _: &Arc<node::Partition>) {}

    fn removed(&self, _: &str, _: uuid::Uuid) {}

    fn configured(&self, image: &node::metadata::image::Image) {
        self.0.configured(image);
        self.0.maintain_unique_indexes();
    }
}

#[test]
fn maintenance_during_a_change_does_not_restore_the_old_unique_indexes() {
    let broker = Broker::start(&SimulatedDisk::new(0));
    let observer = EarlyMaintenance(broker.tables.clone());
    broker.tables.node.set_observer(Arc::new(observer));
    broker.put("a", r#"{"m":1,"n":1}"#).unwrap();
    let table = broker.tables.opened.read().values().find_map(|it| it.loaded()).unwrap();
    for (indexes, unique) in [("m:unique", &["m"][..]), ("n:unique", &["n"]), ("n", &[])] {
        broker.run(broker.topic.alter(&[("kv.indexes", indexes)]));
        let names = Vec::from_iter(table.unique_states().into_iter().map(|(name, _)| name.to_string()));
        assert_eq!(names, unique, "kv.indexes={indexes}");
    }
    broker.put("b", r#"{"m":1,"n":1}"#).unwrap();
}
