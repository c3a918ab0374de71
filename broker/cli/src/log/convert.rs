//! `weir log encrypt` and `weir log decrypt`: rewrite the files of a stopped broker.

use std::sync::Arc;

use storage::disk::{DirLock, RealDisk};

use super::ConvertArgs;
use super::ownership::is_root_in_user_dir;
use super::target::MAX_DESCRIPTORS;
use super::verify::print_line;
use weir_config::encryption;

pub(super) fn run_convert(args: &ConvertArgs, encrypts: bool) -> Result<(), String> {
    let dir = &args.path;
    let source = args
        .key
        .source()
        .ok_or("pass the key with --key-file or --key-command")?;
    if is_root_in_user_dir(dir).is_ok_and(|is| is) {
        return Err(format!(
            "run this command as the owner of {}: the broker could not open files created by root",
            dir.display()
        ));
    }
    let _lock = DirLock::acquire(dir).map_err(|error| error.to_string())?;
    let converted = encryption::convert(Arc::new(RealDisk::new(MAX_DESCRIPTORS)), dir, &source, encrypts);
    let converted = converted.map_err(|error| error.to_string())?;
    for path in &converted.left {
        print_line(&format!("left unchanged: {}", path.display()));
    }
    let state = if encrypts { "encrypted" } else { "decrypted" };
    print_line(&format!(
        "{} is {state}: rewrote {} files ({} bytes)",
        dir.display(),
        converted.files,
        converted.bytes
    ));
    Ok(())
}
