//! The `weir` binary.

mod allocator;

use std::process::ExitCode;
use std::time::Duration;

use allocator::Allocator;
use rustix::fs::Mode;
use weir_cli::{Cli, Command, ToolError};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator {
    collection_interval: Duration::from_secs(10),
};

fn main() -> ExitCode {
    Allocator::configure();
    let command = Cli::of_process().into_command();
    // Every other file that Weir writes may hold records or secrets.
    if !matches!(command, Command::Man(_)) {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
    }
    let result = match command {
        Command::Serve(args) => broker::serve::run(&args).map_err(|error| ToolError::Failed(error.to_string())),
        tool => weir_cli::run(&tool),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.end(),
    }
}
