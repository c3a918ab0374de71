//! Process metrics from `/proc/self`: Weir's memory gauges, and the standard Prometheus `process_*` metrics that
//! dashboards and alerts expect.

use std::fs;
use std::sync::OnceLock;

use super::text::{Kind, TextWriter};

/// `USER_HZ`, the time unit of `/proc`, on all architectures that Weir supports.
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn collect(out: &mut TextWriter) {
    let version = env!("CARGO_PKG_VERSION");
    let help = "Always 1; the label holds the Weir version.";
    out.family("weir_build_info", Kind::Gauge, help);
    out.sample(&[("version", version)], 1);
    // Other systems have no `/proc`, and omit these families.
    if !cfg!(all(target_os = "linux", not(weir_portable))) {
        return;
    }
    if let Ok(status) = fs::read_to_string("/proc/self/status") {
        collect_memory(out, &status);
    }
    if let Some(stat) = fs::read_to_string("/proc/self/stat")
        .ok()
        .and_then(|text| Stat::parse(&text))
    {
        collect_stat(out, &stat);
    }
    if let Ok(io) = fs::read_to_string("/proc/self/io") {
        collect_io(out, &io);
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        // Exclude the descriptor used to list the directory.
        let open = open.count().saturating_sub(1) as u64;
        out.gauge("process_open_fds", "Open file descriptors.", open);
    }
    if let Ok(limits) = fs::read_to_string("/proc/self/limits") {
        let max = |name: &str| soft_limit(&limits, name);
        let families = [
            (
                "Max open files",
                "process_max_fds",
                "Maximum number of open file descriptors.",
            ),
            (
                "Max address space",
                "process_virtual_memory_max_bytes",
                "Maximum virtual memory in bytes.",
            ),
        ];
        for (limit, name, help) in families {
            out.gauge(name, help, max(limit));
        }
    }
}

/// The resident memory that the kernel cannot reclaim, if the system reports it.
pub fn anonymous_memory_bytes() -> Option<u64> {
    field_bytes(&fs::read_to_string("/proc/self/status").ok()?, "RssAnon:")
}

fn collect_memory(out: &mut TextWriter, status: &str) {
    let families = [
        ("RssAnon:", "weir_memory_anonymous_bytes", "Resident anonymous memory."),
        (
            "VmRSS:",
            "weir_memory_resident_bytes",
            "Resident memory, including the page cache of mapped files.",
        ),
        ("VmRSS:", "process_resident_memory_bytes", "Resident memory."),
        ("VmSize:", "process_virtual_memory_bytes", "Virtual memory."),
    ];
    for (field, name, help) in families {
        if let Some(bytes) = field_bytes(status, field) {
            out.gauge(name, help, bytes);
        }
    }
}

fn collect_io(out: &mut TextWriter, io: &str) {
    let field = |name: &str| {
        io.lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok())
    };
    if let Some((read, written)) = field("read_bytes:").zip(field("write_bytes:")) {
        let help = "Bytes that the process read from disks, without page cache hits.";
        out.counter("weir_disk_read_bytes_total", help, read);
        let help = "Bytes that the process wrote or queued for writing to disks.";
        out.counter("weir_disk_written_bytes_total", help, written);
    }
}

fn collect_stat(out: &mut TextWriter, stat: &Stat) {
    let cpu = stat.cpu_ticks as f64 / TICKS_PER_SECOND;
    let help = "Total user and system CPU time.";
    out.counter("process_cpu_seconds_total", help, cpu);
    out.gauge("process_threads", "Threads in the process.", stat.threads);
    // Cached, so that clock adjustments do not change it.
    static PROCESS_START_TIME: OnceLock<Option<f64>> = OnceLock::new();
    let started = PROCESS_START_TIME.get_or_init(|| {
        let boot = boot_time(&fs::read_to_string("/proc/stat").ok()?)?;
        Some(boot as f64 + stat.start_ticks as f64 / TICKS_PER_SECOND)
    });
    if let Some(started) = started {
        let help = "Process start time in seconds since the Unix epoch.";
        out.gauge("process_start_time_seconds", help, *started);
    }
}

/// The fields used from `/proc/self/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    threads: u64,
    /// Process start time since boot.
    start_ticks: u64,
}

impl Stat {
    fn parse(text: &str) -> Option<Self> {
        // The process name may contain any character. Field 3 follows its last parenthesis.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Stat {
            cpu_ticks: field(14)? + field(15)?,
            threads: field(20)?,
            start_ticks: field(22)?,
        })
    }
}

/// When the machine started, in seconds since 1970, from `/proc/stat`.
fn boot_time(stat: &str) -> Option<u64> {
    stat.lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .trim()
        .parse()
        .ok()
}

/// A soft limit from `/proc/self/limits`; −1 if unlimited, as in Prometheus client libraries.
fn soft_limit(limits: &str, name: &str) -> f64 {
    let soft = limits
        .lines()
        .find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    soft.and_then(|soft| soft.parse().ok()).unwrap_or(-1.0)
}

/// The value of a line such as `VmRSS:     1234 kB`, in bytes.
fn field_bytes(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_proc_files() {
        let stat = "1 (a ) b) S 0 1 1 0 -1 4194560 1 2 3 4 250 50 7 8 20 0 12 0 4242 99 1";
        let read = Stat {
            cpu_ticks: 300,
            threads: 12,
            start_ticks: 4242,
        };
        assert_eq!(Stat::parse(stat), Some(read));
        assert_eq!(Stat::parse("1 (a"), None);
        assert_eq!(
            boot_time("cpu 1 2\nbtime 1700000000\nprocesses 3\n"),
            Some(1_700_000_000)
        );
        let limits = "Limit   Soft Limit  Hard Limit  Units\nMax open files   1024   4096   files\nMax address space   unlimited  unlimited  bytes\n";
        assert_eq!(soft_limit(limits, "Max open files"), 1024.0);
        assert_eq!(soft_limit(limits, "Max address space"), -1.0);
    }
}
