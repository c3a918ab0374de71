//! The bundle's information about a broker's host.

use std::fmt::Write;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use jiff::Timestamp;

use super::Bundle;
use crate::doctor::facts::Host;

/// Files to include from `/proc` and `/proc/PID`. Never `cmdline` or `environ`.
const HOST_PROC_FILES: [&str; 8] = [
    "meminfo",
    "vmstat",
    "loadavg",
    "diskstats",
    "net/sockstat",
    "pressure/cpu",
    "pressure/io",
    "pressure/memory",
];
const PID_PROC_FILES: [&str; 4] = ["status", "limits", "io", "cgroup"];
/// Limits on the listing of a data directory. The depth reaches a partition's files.
const MAX_LISTED_FILES: usize = 200_000;
const MAX_LISTING_DEPTH: usize = 2;
/// How much of the end of a log file is included.
const MAX_LOG_BYTES: usize = 8 << 20;

pub(super) fn add_to_bundle(host: &Host, bundle: &mut Bundle) {
    let folder = host.broker.map_or("host".to_owned(), |id| format!("broker-{id}"));
    let name = |name: &str| format!("{folder}/{name}");
    bundle.add_json(name("host.json"), host);
    if let Some(metrics) = &host.metrics {
        // Omit client metrics, whose labels are arbitrary client data.
        let own = metrics
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("weir_client_metric"));
        bundle.add(name("metrics.txt"), &own.collect::<String>());
    }
    if let Some(readiness) = &host.readiness {
        bundle.add(name("readyz.txt"), readiness);
    }
    if let Ok(meta) = fs::read_to_string(host.data_dir.join("weir.meta")) {
        bundle.add(name("weir.meta"), &meta);
    }
    let mut files = Vec::new();
    list_files(&host.data_dir, Path::new(""), &mut files);
    if files.len() >= MAX_LISTED_FILES {
        bundle
            .missing
            .push(format!("file names beyond the first {MAX_LISTED_FILES}"));
    }
    bundle.add(name("files.txt"), &files.concat());
    let mut paths: Vec<String> = HOST_PROC_FILES.map(|it| format!("/proc/{it}")).into();
    if let Some(process) = &host.process {
        paths.extend(PID_PROC_FILES.map(|it| format!("/proc/{}/{it}", process.id)));
        bundle.add(name("threads.txt"), &read_thread_stats(process.id));
    }
    let texts = paths
        .iter()
        .filter_map(|path| Some(format!("== {path}\n{}\n", fs::read_to_string(path).ok()?)));
    bundle.add(name("proc.txt"), &texts.collect::<String>());
}

/// Appends each file's modification time, size and name to `lines`, recursively. Opens no file.
fn list_files(root: &Path, subdir: &Path, lines: &mut Vec<String>) {
    let entries = fs::read_dir(root.join(subdir)).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries
        .take(MAX_LISTED_FILES)
        .map(|entry| subdir.join(entry.file_name()))
        .collect();
    names.sort();
    for name in names {
        if lines.len() >= MAX_LISTED_FILES {
            return;
        }
        // The file may have been removed since it was listed.
        let Ok(file) = fs::metadata(root.join(&name)) else {
            continue;
        };
        let modified = file.modified().ok().and_then(|it| Timestamp::try_from(it).ok());
        let modified = modified.unwrap_or_default().strftime("%FT%TZ");
        lines.push(format!("{modified} {:>12} {}\n", file.len(), name.display()));
        if file.is_dir() && name.components().count() < MAX_LISTING_DEPTH {
            list_files(root, &name, lines);
        }
    }
}

/// Returns one line per thread: its `stat` (name, state, CPU times) and its kernel wait channel.
fn read_thread_stats(process: u32) -> String {
    let mut text = String::new();
    for thread in fs::read_dir(format!("/proc/{process}/task"))
        .into_iter()
        .flatten()
        .flatten()
    {
        let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
        let stat = read("stat");
        // Stop after the CPU times: later fields contain memory addresses.
        let stat: Vec<&str> = stat.split(' ').take(15).collect();
        let _ = writeln!(text, "{} {}", stat.join(" "), read("wchan"));
    }
    text
}

/// The last whole lines of a file, or of standard input.
pub(super) fn tail_log(path: &Path) -> io::Result<String> {
    if path == Path::new("-") {
        return read_tail(io::stdin().lock());
    }
    let mut file = File::open(path)?;
    if let Some(begin) = file.metadata()?.len().checked_sub(2 * MAX_LOG_BYTES as u64) {
        file.seek(SeekFrom::Start(begin))?;
    }
    read_tail(file)
}

fn read_tail(mut log: impl Read) -> io::Result<String> {
    let mut end = Vec::new();
    while log.by_ref().take(MAX_LOG_BYTES as u64).read_to_end(&mut end)? > 0 {
        if let Some(cut) = end.len().checked_sub(MAX_LOG_BYTES + 1) {
            // Drop the partial first line: it could contain a secret without the name that triggers redaction.
            let line_end = end[cut..].iter().position(|byte| *byte == b'\n');
            end.drain(..line_end.map_or(end.len(), |at| cut + at + 1));
        }
    }
    Ok(String::from_utf8_lossy(&end).into_owned())
}
