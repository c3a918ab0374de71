//! Facts about the machine and this process that need no `/proc`. Internal to Weir.
//!
//! rustix does not wrap these calls, and the crates that need them forbid unsafe code.

#![allow(unsafe_code)]

use std::io;
use std::time::Duration;

/// Whether this build uses Linux-specific interfaces. `--cfg weir_portable` turns them off, to test the code for macOS on Linux.
pub const IS_LINUX: bool = cfg!(all(target_os = "linux", not(weir_portable)));

/// When an idle thread of a blocking pool exits. Tokio wakes idle threads in turn, so a pool keeps a thread for each call that it gets
/// in this time. With the default of 10 s, a few calls per second keep all threads of the largest burst, and their memory.
pub const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(100);

/// `OPEN_MAX` of macOS.
const PORTABLE_MAX_DESCRIPTORS: u64 = 10_240;

/// How much of an open file limit a process can rely on; `None` is unlimited.
///
/// The hard limit on macOS is unlimited by default, but its kernel enforces `kern.maxfilesperproc` regardless.
pub fn usable_descriptors(limit: Option<u64>) -> Option<u64> {
    match IS_LINUX {
        true => limit,
        false => Some(limit.unwrap_or(u64::MAX).min(PORTABLE_MAX_DESCRIPTORS)),
    }
}

/// The machine's physical memory.
pub fn memory_bytes() -> Option<u64> {
    // SAFETY: the call has no preconditions.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).ok()?.checked_mul(page_size() as u64)
}

/// rustix reads this from `/proc` before Linux 6.4.
pub(crate) fn page_size() -> usize {
    // SAFETY: the call has no preconditions.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

/// The user and system CPU time of all threads of this process.
pub fn cpu_times() -> io::Result<[Duration; 2]> {
    // SAFETY: zeroes are a valid `rusage`, and the call writes only to it.
    let (status, usage) = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        (libc::getrusage(libc::RUSAGE_SELF, &mut usage), usage)
    };
    if status != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok([usage.ru_utime, usage.ru_stime].map(|time| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000)))
}

/// Whether this process ignores a signal.
pub fn ignores(signal: rustix::process::Signal) -> bool {
    // SAFETY: zeroes are a valid `sigaction`. Without a new action, the call only stores the current one in it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal.as_raw(), std::ptr::null(), &mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::Signal;
    use rustix::time::{ClockId, clock_gettime};

    use super::*;

    #[test]
    fn only_portable_builds_cap_the_open_file_limit() {
        assert_eq!(usable_descriptors(Some(256)), Some(256));
        for limit in [None, Some(1 << 20)] {
            assert_eq!(usable_descriptors(limit), if IS_LINUX { limit } else { Some(10_240) });
        }
    }

    #[test]
    fn memory_is_in_bytes() {
        assert!((256 << 20..1 << 46).contains(&memory_bytes().unwrap()));
    }

    #[test]
    fn cpu_times_agree_with_the_process_clock() {
        let clock = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap();
        let slack = Duration::from_millis(20);
        while clock() < 3 * slack {}
        let (before, [user, system], after) = (clock(), cpu_times().unwrap(), clock());
        assert!((before / 2..after + slack).contains(&(user + system)));
    }

    #[test]
    fn ignored_signals_differ_from_handled_and_default_ones() {
        // Rust's runtime ignores SIGPIPE and handles SIGSEGV.
        assert!(ignores(Signal::PIPE));
        assert!(!ignores(Signal::SEGV) && !ignores(Signal::ABORT));
    }
}
