//! Host checks: resource limits, memory, the clock, and the broker's error counters.

use node::host_limits;

use super::Findings;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::{Broker, Clock, Host};
use crate::output::human_bytes;

/// Open files that leave room for some thousands of partitions and connections.
const ENOUGH_FILES: u64 = 16_384;
const DEFAULT_SEGMENT_BYTES: u64 = 1 << 30;
/// With less for the page cache, even consumers that keep up read from the disk.
const LEAST_CACHE_BYTES: u64 = 256 << 20;
/// So much of a broker may be in the swap without being missed.
const IDLE_BYTES: u64 = 16 << 20;
/// Above it the kernel swaps programs out to keep the page cache, which a broker always fills.
const MAX_SWAPPINESS: u64 = 10;
/// Clocks that are read by a call of the kernel, at a microsecond or more each.
const SLOW_CLOCKS: [&str; 3] = ["hpet", "acpi_pm", "jiffies"];
/// A file may be so much younger than now, as on a filesystem with a clock of its own.
const AHEAD_MS: i64 = 60_000;
/// Clients reach it by doing nothing.
const IDLE_LIMIT: &str = "connections.max.idle.ms";

/// `broker`: that of the directory, if it has answered.
pub(super) fn judge(host: &Host, broker: Option<&Broker>, now_ms: i64, notes: &mut Findings) {
    of_limits(host, broker, notes);
    of_memory(host, broker, notes);
    of_clock(&host.clock, now_ms, notes);
    of_counts(host.metrics.as_deref().unwrap_or_default(), notes);
    if host.process.as_ref().is_some_and(|it| it.is_root) {
        let detail = "the broker runs as root, which it does not need";
        let step = "run it as a dedicated user";
        notes.add(Advice, "runs_as_root", detail, step);
    }
}

fn of_limits(host: &Host, broker: Option<&Broker>, notes: &mut Findings) {
    if let Some(most) = host.limits.open_files {
        let step = "raise the limit: LimitNOFILE=1048576 in the systemd unit, `ulimit -Hn` in a shell";
        let open = host.process.as_ref().map_or(0, |it| it.open_files);
        let replicas = broker.map_or(0, |it| it.replicas);
        if open > most - most / 5 {
            let detail = format!("{open} of {most} file descriptors are in use");
            notes.add(Problem, "open_files", detail, step);
        } else if replicas as usize > host_limits::open_files(most as usize) {
            let detail =
                format!("the limit of {most} open files is too low to write to all {replicas} partitions at once");
            notes.add(Warning, "open_files", detail, step);
        } else if most < ENOUGH_FILES {
            let detail = format!("only {most} files and connections can be open");
            notes.add(Advice, "open_files", detail, step);
        }
    }
    let segment = broker.and_then(|it| it.value("log.segment.bytes"));
    let segment = segment.unwrap_or(DEFAULT_SEGMENT_BYTES);
    if let Some(most) = host.limits.file_bytes.filter(|most| *most < segment) {
        let (most, segment) = (human_bytes(most), human_bytes(segment));
        let detail =
            format!("the file size limit is {most}, but segments grow to {segment}, so writes will be rejected");
        let step = "remove the limit (LimitFSIZE=, `ulimit -f`)";
        notes.add(Problem, "file_size_limit", detail, step);
    }
    if let Some(most) = host.limits.address_bytes {
        let detail = format!(
            "the address space is limited to {}, which memory-mapped files exhaust without using memory",
            human_bytes(most)
        );
        let step = "limit memory instead (MemoryMax=), and remove LimitAS=";
        notes.add(Warning, "address_limit", detail, step);
    }
}

fn of_memory(host: &Host, broker: Option<&Broker>, notes: &mut Findings) {
    let Some(memory) = &host.memory else { return };
    if memory.available_bytes < LEAST_CACHE_BYTES {
        let (left, all) = (human_bytes(memory.available_bytes), human_bytes(memory.bytes));
        let detail = format!("only {left} of {all} of memory is left for the page cache, which serves consumers");
        let step = "add memory to the host or container";
        notes.add(Warning, "page_cache_small", detail, step);
    }
    let tables = broker.and_then(|it| it.value::<u64>("weir.tables.memory.bytes"));
    if let Some(tables) = tables.filter(|tables| *tables >= memory.bytes) {
        let (tables, all) = (human_bytes(tables), human_bytes(memory.bytes));
        let detail = format!(
            "tables may use {tables}, but there is only {all} of memory, so the broker is killed before it rejects rows"
        );
        notes.add(Warning, "tables_above_memory", detail, "lower weir.tables.memory.bytes");
    }
    let swapped = host.process.as_ref().map_or(0, |it| it.swapped_bytes);
    let step = "set sysctl vm.swappiness=1, or MemorySwapMax=0 in the systemd unit";
    if swapped > IDLE_BYTES {
        let detail = format!(
            "{} of the broker's memory is swapped out, which stalls requests",
            human_bytes(swapped)
        );
        notes.add(Warning, "swapped", detail, step);
    } else if let Some(swappiness) = memory
        .swappiness
        .filter(|it| *it > MAX_SWAPPINESS && memory.swap_bytes > 0)
    {
        let detail =
            format!("with vm.swappiness={swappiness}, the kernel swaps out the broker in favor of the page cache");
        notes.add(Advice, "swappiness", detail, step);
    }
}

fn of_clock(clock: &Clock, now_ms: i64, notes: &mut Findings) {
    let step = "run chrony or systemd-timesyncd: retention, tokens and certificates depend on the clock";
    if let Some(ahead) = clock
        .journal_written_ms
        .map(|it| it - now_ms)
        .filter(|it| *it > AHEAD_MS)
    {
        let detail = format!(
            "the journal's modification time is {} s in the future: the clock was set back",
            ahead / 1000
        );
        notes.add(Warning, "clock_set_back", detail, step);
    }
    if clock.is_synchronized == Some(false) {
        notes.add(Warning, "clock_unsynchronized", "the clock is not synchronized", step);
    }
    if let Some(source) = clock.source.as_deref().filter(|it| SLOW_CLOCKS.contains(it)) {
        let detail = format!("clock source {source} is slow, and is read several times per request");
        let step = "check the kernel log (dmesg) for why tsc is not used";
        notes.add(Advice, "clock_slow", detail, step);
    }
}

fn of_counts(metrics: &str, notes: &mut Findings) {
    let samples = metrics.lines().filter_map(|line| line.rsplit_once(' '));
    for (series, count) in samples.filter(|(_, count)| count.parse().is_ok_and(|count: f64| count > 0.0)) {
        let limit = series.strip_prefix("weir_limit_reached_total{limit=\"");
        if let Some(limit) = limit
            .and_then(|it| it.strip_suffix("\"}"))
            .filter(|it| *it != IDLE_LIMIT)
        {
            let detail = format!("the limit {limit} was reached {count} times since startup");
            let step = "see docs/operating/configuration.md for the effect on clients";
            notes.add(Advice, "limit_reached", detail, step);
        } else if series == "weir_sync_failures_total" {
            let step = "check the disk and the kernel log (dmesg), then restart the broker";
            let detail = format!("{count} syncs have failed since startup");
            notes.add(Problem, "syncs_failed", detail, step);
        }
    }
}
