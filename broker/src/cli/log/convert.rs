//! `weir log encrypt` and `weir log decrypt`: the files of a stopped broker, written anew.

use std::sync::Arc;

use storage::disk::{DirLock, RealDisk};

use super::ConvertArgs;
use super::owner::give_to_owner;
use super::target::MAX_DESCRIPTORS;
use super::verify::say;
use crate::encryption;

pub(super) fn run_convert(args: &ConvertArgs, encrypts: bool) -> Result<(), String> {
    let dir = &args.path;
    let source = args
        .key
        .source()
        .ok_or("name the key with --key-file or --key-command")?;
    let _lock = DirLock::acquire(dir).map_err(|error| error.to_string())?;
    let converted = encryption::convert(Arc::new(RealDisk::new(MAX_DESCRIPTORS)), dir, &source, encrypts);
    let given = give_to_owner(dir);
    let converted = converted.map_err(|error| error.to_string())?;
    given.map_err(|error| format!("cannot give the new files to the owner of {}: {error}", dir.display()))?;
    for path in &converted.left {
        say(&format!("left as it is: {}", path.display()));
    }
    let state = if encrypts { "encrypted" } else { "plain" };
    say(&format!(
        "{} is {state}: {} files of {} bytes were written anew",
        dir.display(),
        converted.files,
        converted.bytes
    ));
    Ok(())
}
