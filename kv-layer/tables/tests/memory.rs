//! The memory of tables, measured with a counting allocator: what is accounted, and what reads may take from writes.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed};

use model::{End, Error, Find, Index, Order, Precondition, Reading, Result, RowWrite, Values};
use node::{Clock, Node, NodeThreads, OpenNode, SystemClock};
use parking_lot::{Mutex, MutexGuard};
use storage::disk::RealDisk;
use tables::{AsStored, Tables, Topic, block_on};
use weir_settings::{Assignment, ConfiguredTopics, NodeConfig, Origin, Settings, metadata_partition};

static HEAP: AtomicUsize = AtomicUsize::new(0);
/// Serializes the tests, because the heap counter is global.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

struct Counting;

// SAFETY: every call is passed on unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HEAP.fetch_add(layout.size(), Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HEAP.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The system's clock, ahead by some milliseconds.
#[derive(Default)]
struct FastClock(SystemClock, AtomicI64);

impl Clock for FastClock {
    fn wall_ms(&self) -> i64 {
        self.0.wall_ms() + self.1.load(Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.monotonic_ms() + self.1.load(Relaxed) as u64
    }
}

struct Database {
    tables: Arc<Tables>,
    clock: Arc<FastClock>,
    _running: (NodeThreads, Arc<Node>, tempfile::TempDir, MutexGuard<'static, ()>),
}

impl Database {
    fn open(limit: usize) -> Self {
        let (lock, dir, clock) = (
            ONE_AT_A_TIME.lock(),
            tempfile::tempdir().unwrap(),
            Arc::<FastClock>::default(),
        );
        let limit = Assignment {
            name: "weir.tables.memory.bytes".into(),
            value: limit.to_string(),
            origin: Origin::Set,
        };
        let config = NodeConfig::new(Settings::new([limit]).unwrap()).unwrap();
        let open = OpenNode {
            disk: Arc::new(RealDisk::new(100)),
            data_dir: dir.path().into(),
            clock: clock.clone(),
            node_id: 1,
            new_cluster_id: "test".into(),
            settings: Arc::new(ConfiguredTopics::new(config.clone())),
            metadata_settings: metadata_partition(),
            reserve_bytes: 0,
            retention_interval_ms: 300_000,
            max_cached_bytes: 64 << 20,
        };
        let node = open.run().unwrap();
        let threads = NodeThreads::start(&node).unwrap();
        let tables = Arc::new(Tables::new(node.clone(), &config));
        tables::register_standalone(&node).unwrap();
        Database {
            tables,
            clock,
            _running: (threads, node, dir, lock),
        }
    }

    fn table(&self, name: &str, indexes: &str) -> Topic {
        let topic = Topic::new(self.tables.clone(), name, Values::Json, Index::list(indexes).unwrap());
        block_on(topic.make()).unwrap();
        block_on(topic.alter(&[("min.compaction.lag.ms", "3600000")])).unwrap();
        topic
    }

    fn used(&self) -> usize {
        self.tables.memory().used()
    }
}

fn write(topic: &Topic, rows: Range<usize>, change: impl Fn(&mut RowWrite)) -> Result<()> {
    let row = |n: usize| {
        let value = format!(r#"{{"n":{n},"body":"w{} and x{n}"}}"#, n % 100);
        let mut row = RowWrite {
            key: format!("{n:08}").into(),
            value: Some(value.into()),
            only_if: Precondition::None,
            end: End::Never,
        };
        change(&mut row);
        row
    };
    for chunk in Vec::from_iter(rows).chunks(250) {
        for written in block_on(topic.write_each(chunk.iter().copied().map(row).collect()))? {
            written?;
        }
    }
    Ok(())
}

fn insert(topic: &Topic, rows: Range<usize>) -> Result<()> {
    write(topic, rows, |_| ())
}

fn shape() -> AsStored {
    AsStored::new(Values::Json, Default::default())
}

fn number(key: &[u8]) -> usize {
    str::from_utf8(key).unwrap().parse().unwrap()
}

/// Returns the keys of the first two matching rows.
fn query(topic: &Topic, condition: &str, order: &str) -> Vec<usize> {
    let find = Find {
        limit: Some(2),
        order: Order::parse(order).unwrap(),
        ..Find::all(condition.parse().unwrap())
    };
    block_on(topic.page(&find, shape()))
        .unwrap()
        .rows
        .iter()
        .map(|row| number(&row.key))
        .collect()
}

fn history(topic: &Topic, offset: usize) -> Result<u64> {
    block_on(
        topic
            .clone()
            .reading(Reading::AsOf(format!("0:{offset}").parse().unwrap()))
            .len(),
    )
}

const INDEXES: &str = if cfg!(feature = "text") { "n body:text" } else { "n" };

fn check_queries(topic: &Topic) {
    assert_eq!(query(topic, "n < 50", "n desc"), [49, 48]);
    assert_eq!(query(topic, "n >= 7 and n < 500", ""), [7, 8]);
    assert_eq!(query(topic, "body matches 'w3'", "n"), [3, 103]);
    assert_eq!(query(topic, "body like 'w5 %'", ""), [5, 105]);
    assert_eq!(query(topic, "", ""), [0, 1]);
}

#[test]
fn the_accounted_memory_matches_the_heap() {
    const ROWS: usize = 10_000;
    let db = Database::open(1 << 30);
    let (table, unique, expiring) = (db.table("t", INDEXES), db.table("u", "n:unique"), db.table("e", ""));
    let end = End::At(std::time::SystemTime::now() + std::time::Duration::from_secs(3600));
    let steps: [(&str, &dyn Fn()); 7] = [
        ("keys", &|| insert(&table, 0..ROWS).unwrap()),
        ("key index", &|| drop(query(&table, "", ""))),
        ("index", &|| drop(query(&table, "n = 1", ""))),
        ("history", &|| _ = history(&table, ROWS - 2).unwrap()),
        ("unique index", &|| insert(&unique, 0..ROWS).unwrap()),
        ("expiry", &|| write(&expiring, 0..ROWS, |row| row.end = end).unwrap()),
        ("text index", &|| drop(query(&table, "body matches 'w3'", ""))),
    ];
    for (name, step) in steps {
        let before = (HEAP.load(Relaxed), db.used());
        step();
        let growth = || {
            (
                HEAP.load(Relaxed).saturating_sub(before.0),
                db.used().saturating_sub(before.1),
            )
        };
        // Buffers of the log and the last batch are not accounted.
        let is_close = |(heap, accounted): (usize, usize)| heap <= accounted + (150 << 10) && accounted <= 2 * heap;
        assert!(
            eventually(|| is_close(growth())),
            "{name}: heap and accounted are {:?}",
            growth()
        );
    }
}

/// The thread that builds an index frees its buffers after it has woken the query.
fn eventually(holds: impl Fn() -> bool) -> bool {
    (0..3_000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(10));
        holds()
    })
}

#[test]
fn a_build_that_does_not_fit_releases_its_memory_and_the_query_scans() {
    let db = Database::open(120_000);
    let (table, other) = (db.table("t", "n"), db.table("other", ""));
    insert(&table, 0..2_000).unwrap();
    let before = db.used();
    check_queries(&table);
    assert_eq!(db.used(), before);
    insert(&other, 0..1).unwrap();

    write(&table, 500..2_000, |row| row.value = None).unwrap();
    let before = db.used();
    db.clock.1.store(61_000, Relaxed);
    check_queries(&table);
    assert!(db.used() > before, "indexes are built again once they fit");
}

#[test]
fn writes_evict_read_caches_even_during_a_query() {
    const LIMIT: usize = 700_000;
    let db = Database::open(LIMIT);
    let (table, unique, other) = (db.table("t", INDEXES), db.table("u", "n:unique"), db.table("other", ""));
    insert(&table, 0..1_000).unwrap();
    insert(&unique, 0..2).unwrap();
    let required = db.used();
    check_queries(&table);
    history(&table, 998).unwrap();
    assert!(db.used() > required + 200_000);
    let mut walk = block_on(table.walk(b"", None))
        .unwrap()
        .map(|row| number(&row.unwrap().key));
    let find = Find::all("n >= 0".parse().unwrap());
    let matcher = tables::Matcher::new(&find.condition, shape());
    let mut search = block_on(table.matches(&find, &matcher)).unwrap();
    let mut search = std::iter::from_fn(|| block_on(search.next()).unwrap()).map(|row| number(&row.key));
    assert_eq!((walk.next(), search.next()), (Some(0), Some(0)));

    let room = (LIMIT - required) / 55;
    insert(&other, 0..room).unwrap();
    db.tables.housekeep();
    assert!(eventually(|| db.used() <= LIMIT));
    assert!(walk.eq(1..1_000) && search.eq(1..1_000));
    check_queries(&table);
    let duplicate = write(&unique, 1..2, |row| row.value = Some(r#"{"n":0}"#.into()));
    assert!(duplicate.is_err_and(|error| !matches!(error, Error::Full(_))));
    assert!(matches!(insert(&other, room..room + 500), Err(Error::Full(_))));
}

#[test]
fn a_query_can_be_cancelled_after_each_large_row() {
    let db = Database::open(1 << 30);
    let table = db.table("t", "n");
    let value = format!(r#"{{"n":1,"body":"{}"}}"#, "a".repeat(70_000));
    write(&table, 0..12, |row| row.value = Some(value.clone().into())).unwrap();
    for (condition, order) in [("body = 'b'", ""), ("n = 1 and body = 'b'", ""), ("body = 'b'", "n")] {
        query(&table, condition, order);
        let find = Find {
            limit: Some(2),
            order: Order::parse(order).unwrap(),
            ..Find::all(condition.parse().unwrap())
        };
        let (mut page, mut polls) = (pin!(table.page(&find, shape())), 0);
        let counted = std::future::poll_fn(|context| {
            polls += 1;
            page.as_mut().poll(context)
        });
        assert!(
            block_on(counted).is_ok() && polls >= 12,
            "{condition}, {order}: {polls}"
        );
    }
}
