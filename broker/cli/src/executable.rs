//! Locates the running executable, for commands that spawn it.

use std::path::PathBuf;
use std::{env, io};

/// Returns the executable's path. Falls back to `argv[0]`, as on Linux without `/proc`.
pub fn path() -> io::Result<PathBuf> {
    env::current_exe().or_else(|error| env::args_os().next().map(PathBuf::from).ok_or(error))
}
