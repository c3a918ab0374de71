//! Injects system call errors into a running process with `strace`.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Maximum time for `strace` to attach to all threads.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes system calls fail until this guard is dropped.
#[derive(Debug)]
pub struct FailingCalls(Child);

impl FailingCalls {
    /// Makes `calls` (such as `pwritev,pwrite64`) fail with `error` (such as `EIO`) in process `pid`.
    pub fn inject(pid: u32, calls: &str, error: &str) -> Result<Self, String> {
        let strace = Command::new("strace")
            .args(["-f", "-qq", "-o", "/dev/null", "-p", &pid.to_string()])
            .args([
                "-e",
                &format!("trace={calls}"),
                "-e",
                &format!("inject={calls}:error={error}"),
            ])
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let strace = FailingCalls(strace.map_err(|problem| format!("strace, which must be installed: {problem}"))?);
        let began = Instant::now();
        while !is_traced(pid) {
            if began.elapsed() > ATTACH_TIMEOUT {
                return Err("strace failed to attach to the broker".to_owned());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(strace)
    }
}

/// Whether every thread has a tracer.
fn is_traced(pid: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
        return false;
    };
    threads.flatten().all(|thread| {
        let status = std::fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        !status.contains("TracerPid:\t0\n")
    })
}

impl Drop for FailingCalls {
    fn drop(&mut self) {
        // On SIGTERM, strace detaches from the process.
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}
