//! The `weir` binary.

mod allocator;

use std::process::ExitCode;
use std::time::Duration;

use allocator::Allocator;
use broker::cli::{Cli, Command, ToolError};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator {
    collection_interval: Duration::from_secs(10),
};

fn main() -> ExitCode {
    Allocator::configure();
    let result = match Cli::of_process().into_command() {
        Command::Serve(args) => broker::serve::run(&args).map_err(|error| ToolError::Failed(error.to_string())),
        tool => broker::cli::run(&tool),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.end(),
    }
}
