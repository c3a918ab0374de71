//! Checks of a data directory's disk and filesystem.

use std::path::Path;

use super::Findings;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::{Host, Mount};
use crate::human_bytes;

/// Filesystems where the durability of fsync depends on a server. FUSE is treated the same way.
const NETWORK_FILESYSTEMS: [&str; 8] = ["nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "ceph", "lustre"];
/// Filesystems on which the broker uses `syncfs`, and the minimum Linux version for it.
const SYNCFS_FILESYSTEMS: [&str; 4] = ["ext4", "xfs", "btrfs", "f2fs"];
const SYNCFS_MIN_KERNEL: (u32, u32) = (5, 17);
/// With these options, fsync returns before the data is durable.
const UNSAFE_MOUNT_OPTIONS: [&str; 5] = [
    "nobarrier",
    "barrier=0",
    "fsync_mode=nobarrier",
    "volatile",
    "fsync=volatile",
];
/// With these options, every write is synchronous or is written twice.
const SLOW_MOUNT_OPTIONS: [&str; 2] = ["sync", "data=journal"];
/// Thresholds for fsync: slower than a spinning disk, and slow enough for a leader to be considered dead.
const SLOW_SYNC_MS: f64 = 20.0;
const STALLED_SYNC_MS: f64 = 1000.0;
/// With less free space than this, writes are about to be rejected.
const CRITICAL_FREE_BYTES: u64 = 128 << 20;
/// Free space causes a warning if it is below both this and 10% of the disk.
const LOW_FREE_BYTES: u64 = 10 << 30;
/// The warning threshold for free inodes. Each segment needs three or more.
const LOW_INODES: u64 = 10_000;

pub(super) fn check(host: &Host, out: &mut Findings) {
    if let Some(mount) = &host.mount {
        check_mount(mount, host.kernel.as_deref(), out);
    }
    match &host.syncs {
        Some(Err(problem)) => {
            let step = "check the free disk space, the mount options and the kernel log (dmesg)";
            let detail = format!("cannot write and sync a file in this directory: {problem}");
            out.add(Problem, "disk_refuses", detail, step);
        }
        Some(Ok(syncs)) if syncs.median_ms > SLOW_SYNC_MS || syncs.slowest_ms > STALLED_SYNC_MS => {
            let (median, slowest) = (syncs.median_ms, syncs.slowest_ms);
            let detail = format!(
                "fsync takes {median:.0} ms (slowest: {slowest:.0} ms), and every acks=all write waits for one"
            );
            let step = "use a faster or dedicated disk, or see write.caching in docs/operating/tuning.md";
            out.add(Warning, "disk_slow", detail, step);
        }
        _ => {}
    }
    // For a reachable broker, the cluster health check already reports this.
    if let Some((free, all)) = host.bytes.filter(|_| host.broker.is_none()) {
        let detail = format!("{} of {} free", human_bytes(free), human_bytes(all));
        if free < CRITICAL_FREE_BYTES {
            let step = "free up disk space: writes are rejected below 64 MiB";
            out.add(Problem, "disk_full", detail, step);
        } else if free < LOW_FREE_BYTES.min(all / 10) {
            let step = "free up disk space, or shorten the retention";
            out.add(Warning, "disk_low", detail, step);
        }
    }
    // A filesystem that allocates inodes dynamically reports a total of 0.
    if let Some((free, all)) = host.inodes.filter(|(free, all)| *free < LOW_INODES.min(all / 10)) {
        let detail = format!("only {free} of {all} inodes are free");
        let step = "remove unrelated files, or raise segment.bytes and segment.ms";
        out.add(Warning, "inodes_low", detail, step);
    }
    if host.mode.is_some_and(|mode| mode & 0o001 != 0) {
        let detail = "the directory is accessible to every user of this host";
        let step = "run chmod o= on it";
        out.add(Advice, "data_readable", detail, step);
    }
}

fn check_mount(mount: &Mount, kernel: Option<&str>, out: &mut Findings) {
    let kind = mount.kind.as_str();
    if matches!(kind, "tmpfs" | "ramfs") {
        let detail = format!("the directory is in memory ({kind}), so all records are lost when the host restarts");
        out.add(Problem, "data_in_memory", detail, "put log.dirs on a disk");
    } else if kind == "overlay" {
        let detail = "the directory is on the container's own filesystem, so all records are lost with the container";
        out.add(Problem, "data_in_container", detail, "mount a volume there");
    } else if NETWORK_FILESYSTEMS.contains(&kind) || kind.starts_with("fuse") {
        let detail = format!("the directory is on {kind}, where the durability of fsync depends on the file server");
        let step = "use xfs or ext4 on a disk or a volume";
        out.add(Warning, "filesystem_remote", detail, step);
    }
    for option in &mount.options {
        let step = format!("mount {} without {option}", mount.point.display());
        if UNSAFE_MOUNT_OPTIONS.contains(&option.as_str()) {
            let detail = format!("with mount option {option}, a power failure can lose synced data");
            out.add(Problem, "syncs_unsafe", detail, step);
        } else if SLOW_MOUNT_OPTIONS.contains(&option.as_str()) {
            let detail = format!("mount option {option} slows every write without making Weir safer");
            out.add(Warning, "mount_slow", detail, step);
        }
    }
    if !SYNCFS_FILESYSTEMS.contains(&kind) {
        return;
    }
    if let Some(kernel) = kernel.filter(|it| kernel_version(it).is_some_and(|it| it < SYNCFS_MIN_KERNEL)) {
        let detail = format!("on Linux {kernel}, files are synced one by one, which is slow with many partitions");
        let step = "upgrade to Linux 5.17 or later, where they are synced together";
        out.add(Advice, "kernel_old", detail, step);
    } else if mount.point == Path::new("/") {
        let detail =
            "the directory is on the root filesystem, so syncing many partitions also waits for other programs' writes";
        out.add(Advice, "filesystem_shared", detail, "use a dedicated filesystem");
    }
}

fn kernel_version(kernel: &str) -> Option<(u32, u32)> {
    let mut numbers = kernel.split(|it: char| !it.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
