//! SIGHUP, which a process receives when its terminal is closed.

/// Whether who started this process wants it to outlive the terminal (`nohup`).
pub fn is_ignored() -> bool {
    is_ignored_by(&std::fs::read_to_string("/proc/self/status").unwrap_or_default())
}

/// Whether a process with this `/proc/self/status` ignores SIGHUP, the first signal of the mask.
fn is_ignored_by(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 != 0)
}

#[cfg(test)]
mod tests {
    use super::is_ignored_by;

    #[test]
    fn what_nohup_has_done_is_seen() {
        assert!(is_ignored_by("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!is_ignored_by("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"));
        assert!(!is_ignored_by(""));
    }
}
