//! Saved indexes across restarts.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Condition, FieldPath, Index};
use node::metadata::Decision;
use node::metadata::image::{Image, ResourceType};
use node::metadata::record::Record;
use node::{Partition, TopicObserver};
use storage::disk::{Disk, SimulatedDisk, read_file, write_all_at};
use storage::log::{ENTRIES, parse_name};
use weir_settings::{NodeConfig, Settings};

use super::file::{IndexFile, IndexFingerprint};
use crate::store::{IndexKind, Keydir, checksum};
use crate::table::index::IndexDefinition;
use crate::tests::fixture::{TOPIC, TestClock, TestEnv, wait};
use crate::{OnlyIf, SECRET_LEN, Tables, Write, block_on};

const ROWS: u8 = 100;

fn city() -> Index {
    Index::over([FieldPath::named("city")])
}

fn write(env: &TestEnv, key: u8, city: Option<u8>) {
    let write = Write {
        key: Bytes::copy_from_slice(&[key]),
        value: city.map(|city| format!("{{\"city\":{city},\"pad\":\"{}\"}}", ".".repeat(90)).into()),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    let decided = wait(&env.node, env.table.decide(write)).unwrap();
    wait(&env.node, env.table.settled(decided)).unwrap();
}

/// Looks up the keys of a city's rows in the index.
fn find(env: &TestEnv, city_of: u8) -> Vec<u8> {
    env.table.build_index_inline(&IndexKind::Fields(city()), || ()).unwrap();
    let condition: Condition = format!("city = {city_of}").parse().unwrap();
    let lookup = city().lookup(&condition).unwrap();
    let rows = wait(&env.node, env.table.search(&city(), &lookup)).unwrap();
    let mut keys: Vec<_> = rows.map(|row| row.unwrap().key[0]).collect();
    keys.sort_unstable();
    keys
}

/// Whether an index was saved or loaded since the last start.
fn is_saved(env: &TestEnv, over: &IndexKind) -> bool {
    let saves = env.table.indexes.saves.lock();
    let known = saves.saved.get(&env.table.index_fingerprint(over));
    known.is_some_and(|known| known.last.is_some())
}

fn stop(env: TestEnv) {
    while env.table.save_index_step(true) {}
    drop(env.table);
    env.node.stop();
}

fn saved_files(disk: &dyn Disk) -> Vec<PathBuf> {
    let dir = Path::new("/data/t-0");
    let entries = disk.list(dir).unwrap().into_iter();
    entries
        .filter(|entry| matches!(parse_name(&entry.name), Some((_, ENTRIES))))
        .map(|entry| dir.join(entry.name))
        .collect()
}

fn replace(disk: &dyn Disk, path: &Path, content: &[u8]) {
    let _ = disk.remove_file(path);
    write_all_at(&*disk.create(path).unwrap(), &[content], 0).unwrap();
}

#[test]
fn saved_index_is_loaded_and_catches_up() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    (0..ROWS).for_each(|key| write(&env, key, Some(key % 5)));
    assert_eq!(find(&env, 3).len(), 20);
    env.table.build_index_inline(&IndexKind::Keys, || ()).unwrap();
    stop(env);
    assert_eq!(saved_files(&disk).len(), 2);

    // Insert, delete and update rows before the index is loaded.
    let env = TestEnv::start(&disk, &clock);
    write(&env, 3, None);
    write(&env, 8, Some(4));
    write(&env, 200, Some(3));
    write(&env, 0, Some(3));
    write(&env, 13, Some(3));
    let found = find(&env, 3);
    assert!(is_saved(&env, &IndexKind::Fields(city())) && !is_saved(&env, &IndexKind::Keys));
    assert_eq!(found[..4], [0, 13, 18, 23]);
    assert_eq!((found.len(), found.last()), (20, Some(&200)));
    write(&env, 0, Some(1));
    stop(env);

    let env = TestEnv::start(&disk, &clock);
    assert_eq!(find(&env, 3).len(), 19);
    env.table.build_index_inline(&IndexKind::Keys, || ()).unwrap();
    assert!(is_saved(&env, &IndexKind::Fields(city())) && is_saved(&env, &IndexKind::Keys));
    let keys = wait(&env.node, env.table.walk(&[], None)).unwrap();
    let keys: Vec<_> = keys.map(|row| row.unwrap().key[0]).collect();
    let expected: Vec<_> = (0..ROWS).filter(|key| *key != 3).chain([200]).collect();
    assert_eq!(keys, expected);
    // Files are removed with their indexes.
    env.table.remove_index_files(&[IndexKind::Keys]);
    assert_eq!(saved_files(&disk).len(), 1);
    env.table.remove_index_files(&[]);
    assert_eq!(saved_files(&disk).len(), 0);
}

#[test]
fn index_that_only_grows_is_saved_again() {
    let env = TestEnv::start(&SimulatedDisk::new(1), &Arc::default());
    for keys in [0..50, 50..ROWS] {
        keys.for_each(|key| write(&env, key, Some(key % 5)));
        find(&env, 3);
        assert!(env.table.save_index_step(false));
        while env.table.save_index_step(false) {}
    }
}

#[test]
fn only_an_index_without_a_file_is_saved_as_new() {
    let env = TestEnv::start(&SimulatedDisk::new(1), &Arc::default());
    let write_rows = || (0..=u8::MAX).for_each(|key| write(&env, key, Some(key % 5)));
    let saves_as_new = || {
        assert!(env.table.save_index_step(false));
        let is_new = env.table.is_saving_new_index();
        while env.table.save_index_step(false) {}
        assert!(!env.table.is_saving_new_index());
        is_new
    };
    write_rows();
    find(&env, 3);
    assert!(saves_as_new());
    write_rows();
    assert!(!saves_as_new());
    env.table.remove_index_files(&[]);
    assert!(saves_as_new());
}

#[test]
fn ignores_corrupt_or_foreign_index_file() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    (0..ROWS).for_each(|key| write(&env, key, Some(key % 5)));
    find(&env, 3);
    stop(env);
    let [path] = &saved_files(&disk)[..] else {
        panic!("one index is saved")
    };
    let good = read_file(&disk, path).unwrap();

    let env = TestEnv::start(&disk, &clock);
    let (files, over) = (env.table.reader.files(), IndexKind::Fields(city()));
    let identity = env.table.index_fingerprint(&over);
    let read = |identity: IndexFingerprint| {
        IndexFile::open(files, identity)?
            .map(|saved| saved.read(|_| true))
            .transpose()
    };
    assert_eq!(read(identity).unwrap().unwrap().len(), usize::from(ROWS));
    let no_room = IndexFile::open(files, identity)
        .unwrap()
        .unwrap()
        .read(|bytes| bytes < 1_000);
    assert!(no_room.is_err());
    for at in 0..good.len() {
        let mut wrong = good.clone();
        wrong[at] ^= 0x11;
        replace(&disk, path, &wrong);
        assert!(read(identity).is_err(), "corrupt byte {at} was not detected");
        replace(&disk, path, &good[..at]);
        assert!(read(identity).is_err(), "truncation at byte {at} was not detected");
    }
    assert_eq!(find(&env, 3).len(), 20);
    assert!(!is_saved(&env, &over));

    // Each index has its own file, and rejects that of another index.
    let other = env
        .table
        .index_fingerprint(&IndexKind::Fields(Index::over([FieldPath::named("town")])));
    assert_ne!(other.file_number(), identity.file_number());
    replace(&disk, &other.path(files), &good);
    assert!(read(other).is_err());
    disk.remove_file(path).unwrap();
    assert!(read(identity).unwrap().is_none());
}

/// Old files are loaded as long as the magic is the same. If this test fails, change `MAGIC`.
#[test]
fn entry_encoding_is_stable() {
    let (keydir, mut all) = (Keydir::new([7; SECRET_LEN]), Vec::new());
    let [text, numbers] = ["string", "int"].map(|name| name.parse().unwrap());
    let rows = [
        r#"{"a":"Oslo","b":[1,-2.5,1e300],"c":{"d":true}}"#,
        r#"{"a":null,"b":9007199254740993}"#,
        "no JSON",
    ];
    let index = |text: &str| IndexKind::Fields(text.parse().unwrap());
    for over in [IndexKind::Keys, index("a"), index("b+a"), index("c.d")] {
        let definition = IndexDefinition::new(&over);
        for (key, value) in ["7", "-12", "450"].into_iter().zip(rows) {
            for keys in [&text, &numbers] {
                let key = Bytes::from_static(key.as_bytes());
                let entries = definition.entries(keys, keydir.hash(&key), &key, value.as_bytes());
                all.extend(entries.into_iter().flat_map(|entry| [entry, b"|".to_vec()].concat()));
            }
        }
    }
    assert_eq!(checksum(&all), 10_094_642_142_541_719_860);
}

/// Delays the publication of each image, so that the catalog's background thread starts first.
struct SlowPublication(Arc<Tables>);

impl TopicObserver for SlowPublication {
    fn opened(&self, _: &Arc<Partition>) {}

    fn removed(&self, _: &str, _: uuid::Uuid) {}

    fn configured(&self, image: &Image) {
        self.0.configured(image);
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn dropping_an_index_deletes_its_file() {
    for is_in_memory in [true, false] {
        let disk = SimulatedDisk::new(1);
        let env = TestEnv::start(&disk, &Arc::default());
        let set_indexes = |value: Option<&String>| {
            let records = vec![Record::config(ResourceType::Topic, TOPIC, "kv.indexes", value)];
            env.node.propose(|_| Decision { records, response: () }).unwrap();
            while env.node.run_once() {}
        };
        (0..ROWS).for_each(|key| write(&env, key, Some(key % 5)));
        set_indexes(Some(&"city".to_owned()));
        let config = NodeConfig::new(Settings::default()).unwrap();
        let tables = Arc::new(Tables::new(env.node.clone(), &config));
        env.node.set_observer(Arc::new(SlowPublication(tables.clone())));
        let table = block_on(tables.load_partition(&env.table.partition)).unwrap();
        block_on(table.build_index(&IndexKind::Fields(city()))).unwrap();
        while table.save_index_step(true) {}
        assert_eq!(saved_files(&disk).len(), 1);
        if !is_in_memory {
            table.indexes.list.write().clear();
        }

        set_indexes(None);
        let started = Instant::now();
        while !saved_files(&disk).is_empty() {
            assert!(started.elapsed().as_secs() < 60, "in memory: {is_in_memory}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}
