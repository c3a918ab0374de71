//! The bundle's information about a broker's host.

use std::fmt::Write;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use jiff::Timestamp;

use super::Bundle;
use crate::doctor::facts::Host;

/// Of the machine, and of the broker's process. Not `cmdline` or `environ`.
const OF_MACHINE: [&str; 8] = [
    "meminfo",
    "vmstat",
    "loadavg",
    "diskstats",
    "net/sockstat",
    "pressure/cpu",
    "pressure/io",
    "pressure/memory",
];
const OF_PROCESS: [&str; 4] = ["status", "limits", "io", "cgroup"];
/// Lines in the list of a data directory, and how deep it goes: to the files of a partition.
const MAX_LISTED: usize = 200_000;
const MAX_DEPTH: usize = 2;
/// Of the end of a log.
const MAX_LOG_BYTES: usize = 8 << 20;

pub(super) fn gather(host: &Host, bundle: &mut Bundle) {
    let folder = host.broker.map_or("host".to_owned(), |id| format!("broker-{id}"));
    let name = |name: &str| format!("{folder}/{name}");
    bundle.add_json(name("host.json"), host);
    if let Some(metrics) = &host.metrics {
        // Their labels are whatever clients have pushed.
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
    list(&host.data_dir, Path::new(""), &mut files);
    if files.len() >= MAX_LISTED {
        bundle.missing.push(format!("file names beyond the first {MAX_LISTED}"));
    }
    bundle.add(name("files.txt"), &files.concat());
    let mut paths: Vec<String> = OF_MACHINE.map(|it| format!("/proc/{it}")).into();
    if let Some(process) = &host.process {
        paths.extend(OF_PROCESS.map(|it| format!("/proc/{}/{it}", process.id)));
        bundle.add(name("threads.txt"), &threads(process.id));
    }
    let texts = paths
        .iter()
        .filter_map(|path| Some(format!("== {path}\n{}\n", fs::read_to_string(path).ok()?)));
    bundle.add(name("proc.txt"), &texts.collect::<String>());
}

/// A line for each file below `top`: when it was written, its bytes, its name. None is opened.
fn list(top: &Path, below: &Path, lines: &mut Vec<String>) {
    let entries = fs::read_dir(top.join(below)).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries
        .take(MAX_LISTED)
        .map(|entry| below.join(entry.file_name()))
        .collect();
    names.sort();
    for name in names {
        if lines.len() >= MAX_LISTED {
            return;
        }
        // It may have been removed since.
        let Ok(file) = fs::metadata(top.join(&name)) else {
            continue;
        };
        let written = file.modified().ok().and_then(|it| Timestamp::try_from(it).ok());
        let written = written.unwrap_or_default().strftime("%FT%TZ");
        lines.push(format!("{written} {:>12} {}\n", file.len(), name.display()));
        if file.is_dir() && name.components().count() < MAX_DEPTH {
            list(top, &name, lines);
        }
    }
}

/// A line for each thread: what it waits for in the kernel, and its `stat`, which has name, state and times.
fn threads(process: u32) -> String {
    let mut text = String::new();
    for thread in fs::read_dir(format!("/proc/{process}/task"))
        .into_iter()
        .flatten()
        .flatten()
    {
        let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
        let stat = read("stat");
        // Behind the times come addresses.
        let stat: Vec<&str> = stat.split(' ').take(15).collect();
        let _ = writeln!(text, "{} {}", stat.join(" "), read("wchan"));
    }
    text
}

/// The last whole lines of a file, or of standard input.
pub(super) fn end_of_log(path: &Path) -> io::Result<String> {
    if path == Path::new("-") {
        return end_of(io::stdin().lock());
    }
    let mut file = File::open(path)?;
    if let Some(begin) = file.metadata()?.len().checked_sub(2 * MAX_LOG_BYTES as u64) {
        file.seek(SeekFrom::Start(begin))?;
    }
    end_of(file)
}

fn end_of(mut log: impl Read) -> io::Result<String> {
    let mut end = Vec::new();
    while log.by_ref().take(MAX_LOG_BYTES as u64).read_to_end(&mut end)? > 0 {
        if let Some(last_gone) = end.len().checked_sub(MAX_LOG_BYTES + 1) {
            // Half a line could have a secret without its name.
            let line_end = end[last_gone..].iter().position(|byte| *byte == b'\n');
            end.drain(..line_end.map_or(end.len(), |at| last_gone + at + 1));
        }
    }
    Ok(String::from_utf8_lossy(&end).into_owned())
}
