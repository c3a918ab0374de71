//! Fuzzes every file that a broker reads at startup.
//!
//! An input either runs one file's decoder, or starts a node on a data directory with corrupt, truncated, missing or
//! stray files. Checks that the node starts or reports why not, that its data is readable, that offline verification
//! terminates, and that it restarts after a graceful stop.

mod checksums;
mod decoders;
mod start;
mod template;

use crate::choices::Choices;

/// Runs an input.
pub fn run(input: &[u8]) {
    let mut choices = Choices::new(input);
    match choices.percent(70) {
        true => decoders::run(&mut choices),
        false => start::run(&mut choices),
    }
}
