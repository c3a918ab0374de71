//! A password from a file or a pipe: one line, without its end.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

const MAX_BYTES: u64 = 4096;

/// Why there is no password. Follows the name of the place.
#[derive(Debug, thiserror::Error)]
pub enum PasswordError {
    /// It cannot be read.
    #[error("cannot be read: {0}")]
    Read(#[from] io::Error),
    /// It has something else.
    #[error("contains no valid password: expected one line of 1 to {MAX_BYTES} bytes")]
    NoPassword,
}

/// The password that a file has.
pub fn of_file(path: &Path) -> Result<Zeroizing<String>, PasswordError> {
    read(File::open(path)?)
}

/// The password that `source` gives up to its end.
pub fn read(source: impl Read) -> Result<Zeroizing<String>, PasswordError> {
    let mut text = Zeroizing::new(String::new());
    source.take(2 * MAX_BYTES).read_to_string(&mut text)?;
    let line = text.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.len() as u64 > MAX_BYTES || line.contains(['\r', '\n', '\0']) {
        return Err(PasswordError::NoPassword);
    }
    Ok(Zeroizing::new(line.to_owned()))
}
