//! `weir log`: offline tools for the log files of Weir and Apache Kafka.

mod args;
mod convert;
mod dump;
mod ownership;
mod repair;
mod replace_dir;
mod rings;
mod segment_file;
mod target;
mod tiered;
mod verify;
mod verify_kafka;

#[cfg(test)]
mod tests;

pub(super) use args::KeyArgs;
pub use args::{ConvertArgs, LogArgs, LogCommand, RepairArgs, VerifyArgs};
pub use dump::DumpArgs;
pub(super) use ownership::fix_ownership;
pub(super) use target::LockedDataDir;

use std::path::Path;

use super::error::ToolError;

pub(super) fn run_log(args: &LogArgs) -> Result<(), ToolError> {
    let done = match &args.command {
        LogCommand::Dump(args) => return dump::run_dump(args),
        LogCommand::Verify(args) => return verify::run_verify(args),
        LogCommand::Repair(args) => repair::run_repair(args),
        LogCommand::Encrypt(args) => convert::run_convert(args, true),
        LogCommand::Decrypt(args) => convert::run_convert(args, false),
        LogCommand::ReplaceDir(args) => replace_dir::run_replace_dir(args),
    };
    done.map_err(ToolError::Failed)
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
