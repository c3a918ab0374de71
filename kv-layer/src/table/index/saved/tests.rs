//! Indexes over several lives of a node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use model::{Condition, FieldPath, Index};
use storage::disk::{Disk, SimulatedDisk, read_file, write_all_at};
use storage::log::{ENTRIES, parse_name};

use super::file::{Identity, IndexFile};
use crate::store::{IndexKind, Keydir, checksum};
use crate::table::index::IndexDefinition;
use crate::tests::life::{Life, TestClock, wait};
use crate::{OnlyIf, SECRET_LEN, Write};

const ROWS: u8 = 100;

fn city() -> Index {
    Index::over([FieldPath::named("city")])
}

fn write(life: &Life, key: u8, city: Option<u8>) {
    let write = Write {
        key: Bytes::copy_from_slice(&[key]),
        value: city.map(|city| format!("{{\"city\":{city},\"pad\":\"{}\"}}", ".".repeat(90)).into()),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    let decided = wait(&life.node, life.table.decide(write)).unwrap();
    wait(&life.node, life.table.settled(decided)).unwrap();
}

/// The keys of a city's rows, by the index.
fn find(life: &Life, city_of: u8) -> Vec<u8> {
    life.table.build_index_here(&IndexKind::Fields(city()), || ()).unwrap();
    let condition: Condition = format!("city = {city_of}").parse().unwrap();
    let lookup = city().lookup(&condition).unwrap();
    let rows = wait(&life.node, life.table.search(&city(), &lookup)).unwrap();
    let mut keys: Vec<_> = rows.map(|row| row.unwrap().key[0]).collect();
    keys.sort_unstable();
    keys
}

/// Whether an index was saved, or loaded, in this life.
fn is_saved(life: &Life, over: &IndexKind) -> bool {
    let saves = life.table.indexes.saves.lock();
    let known = saves.known.get(&life.table.identity(over));
    known.is_some_and(|known| known.last.is_some())
}

fn stop(life: Life) {
    while life.table.save_some(true) {}
    drop(life.table);
    life.node.stop();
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
fn an_index_goes_on_where_it_was_saved() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    (0..ROWS).for_each(|key| write(&life, key, Some(key % 5)));
    assert_eq!(find(&life, 3).len(), 20);
    life.table.build_index_here(&IndexKind::Keys, || ()).unwrap();
    stop(life);
    assert_eq!(saved_files(&disk).len(), 2);

    // Rows come, go and change before anybody searches.
    let life = Life::start(&disk, &clock);
    write(&life, 3, None);
    write(&life, 8, Some(4));
    write(&life, 200, Some(3));
    write(&life, 0, Some(3));
    write(&life, 13, Some(3));
    let found = find(&life, 3);
    assert!(is_saved(&life, &IndexKind::Fields(city())) && !is_saved(&life, &IndexKind::Keys));
    assert_eq!(found[..4], [0, 13, 18, 23]);
    assert_eq!((found.len(), found.last()), (20, Some(&200)));
    write(&life, 0, Some(1));
    stop(life);

    let life = Life::start(&disk, &clock);
    assert_eq!(find(&life, 3).len(), 19);
    life.table.build_index_here(&IndexKind::Keys, || ()).unwrap();
    assert!(is_saved(&life, &IndexKind::Fields(city())) && is_saved(&life, &IndexKind::Keys));
    let keys = wait(&life.node, life.table.walk(&[], None)).unwrap();
    let keys: Vec<_> = keys.map(|row| row.unwrap().key[0]).collect();
    let expected: Vec<_> = (0..ROWS).filter(|key| *key != 3).chain([200]).collect();
    assert_eq!(keys, expected);
    // They go with the indexes that the table has.
    life.table.remove_saved(&[IndexKind::Keys]);
    assert_eq!(saved_files(&disk).len(), 1);
    life.table.remove_saved(&[]);
    assert_eq!(saved_files(&disk).len(), 0);
}

#[test]
fn a_file_that_is_damaged_or_of_another_index_is_done_without() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    (0..ROWS).for_each(|key| write(&life, key, Some(key % 5)));
    find(&life, 3);
    stop(life);
    let [path] = &saved_files(&disk)[..] else {
        panic!("one index is saved")
    };
    let good = read_file(&disk, path).unwrap();

    let life = Life::start(&disk, &clock);
    let (files, over) = (life.table.reader.files(), IndexKind::Fields(city()));
    let identity = life.table.identity(&over);
    let read = |identity: Identity| {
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
        assert!(read(identity).is_err(), "byte {at} is another one");
        replace(&disk, path, &good[..at]);
        assert!(read(identity).is_err(), "it ends at byte {at}");
    }
    assert_eq!(find(&life, 3).len(), 20);
    assert!(!is_saved(&life, &over));

    // Each index has its own file, and sees where it has another's.
    let other = life
        .table
        .identity(&IndexKind::Fields(Index::over([FieldPath::named("town")])));
    assert_ne!(other.number(), identity.number());
    replace(&disk, &other.path(files), &good);
    assert!(read(other).is_err());
    disk.remove_file(path).unwrap();
    assert!(read(identity).unwrap().is_none());
}

/// Files of before are read as long as the format has the same name. So if this fails, give it another one.
#[test]
fn entries_are_what_saved_files_have() {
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
    assert_eq!(checksum(&all), 1_893_804_871_013_541_361);
}
