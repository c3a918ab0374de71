//! Simulates schemas that arrive late or are unavailable, across restarts with saved indexes. An index lookup must
//! return all rows as the latest schema reads them or fail, and leave the catch-all range empty.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8};

use bytes::Bytes;
use model::{Condition, Error, FieldPath, Index, Result};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use weir_settings::Settings;

use super::fixture::{TestClock, TestEnv, TestHost, wait};
use super::run_seeds;
use crate::catalog::definition::TableAdmin;
use crate::store::IndexKind;
use crate::table::catch_all_range;
use crate::{Definition, Memory, OnlyIf, SchemaError, Schemas, TableSpec, ValueCheck, Values, Write};

const TOPIC: &str = "typed";
const STEPS: usize = 80;
const KEYS: u8 = 12;
const CITIES: u8 = 3;

/// A fake schema registry. A value is the magic byte, a schema id and a city number. The number [`CITIES`] stands for an
/// absent field, whose default changes with every schema.
#[derive(Debug, Default)]
struct Registry {
    registered: AtomicU8,
    known: AtomicU8,
    is_down: AtomicBool,
}

fn resolve(city: u8, reader: u8) -> u8 {
    if city == CITIES { reader % CITIES } else { city }
}

impl Schemas for Registry {
    fn latest_id(self: Arc<Self>, _: &str) -> Option<i32> {
        Some(self.known.load(Relaxed).into())
    }

    fn row_at_once(self: Arc<Self>, reader: Option<i32>, value: &[u8]) -> Option<Bytes> {
        let [0, 0, 0, 0, id, city] = *value else { return None };
        let city = resolve(city, reader? as u8);
        (id <= self.known.load(Relaxed)).then(|| format!("{{\"city\":{city}}}").into())
    }

    fn row(self: Arc<Self>, topic: &str, value: &[u8]) -> Result<Bytes, SchemaError> {
        let decode = || self.clone().row_at_once(self.clone().latest_id(topic), value);
        if decode().is_none() {
            self.clone().await_all_schemas();
        }
        decode().ok_or(SchemaError::Unreachable("away".to_owned()))
    }

    fn await_all_schemas(self: Arc<Self>) {
        if !self.is_down.load(Relaxed) {
            self.known.store(self.registered.load(Relaxed), Relaxed);
        }
    }

    fn value(
        self: Arc<Self>,
        _: Arc<str>,
        _: Bytes,
        _: Option<Bytes>,
        _: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes>> + Send>> {
        Box::pin(async { Err(Error::invalid("only serializers write here")) })
    }
}

impl ValueCheck for Registry {
    fn check_values<'w>(
        self: Arc<Self>,
        _: Arc<str>,
        _: &'w [Write],
    ) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'w>> {
        Box::pin(async { Ok(()) })
    }
}

fn start(disk: &SimulatedDisk, clock: &Arc<TestClock>, registry: &Arc<Registry>) -> TestEnv {
    let host = TestHost::start(disk, clock);
    if host.node.image().topic(TOPIC).is_none() {
        let set = |name: &str, value: &str| Definition::Alter(vec![(name.to_owned(), value.to_owned())]);
        let made = Definition::Define(TableSpec::of(Values::Json));
        let admin = TableAdmin::new(1, Settings::default());
        for change in [
            made,
            set("kv.enable", "false"),
            set("kv.value", "schema"),
            set("kv.enable", "true"),
        ] {
            wait(&host.node, admin.apply_definition(&host.node, TOPIC, &change)).unwrap();
        }
    }
    let table = host.table(TOPIC, &Arc::new(Memory::new(Some(usize::MAX)))).unwrap();
    registry.known.store(0, Relaxed);
    table.value_check.set(registry.clone()).unwrap();
    let node = host.node;
    TestEnv { node, table }
}

fn write(env: &TestEnv, key: u8, value: Option<Vec<u8>>) -> Result<()> {
    let write = Write {
        key: vec![key].into(),
        value: value.map(Bytes::from),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    let decided = wait(&env.node, env.table.decide(write))?;
    wait(&env.node, env.table.settled(decided)).map(drop)
}

/// Returns how many rows were reindexed after their schema arrived.
fn run(seed: u64, _: bool) -> u64 {
    let (disk, clock, registry) = (SimulatedDisk::new(seed), Arc::default(), Arc::<Registry>::default());
    let (mut random, mut rows, mut late) = (StdRng::seed_from_u64(seed), BTreeMap::new(), 0);
    let index = Index::over([FieldPath::named("city")]);
    let over = IndexKind::for_index_fields(&index);
    let mut env = start(&disk, &clock, &registry);
    assert!(write(&env, 0, Some(br#"{"city":1}"#.to_vec())).is_err());
    for _ in 0..STEPS {
        let (key, city) = (random.random_range(0..KEYS), random.random_range(0..CITIES));
        match random.random_range(0..100) {
            0..45 => {
                let (id, city) = (registry.registered.load(Relaxed), random.random_range(0..=CITIES));
                write(&env, key, Some(vec![0, 0, 0, 0, id, city])).unwrap();
                rows.insert(key, city);
            }
            45..50 => {
                write(&env, key, None).unwrap();
                rows.remove(&key);
            }
            50..65 => _ = registry.registered.fetch_add(1, Relaxed),
            65..75 => registry.is_down.store(random.random_bool(0.4), Relaxed),
            75..80 => {
                while env.table.save_index_step(true) {}
                let TestEnv { node, table } = env;
                drop(table);
                node.stop();
                drop(node);
                env = start(&disk, &clock, &registry);
            }
            _ => {
                env.table.build_index_inline(&over, || ()).unwrap();
                let unplaced = || {
                    let entries = env.table.read_index_entries(&over, &mut Some(catch_all_range()), false);
                    entries.ok().map(|entries| entries.len() as u64)
                };
                // The index may be one of an earlier schema.
                let before = unplaced().unwrap_or(0);
                let lookup = index
                    .lookup(&format!("city = {city}").parse::<Condition>().unwrap())
                    .unwrap();
                let search = || {
                    // An index of an earlier schema is rebuilt on another thread.
                    let found = crate::block_on(env.table.search(&index, &lookup))?;
                    found.map(|row| Ok(row?.key[0])).collect::<Result<Vec<_>>>()
                };
                let found = search();
                let Ok(mut found) = found else {
                    assert!(registry.is_down.load(Relaxed), "{found:?}");
                    continue;
                };
                found.sort_unstable();
                let reader = registry.known.load(Relaxed);
                let there = rows
                    .iter()
                    .filter(|(_, of)| resolve(**of, reader) == city)
                    .map(|(key, _)| *key);
                assert_eq!((found, unplaced()), (there.collect(), Some(0)));
                late += before;
            }
        }
    }
    late
}

#[test]
fn index_finds_rows_whose_schema_arrived_late() {
    let (runs, late) = run_seeds(30, run);
    assert!(runs == 1 || late >= runs, "only {late} rows came before their schemas");
}
