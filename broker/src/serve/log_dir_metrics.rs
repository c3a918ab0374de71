//! Gauges of a node with several log directories, labelled by `dir`.

use std::sync::Arc;

use node::Node;
use node::dirs::LogDir;
use weir_metrics::{Kind, TextWriter};

pub(super) const FREE_SPACE_HELP: &str = "Free space on the log directory's filesystem.";
pub(super) const DISK_SIZE_HELP: &str = "Size of the log directory's filesystem.";

/// The disk space metrics have the same names as with one directory, so the same alerts apply.
pub(super) fn collect(node: &Node, out: &mut TextWriter) {
    let mut dirs: Vec<_> = node.log_dirs().iter().map(|dir| (dir.whole_path(), dir)).collect();
    // Reports each path once, preferring the offline directory: a missing directory may have had the same path as a
    // current one.
    dirs.sort_by_key(|(path, dir)| (path.clone(), dir.offline_reason().is_none()));
    dirs.dedup_by_key(|(path, _)| path.clone());
    let mut family = |name: &'static str, help: &str, value: &dyn Fn(&Arc<LogDir>) -> Option<u64>| {
        out.family(name, Kind::Gauge, help);
        for (path, dir) in &dirs {
            if let Some(value) = value(dir) {
                out.sample(&[("dir", &path.to_string_lossy())], value);
            }
        }
    };
    let (topics, moves) = (node.topics().load_full(), node.moves());
    family("weir_disk_free_bytes", FREE_SPACE_HELP, &|dir| {
        Some(dir.free_and_total().ok()?.0)
    });
    family("weir_disk_size_bytes", DISK_SIZE_HELP, &|dir| {
        Some(dir.free_and_total().ok()?.1)
    });
    family("weir_log_dir_offline", "1 if the log directory is offline.", &|dir| {
        Some(dir.offline_reason().is_some().into())
    });
    let help = "1 if the log directory is cordoned and gets no new partitions.";
    family("weir_log_dir_cordoned", help, &|dir| Some(node.is_cordoned(dir).into()));
    family("weir_log_dir_partitions", "Partitions in the log directory.", &|dir| {
        Some(topics.partitions().filter(|it| Arc::ptr_eq(it.dir(), dir)).count() as u64)
    });
    let help = "Partitions being moved to the log directory.";
    family("weir_log_dir_arriving_partitions", help, &|dir| {
        Some(moves.values().filter(|it| Arc::ptr_eq(&it.to, dir)).count() as u64)
    });
}
