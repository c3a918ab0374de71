//! The main uses of the real binary, for plain `cargo test`. They need no root, no other program, and no address but 127.0.0.1.

mod cluster;
#[expect(dead_code, reason = "the tests in `command` use the rest")]
#[path = "../command/harness.rs"]
mod harness;
mod one_broker;

use std::io::Write;
use std::ops::Range;
use std::time::{Duration, Instant};

use harness::Weir;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// One line per number.
fn records(numbers: Range<u32>) -> String {
    numbers.map(|number| format!("record {number:06}\n")).collect()
}

/// Runs a command that must succeed, and returns its output.
fn run(weir: &Weir, command: &str, input: &str) -> String {
    weir.ok(&Vec::from_iter(command.split(' ')), input)
}

/// Returns the response's status and body.
fn http(weir: &Weir, method: &str, path: &str, body: &str) -> (u16, String) {
    let mut stream = weir.connect();
    let headers = format!("Host: localhost\r\nContent-Length: {}\r\n", body.len());
    let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\n{body}");
    stream.write_all(request.as_bytes()).unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Sends SIGKILL, and returns the data directory.
fn kill(mut weir: Weir) -> tempfile::TempDir {
    std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap())
}

#[track_caller]
fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(start.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}
