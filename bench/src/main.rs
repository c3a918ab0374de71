//! The `weir-bench` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    bench::main()
}
