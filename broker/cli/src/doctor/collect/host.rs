//! Inspects the host of a data directory, and the broker process that has locked it.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Resource, getrlimit};

use super::{disk, proc};
use crate::doctor::facts::{Clock, Host, Limits, Memory, Process};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// `dir` must be a canonical path.
pub(super) fn inspect(dir: PathBuf, skipped: &mut Vec<String>) -> Host {
    let process = lock_holder(&dir);
    if process.is_none() && dir.join(storage::disk::LOCK_FILE).exists() {
        let why = "no broker process is visible to this user, so the limits of this command were checked instead";
        skipped.push(format!("the process of {}: {why}", dir.display()));
    }
    let pid = process.as_ref().map_or("self".to_owned(), |it| it.id.to_string());
    let limits = process
        .as_ref()
        .and_then(|_| read_trimmed(format!("/proc/{pid}/limits")));
    let stat = rustix::fs::statvfs(&dir).ok();
    let syncs = match disk::measure_fsync_latency(&dir) {
        Err(problem) if problem.kind() == ErrorKind::PermissionDenied => {
            let why = "run this command as the broker's user";
            skipped.push(format!("the fsync latency of {}: {why}", dir.display()));
            None
        }
        timed => Some(timed.map_err(|problem| problem.to_string())),
    };
    let is_synchronized = is_clock_synchronized();
    let unknown = "clock synchronization: timedatectl does not report it".to_owned();
    if is_synchronized.is_none() && !skipped.contains(&unknown) {
        skipped.push(unknown);
    }
    Host {
        mode: fs::metadata(&dir).ok().map(|it| it.mode()),
        kernel: read_trimmed("/proc/sys/kernel/osrelease"),
        mount: read_trimmed("/proc/self/mountinfo").and_then(|mounts| proc::mount_of(&dir, &mounts)),
        bytes: stat.as_ref().map(|it| {
            (
                it.f_bavail.saturating_mul(it.f_frsize),
                it.f_blocks.saturating_mul(it.f_frsize),
            )
        }),
        inodes: stat.as_ref().map(|it| (it.f_favail, it.f_files)),
        syncs,
        limits: limits.map_or_else(own_limits, |text| proc::parse_limits(&text)),
        process,
        memory: read_memory_info(&pid),
        clock: Clock {
            is_synchronized,
            source: read_trimmed("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
            journal_written_ms: disk::journal_mtime_ms(&dir),
        },
        data_dir: dir,
        ..Host::default()
    }
}

fn read_trimmed(path: impl AsRef<Path>) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

/// Returns the process named in the lock file, if it has that file open. The pid may be stale or belong to another
/// container.
fn lock_holder(dir: &Path) -> Option<Process> {
    let path = dir.join(storage::disk::LOCK_FILE);
    let (id, lock): (u32, _) = (read_trimmed(&path)?.parse().ok()?, fs::metadata(&path).ok()?);
    let open: Vec<_> = fs::read_dir(format!("/proc/{id}/fd")).ok()?.flatten().collect();
    let mut files = open.iter().filter_map(|it| fs::metadata(it.path()).ok());
    files.find(|file| (file.dev(), file.ino()) == (lock.dev(), lock.ino()))?;
    let status = read_trimmed(format!("/proc/{id}/status"))?;
    Some(Process {
        id,
        is_root: proc::parse_numeric_field(&status, "Uid:") == Some(0),
        open_files: open.len() as u64,
        swapped_bytes: proc::parse_numeric_field(&status, "VmSwap:").unwrap_or(0),
    })
}

/// Reports the hard limit of open files, because a broker raises its soft limit to that.
fn own_limits() -> Limits {
    Limits {
        open_files: storage::host::usable_descriptors(getrlimit(Resource::Nofile).maximum),
        file_bytes: getrlimit(Resource::Fsize).current,
        address_bytes: getrlimit(Resource::As).current,
    }
}

fn read_memory_info(pid: &str) -> Option<Memory> {
    let machine = read_trimmed("/proc/meminfo")?;
    let mut memory = Memory {
        bytes: proc::parse_numeric_field(&machine, "MemTotal:")?,
        available_bytes: proc::parse_numeric_field(&machine, "MemAvailable:")?,
        swap_bytes: proc::parse_numeric_field(&machine, "SwapTotal:").unwrap_or(0),
        swappiness: read_trimmed("/proc/sys/vm/swappiness").and_then(|text| text.parse().ok()),
    };
    let groups = read_trimmed(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/"));
    let own = Path::new(CGROUP_ROOT).join(own.unwrap_or_default());
    for group in own.ancestors().take_while(|it| it.starts_with(CGROUP_ROOT)) {
        let Some(limit) = read_trimmed(group.join("memory.max")).and_then(|text| text.parse::<u64>().ok()) else {
            continue;
        };
        let used = read_trimmed(group.join("memory.stat")).and_then(|text| proc::parse_numeric_field(&text, "anon"));
        memory.bytes = memory.bytes.min(limit);
        memory.available_bytes = memory.available_bytes.min(limit.saturating_sub(used.unwrap_or(0)));
    }
    Some(memory)
}

/// Returns the kernel's NTP status, whichever daemon sets the clock. Requires systemd.
fn is_clock_synchronized() -> Option<bool> {
    fs::metadata("/run/systemd/system").ok()?;
    let words = ["show", "--property=NTPSynchronized", "--value"];
    match Command::new("timedatectl")
        .args(words)
        .output()
        .ok()?
        .stdout
        .trim_ascii()
    {
        b"yes" => Some(true),
        b"no" => Some(false),
        _ => None,
    }
}
