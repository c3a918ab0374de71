//! Key lists and saved indexes must give the same table as the log.

use std::path::Path;
use std::sync::Arc;

use storage::disk::{Disk, SimulatedDisk, read_file, replace_file};
use storage::log::{ENTRIES, KEYS, parse_name};

use super::fixture::TestEnv;

/// The disk of a node that has written these rows, saved its key list and index, and stopped.
fn stopped_node(rows: &[(u8, Option<u8>)]) -> SimulatedDisk {
    let disk = SimulatedDisk::new(0);
    let env = TestEnv::start(&disk, &Arc::default());
    rows.iter().for_each(|(key, n)| _ = env.write_number(*key, *n));
    env.search_numbers();
    while env.table.write_key_list_step(true) || env.table.save_index_step(true) {}
    drop(env.table);
    env.node.stop();
    disk
}

/// Starts a table that has row 1, with one file from an equally long log that has row 2.
fn start_with_foreign_file(extension: &str) -> TestEnv {
    let [own, foreign] = [1, 2].map(|key| stopped_node(&[(key, Some(0))]));
    let dir = Path::new("/data/t-0");
    let mut names = foreign.list(dir).unwrap().into_iter().map(|entry| entry.name);
    let name = names.find(|name| parse_name(name).is_some_and(|(_, found)| found == extension));
    let path = dir.join(name.unwrap());
    replace_file(&own, &path, &read_file(&foreign, &path).unwrap()).unwrap();
    TestEnv::start(&own, &Arc::default())
}

#[test]
fn key_list_keeps_deletions() {
    let env = TestEnv::start(&stopped_node(&[(1, Some(0)), (1, None)]), &Arc::default());
    assert_eq!(env.table.has(&[1]), Ok(false));
}

#[test]
fn ignores_key_list_of_another_log() {
    let env = start_with_foreign_file(KEYS);
    assert_eq!((env.table.has(&[1]), env.table.has(&[2])), (Ok(true), Ok(false)));
}

#[test]
fn ignores_saved_index_of_another_log() {
    assert_eq!(start_with_foreign_file(ENTRIES).search_numbers().count(), 1);
}
