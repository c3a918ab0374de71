//! Cluster health, node status and consumer group lag, as a client sees them. The command line and the console share this
//! crate, so it parses no arguments and prints nothing.

#![forbid(unsafe_code)]

mod advice;
mod balance;
pub mod doctor;
mod facts;
mod findings;
mod group_lag;
pub mod remote;
mod stalls;
pub mod status;
mod tables;

pub use advice::{SECURITY_ADVICE, advice};
pub use balance::balance_finding;
pub use facts::{Facts, facts_of};
pub use findings::{Finding, Severity, cluster_findings, group_by_cause};
pub use group_lag::{GroupOffset, GroupProgress, lag_of};
pub use stalls::stall_findings;
pub use status::{NodeStatus, Status};
pub use tables::table_findings;

/// Formats a size: `1.5 MiB`.
pub fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let (mut value, mut unit) = (bytes as f64, 0);
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    match unit {
        0 => format!("{bytes} B"),
        _ => format!("{value:.1} {}", UNITS[unit]),
    }
}

/// Joins the first few names and counts the rest: `a, b, c, d and 3 more`.
pub fn short_list(names: &[String]) -> String {
    const MAX_NAMES_SHOWN: usize = 4;
    let shown = names[..names.len().min(MAX_NAMES_SHOWN)].join(", ");
    match names.len().saturating_sub(MAX_NAMES_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
