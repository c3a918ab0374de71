//! Finds out how much memory this process may use.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

use crate::host;

/// Assumed if the system reports nothing.
const FALLBACK_LIMIT: usize = u32::MAX as usize;

/// The lowest of the machine's memory, the cgroup limit and the resource limits, in bytes.
pub fn process_limit() -> usize {
    let read = |path| host::IS_LINUX.then(|| fs::read_to_string(path).ok()).flatten();
    // The file comes first because LXC reports a container's share there.
    let machine = read("/proc/meminfo")
        .and_then(|text| parse_mem_total(&text))
        .or_else(host::memory_bytes);
    let group = read("/proc/self/cgroup").and_then(|groups| cgroup_limit(&groups, Path::new("/sys/fs/cgroup")));
    let [data, address_space] = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
    let lowest = [machine, group, data, address_space].into_iter().flatten().min();
    lowest.map_or(FALLBACK_LIMIT, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// The machine's memory in bytes, from `/proc/meminfo`.
fn parse_mem_total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// The lowest limit of the cgroups in `/proc/self/cgroup` and their ancestors, in version 1 or 2. In a container the paths may be
/// the host's, so that only the root exists.
fn cgroup_limit(groups: &str, root: &Path) -> Option<u64> {
    let mut limits = Vec::new();
    for group in groups.lines() {
        let mut fields = group.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else {
            continue;
        };
        let (tree, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|c| c == "memory") => (root.join("memory"), "memory.limit_in_bytes"),
            _ => continue,
        };
        let own = tree.join(path.trim_start_matches('/'));
        for folder in own.ancestors().take_while(|folder| folder.starts_with(&tree)) {
            // "max" means unlimited, and fails to parse.
            let limit = fs::read_to_string(folder.join(file)).ok();
            limits.extend(limit.and_then(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_lowest_limit_of_cgroup_and_ancestors() {
        assert_eq!(
            parse_mem_total("MemFree: 1 kB\nMemTotal:       16 kB\n"),
            Some(16 << 10)
        );
        let root = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        };
        write("a/b/memory.max", "max\n");
        write("a/memory.max", "5000\n");
        write("memory/x/memory.limit_in_bytes", "9000\n");
        write("memory/memory.limit_in_bytes", "9223372036854771712\n");
        let limit = |groups: &str| cgroup_limit(groups, root.path());
        assert_eq!(limit("0::/a/b\n"), Some(5000));
        assert_eq!(limit("0::/\n"), None);
        assert_eq!(limit("7:cpu:/\n5:hugetlb,memory:/x\n"), Some(9000));
        assert_eq!(limit("5:memory:/of/the/host\n"), Some(9223372036854771712));
    }
}
