//! Tests with synthetic Kafka directories. The `adopt` suite in `compat-tests` uses real ones.

mod cluster;
mod kafka;
mod logs;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::RealDisk;

use crate::{Plan, Result, Target, Written};

fn plan(dirs: &[&Path]) -> Result<Plan> {
    let dirs: Vec<_> = dirs.iter().map(PathBuf::from).collect();
    Plan::of(&dirs, None, &|_, settings| match settings.contains_key("unknown") {
        true => Err("no such".to_owned()),
        false => Ok(()),
    })
}

fn plan_error(dirs: &[&Path]) -> String {
    plan(dirs).err().expect("it is taken").to_string()
}

fn adopt(plan: Plan, data_dir: &Path, copies: bool) -> Result<Written> {
    plan.carry_out(&Target {
        data_dir,
        copies,
        verifies: false,
        disk: &|_| Ok(Arc::new(RealDisk::without_syncs(64))),
        progress: &|_, _| {},
    })
}

/// The contents of all files under a directory, recursively.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let each = paths.flat_map(|path| match path.is_dir() {
        true => files(&path),
        false => BTreeMap::from([(path.clone(), fs::read(path).unwrap())]),
    });
    each.collect()
}

/// The concatenated segments of a partition directory.
fn log(dir: &Path) -> Vec<u8> {
    let segments = files(dir)
        .into_iter()
        .filter(|(path, _)| path.extension().is_some_and(|it| it == "log"));
    segments.flat_map(|(_, bytes)| bytes).collect()
}
