//! What a data directory lies on.

use std::path::Path;

use super::Findings;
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

pub(super) fn judge(host: &Host, notes: &mut Findings) {
    if let Some(mount) = &host.mount {
        of_mount(mount, host.kernel.as_deref(), notes);
    }
    match &host.syncs {
        Some(Err(problem)) => {
            let step = "check the free disk space, the mount options and the kernel log (dmesg)";
            let detail = format!("cannot write and sync a file in this directory: {problem}");
            notes.add(Problem, "disk_refuses", detail, step);
        }
        Some(Ok(syncs)) if syncs.median_ms > SLOW_SYNC || syncs.slowest_ms > STALLED_SYNC => {
            let (median, slowest) = (syncs.median_ms, syncs.slowest_ms);
            let detail = format!(
                "fsync takes {median:.0} ms (slowest: {slowest:.0} ms), and every acks=all write waits for one"
            );
            let step = "use a faster or dedicated disk, or see write.caching in docs/operating/tuning.md";
            notes.add(Warning, "disk_slow", detail, step);
        }
        _ => {}
    }
    // Of a broker that answers, the cluster's health has said it.
    if let Some((free, all)) = host.bytes.filter(|_| host.broker.is_none()) {
        let detail = format!("{} of {} free", human_bytes(free), human_bytes(all));
        if free < FULL_BYTES {
            let step = "free up disk space: writes are rejected below 64 MiB";
            notes.add(Problem, "disk_full", detail, step);
        } else if free < LOW_BYTES.min(all / 10) {
            let step = "free up disk space, or shorten the retention";
            notes.add(Warning, "disk_low", detail, step);
        }
    }
    // A filesystem without a fixed number of them says 0.
    if let Some((free, all)) = host.inodes.filter(|(free, all)| *free < LOW_INODES.min(all / 10)) {
        let detail = format!("only {free} of {all} inodes are free");
        let step = "remove unrelated files, or raise segment.bytes and segment.ms";
        notes.add(Warning, "inodes_low", detail, step);
    }
    if host.mode.is_some_and(|mode| mode & 0o001 != 0) {
        let detail = "the directory is accessible to every user of this host";
        let step = "run chmod o= on it";
        notes.add(Advice, "data_readable", detail, step);
    }
}

fn of_mount(mount: &Mount, kernel: Option<&str>, notes: &mut Findings) {
    let kind = mount.kind.as_str();
    if matches!(kind, "tmpfs" | "ramfs") {
        let detail = format!("the directory is in memory ({kind}), so all records are lost when the host restarts");
        notes.add(Problem, "data_in_memory", detail, "put log.dirs on a disk");
    } else if kind == "overlay" {
        let detail = "the directory is on the container's own filesystem, so all records are lost with the container";
        notes.add(Problem, "data_in_container", detail, "mount a volume there");
    } else if REMOTE.contains(&kind) || kind.starts_with("fuse") {
        let detail = format!("the directory is on {kind}, where the durability of fsync depends on the file server");
        let step = "use xfs or ext4 on a disk or a volume";
        notes.add(Warning, "filesystem_remote", detail, step);
    }
    for option in &mount.options {
        let step = format!("mount {} without {option}", mount.point.display());
        if SYNCS_LIE.contains(&option.as_str()) {
            let detail = format!("with mount option {option}, a power failure can lose synced data");
            notes.add(Problem, "syncs_unsafe", detail, step);
        } else if WRITES_SLOW.contains(&option.as_str()) {
            let detail = format!("mount option {option} slows every write without making Weir safer");
            notes.add(Warning, "mount_slow", detail, step);
        }
    }
    if !SYNCED_WHOLE.contains(&kind) {
        return;
    }
    if let Some(kernel) = kernel.filter(|it| release(it).is_some_and(|it| it < SYNCED_WHOLE_FROM)) {
        let detail = format!("on Linux {kernel}, files are synced one by one, which is slow with many partitions");
        let step = "upgrade to Linux 5.17 or later, where they are synced together";
        notes.add(Advice, "kernel_old", detail, step);
    } else if mount.point == Path::new("/") {
        let detail =
            "the directory is on the root filesystem, so syncing many partitions also waits for other programs' writes";
        notes.add(Advice, "filesystem_shared", detail, "use a dedicated filesystem");
    }
}

fn release(kernel: &str) -> Option<(u32, u32)> {
    let mut numbers = kernel.split(|it: char| !it.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
