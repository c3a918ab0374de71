//! Host checks: resource limits, memory, the clock, and the broker's error counters.

use node::host_limits;

use super::Findings;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::{Broker, Clock, Host};
use crate::human_bytes;

/// Enough for a few thousand partitions and connections.
const MIN_OPEN_FILES: u64 = 16_384;
const DEFAULT_SEGMENT_BYTES: u64 = 1 << 30;
/// With a smaller page cache, even consumers without lag read from disk.
const MIN_PAGE_CACHE_BYTES: u64 = 256 << 20;
/// This much of a broker's memory can be swapped out without harm.
const MAX_SWAPPED_BYTES: u64 = 16 << 20;
/// Above this, the kernel swaps out processes in favor of the page cache, which a broker always fills.
const MAX_SWAPPINESS: u64 = 10;
/// Clock sources that need a system call, at a microsecond or more per read.
const SLOW_CLOCKS: [&str; 3] = ["hpet", "acpi_pm", "jiffies"];
/// How far in the future a file's modification time may be, since a filesystem can have its own clock.
const MAX_MTIME_SKEW_MS: i64 = 60_000;

/// `broker` is the data directory's broker, if it responded.
pub(super) fn check(host: &Host, broker: Option<&Broker>, now_ms: i64, out: &mut Findings) {
    check_limits(host, broker, out);
    check_memory(host, broker, out);
    check_clock(&host.clock, now_ms, out);
    check_counters(host.metrics.as_deref().unwrap_or_default(), out);
    if host.process.as_ref().is_some_and(|it| it.is_root) {
        let detail = "the broker runs as root, which it does not need";
        let step = "run it as a dedicated user";
        out.add(Advice, "runs_as_root", detail, step);
    }
}

fn check_limits(host: &Host, broker: Option<&Broker>, out: &mut Findings) {
    if let Some(limit) = host.limits.open_files {
        let step = "raise the limit: LimitNOFILE=1048576 in the systemd unit, `ulimit -Hn` in a shell";
        let open = host.process.as_ref().map_or(0, |it| it.open_files);
        let replicas = broker.map_or(0, |it| it.replicas);
        if open > limit - limit / 5 {
            let detail = format!("{open} of {limit} file descriptors are in use");
            out.add(Problem, "open_files", detail, step);
        } else if replicas as usize > host_limits::open_files(limit as usize) {
            let detail =
                format!("the limit of {limit} open files is too low to write to all {replicas} partitions at once");
            out.add(Warning, "open_files", detail, step);
        } else if limit < MIN_OPEN_FILES {
            let detail = format!("only {limit} files and connections can be open");
            out.add(Advice, "open_files", detail, step);
        }
    }
    let segment = broker.and_then(|it| it.parse_setting("log.segment.bytes"));
    let segment = segment.unwrap_or(DEFAULT_SEGMENT_BYTES);
    if let Some(limit) = host.limits.file_bytes.filter(|limit| *limit < segment) {
        let (limit, segment) = (human_bytes(limit), human_bytes(segment));
        let detail =
            format!("the file size limit is {limit}, but segments grow to {segment}, so writes will be rejected");
        let step = "remove the limit (LimitFSIZE=, `ulimit -f`)";
        out.add(Problem, "file_size_limit", detail, step);
    }
    if let Some(limit) = host.limits.address_bytes {
        let detail = format!(
            "the address space is limited to {}, which memory-mapped files exhaust without using memory",
            human_bytes(limit)
        );
        let step = "limit memory instead (MemoryMax=), and remove LimitAS=";
        out.add(Warning, "address_limit", detail, step);
    }
}

fn check_memory(host: &Host, broker: Option<&Broker>, out: &mut Findings) {
    let Some(memory) = &host.memory else { return };
    if memory.available_bytes < MIN_PAGE_CACHE_BYTES {
        let (left, all) = (human_bytes(memory.available_bytes), human_bytes(memory.bytes));
        let detail = format!("only {left} of {all} of memory is left for the page cache, which serves consumers");
        let step = "add memory to the host or container";
        out.add(Warning, "page_cache_small", detail, step);
    }
    let tables = broker.and_then(|it| it.parse_setting::<u64>("weir.tables.memory.bytes"));
    if let Some(tables) = tables.filter(|tables| *tables >= memory.bytes) {
        let (tables, all) = (human_bytes(tables), human_bytes(memory.bytes));
        let detail = format!(
            "tables may use {tables}, but there is only {all} of memory, so the broker is killed before it rejects rows"
        );
        out.add(Warning, "tables_above_memory", detail, "lower weir.tables.memory.bytes");
    }
    let swapped = host.process.as_ref().map_or(0, |it| it.swapped_bytes);
    let step = "set sysctl vm.swappiness=1, or MemorySwapMax=0 in the systemd unit";
    if swapped > MAX_SWAPPED_BYTES {
        let detail = format!(
            "{} of the broker's memory is swapped out, which stalls requests",
            human_bytes(swapped)
        );
        out.add(Warning, "swapped", detail, step);
    } else if let Some(swappiness) = memory
        .swappiness
        .filter(|it| *it > MAX_SWAPPINESS && memory.swap_bytes > 0)
    {
        let detail =
            format!("with vm.swappiness={swappiness}, the kernel swaps out the broker in favor of the page cache");
        out.add(Advice, "swappiness", detail, step);
    }
}

fn check_clock(clock: &Clock, now_ms: i64, out: &mut Findings) {
    let step = "run chrony or systemd-timesyncd: retention, tokens and certificates depend on the clock";
    if let Some(ahead) = clock
        .journal_written_ms
        .map(|it| it - now_ms)
        .filter(|it| *it > MAX_MTIME_SKEW_MS)
    {
        let detail = format!(
            "the journal's modification time is {} s in the future: the clock was set back",
            ahead / 1000
        );
        out.add(Warning, "clock_set_back", detail, step);
    }
    if clock.is_synchronized == Some(false) {
        out.add(Warning, "clock_unsynchronized", "the clock is not synchronized", step);
    }
    if let Some(source) = clock.source.as_deref().filter(|it| SLOW_CLOCKS.contains(it)) {
        let detail = format!("clock source {source} is slow, and is read several times per request");
        let step = "check the kernel log (dmesg) for why tsc is not used";
        out.add(Advice, "clock_slow", detail, step);
    }
}

fn check_counters(metrics: &str, out: &mut Findings) {
    let samples = metrics.lines().filter_map(|line| line.rsplit_once(' '));
    for (series, count) in samples.filter(|(_, count)| count.parse().is_ok_and(|count: f64| count > 0.0)) {
        if series == "weir_sync_failures_total" {
            let step = "check the disk and the kernel log (dmesg), then restart the broker";
            let detail = format!("{count} syncs have failed since startup");
            out.add(Problem, "syncs_failed", detail, step);
        }
    }
}
