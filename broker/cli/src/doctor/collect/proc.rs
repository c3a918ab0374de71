//! Parsers for files in `/proc`. No I/O.

use std::path::{Path, PathBuf};

use crate::doctor::facts::{Limits, Mount};

/// Returns the number after `name` at the start of a line, as in `meminfo`. Converts kB to bytes.
pub(super) fn parse_numeric_field(text: &str, name: &str) -> Option<u64> {
    let mut words = text
        .lines()
        .map(str::split_whitespace)
        .find_map(|mut words| (words.next() == Some(name)).then_some(words))?;
    let number: u64 = words.next()?.parse().ok()?;
    Some(number.saturating_mul(if words.next() == Some("kB") { 1024 } else { 1 }))
}

/// Parses the soft limits in `/proc/PID/limits`.
pub(super) fn parse_limits(text: &str) -> Limits {
    let soft = |name: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse().ok()
    };
    Limits {
        open_files: soft("Max open files"),
        file_bytes: soft("Max file size"),
        address_bytes: soft("Max address space"),
    }
}

/// Finds the mount that contains `dir` in `mountinfo`: the longest matching mount point, and the last entry if there
/// are several.
pub(super) fn mount_of(dir: &Path, mounts: &str) -> Option<Mount> {
    let mount = |line: &str| {
        let (of_mount, of_filesystem) = line.split_once(" - ")?;
        let (mut of_mount, mut of_filesystem) = (of_mount.split(' '), of_filesystem.split(' '));
        let point = of_mount.nth(4)?.replace("\\040", " ").replace("\\134", "\\");
        let kind = of_filesystem.next()?.to_owned();
        let options = of_mount.next()?.split(',').chain(of_filesystem.nth(1)?.split(','));
        Some(Mount {
            point: PathBuf::from(point),
            kind,
            options: options.map(str::to_owned).collect(),
        })
    };
    let above = mounts.lines().filter_map(mount).filter(|it| dir.starts_with(&it.point));
    above.max_by_key(|it| it.point.components().count())
}
