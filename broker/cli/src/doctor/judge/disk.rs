//! What a data directory lies on.

use std::path::Path;

use super::Notes;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::{Host, Mount};
use crate::output::human_bytes;

/// Filesystems whose syncs are up to somebody else; those of FUSE too.
const REMOTE: [&str; 8] = ["nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "ceph", "lustre"];
/// Those that are synced as a whole, from this release of Linux on.
const SYNCED_WHOLE: [&str; 4] = ["ext4", "xfs", "btrfs", "f2fs"];
const SYNCED_WHOLE_FROM: (u32, u32) = (5, 17);
/// With these a sync is answered before the data is safe.
const SYNCS_LIE: [&str; 5] = [
    "nobarrier",
    "barrier=0",
    "fsync_mode=nobarrier",
    "volatile",
    "fsync=volatile",
];
/// With these each write waits for the disk, or is made twice.
const WRITES_SLOW: [&str; 2] = ["sync", "data=journal"];
/// Milliseconds of a sync: more than a turning disk takes, and enough for a leader to be taken for dead.
const SLOW_SYNC: f64 = 20.0;
const STALLED_SYNC: f64 = 1000.0;
/// Free bytes below which records are about to be refused, and below which a tenth of the disk is little.
const FULL_BYTES: u64 = 128 << 20;
const LOW_BYTES: u64 = 10 << 30;
/// Files that have to be left: each segment is three or more.
const LOW_INODES: u64 = 10_000;

pub(super) fn judge(host: &Host, notes: &mut Notes) {
    if let Some(mount) = &host.mount {
        of_mount(mount, host.kernel.as_deref(), notes);
    }
    match &host.syncs {
        Some(Err(problem)) => {
            let step = "look at the room that is left, at how it is mounted, and at the kernel's log (dmesg)";
            notes.add(
                Problem,
                "disk_refuses",
                format!("nothing can be written and synced there: {problem}"),
                step,
            );
        }
        Some(Ok(syncs)) if syncs.median_ms > SLOW_SYNC || syncs.slowest_ms > STALLED_SYNC => {
            let (median, slowest) = (syncs.median_ms, syncs.slowest_ms);
            let detail =
                format!("a sync takes {median:.0} ms, the slowest {slowest:.0} ms, and acks=all waits for one");
            let step = "give Weir a faster disk, or one of its own; or see write.caching in docs/operating/tuning.md";
            notes.add(Warning, "disk_slow", detail, step);
        }
        _ => {}
    }
    // Of a broker that answers, the cluster's health has said it.
    if let Some((free, all)) = host.bytes.filter(|_| host.broker.is_none()) {
        let detail = format!("{} of {} are free", human_bytes(free), human_bytes(all));
        if free < FULL_BYTES {
            notes.add(Problem, "disk_full", detail, "make room: at 64 MiB records are refused");
        } else if free < LOW_BYTES.min(all / 10) {
            notes.add(Warning, "disk_low", detail, "make room, or shorten the retention");
        }
    }
    // A filesystem without a fixed number of them says 0.
    if let Some((free, all)) = host.inodes.filter(|(free, all)| *free < LOW_INODES.min(all / 10)) {
        let detail = format!("only {free} of {all} files can still be made");
        notes.add(
            Warning,
            "inodes_low",
            detail,
            "remove what is not Weir's, or raise segment.bytes and segment.ms",
        );
    }
    if host.mode.is_some_and(|mode| mode & 0o001 != 0) {
        notes.add(
            Advice,
            "data_readable",
            "every user of this machine can enter it",
            "chmod o= on it",
        );
    }
}

fn of_mount(mount: &Mount, kernel: Option<&str>, notes: &mut Notes) {
    let kind = mount.kind.as_str();
    if matches!(kind, "tmpfs" | "ramfs") {
        let detail = format!("it lies in memory ({kind}): all records are gone when the machine restarts");
        notes.add(Problem, "data_in_memory", detail, "put log.dirs on a disk");
    } else if kind == "overlay" {
        let detail = "it lies on a container's own filesystem: all records go with the container";
        notes.add(Problem, "data_in_container", detail, "mount a volume there");
    } else if REMOTE.contains(&kind) || kind.starts_with("fuse") {
        let detail = format!("it lies on {kind}, where a sync is only as good as who serves it");
        notes.add(
            Warning,
            "filesystem_remote",
            detail,
            "use xfs or ext4 on a disk or a volume",
        );
    }
    for option in &mount.options {
        let step = format!("mount {} without {option}", mount.point.display());
        if SYNCS_LIE.contains(&option.as_str()) {
            let detail = format!("with the mount option {option} a power cut can lose what was synced");
            notes.add(Problem, "syncs_unsafe", detail, step);
        } else if WRITES_SLOW.contains(&option.as_str()) {
            let detail = format!("the mount option {option} slows every write, and Weir is no safer by it");
            notes.add(Warning, "mount_slow", detail, step);
        }
    }
    if !SYNCED_WHOLE.contains(&kind) {
        return;
    }
    if let Some(kernel) = kernel.filter(|it| release(it).is_some_and(|it| it < SYNCED_WHOLE_FROM)) {
        let detail = format!("on Linux {kernel} files are synced one by one, which is slow with many partitions");
        notes.add(Advice, "kernel_old", detail, "from 5.17 on they are synced together");
    } else if mount.point == Path::new("/") {
        let detail =
            "it shares the system's filesystem, and a sync of many partitions waits for what others write there";
        notes.add(Advice, "filesystem_shared", detail, "give Weir a filesystem of its own");
    }
}

fn release(kernel: &str) -> Option<(u32, u32)> {
    let mut numbers = kernel.split(|it: char| !it.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
