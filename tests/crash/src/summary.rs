//! Test parameters from environment variables, and the summary that a test prints.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Parses an environment variable, or returns `default` if it is unset. Panics on an invalid value.
pub fn from_env<T: FromStr>(name: &str, default: T) -> T {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")),
        Err(_) => default,
    }
}

/// Duration samples, displayed as minimum/median/maximum.
#[derive(Debug, Clone, Default)]
pub struct Durations(Vec<Duration>);

impl Durations {
    pub fn push(&mut self, duration: Duration) {
        self.0.push(duration);
    }

    pub fn extend(&mut self, other: &Durations) {
        self.0.extend_from_slice(&other.0);
    }
}

impl fmt::Display for Durations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        match (sorted.first(), sorted.get(sorted.len() / 2), sorted.last()) {
            (Some(min), Some(median), Some(max)) => {
                write!(f, "{}/{}/{} ms", min.as_millis(), median.as_millis(), max.as_millis())
            }
            _ => f.write_str("none"),
        }
    }
}

/// Prints a line to stderr, bypassing the test runner's capture, so that passing tests show how much they covered.
pub fn print_status(line: &str) {
    use std::io::Write;
    // In one write, because several processes may share the stream.
    let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
}
