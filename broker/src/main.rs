//! The `weir` binary.

use std::ffi::c_long;
use std::process::ExitCode;

use broker::cli::{Cli, Command, ToolError};
use libmimalloc_sys::{mi_option_set_default, mi_option_t};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc's `purge_delay` option (the bindings have no name for it) and its value: milliseconds until freed memory
/// returns to the OS. With the default of one second, freed batches and responses add up across threads.
const PURGE_DELAY: (mi_option_t, c_long) = (15, 20);

fn main() -> ExitCode {
    let (option, value) = PURGE_DELAY;
    // SAFETY: this only sets an integer option, and no other thread exists yet.
    unsafe { mi_option_set_default(option, value) };
    let result = match Cli::of_process().into_command() {
        Command::Serve(args) => broker::serve::run(&args).map_err(|error| ToolError::Failed(error.to_string())),
        tool => broker::cli::run(&tool),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.end(),
    }
}
