//! Reads a single-line password from a file or pipe, without the trailing newline.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

const MAX_BYTES: u64 = 4096;

/// An error in reading a password. The message is meant to follow the source's name.
#[derive(Debug, thiserror::Error)]
pub enum PasswordError {
    #[error("cannot be read: {0}")]
    Read(#[from] io::Error),
    /// The content is empty, too long, or not a single line.
    #[error("contains no valid password: expected one line of 1 to {MAX_BYTES} bytes")]
    NoPassword,
}

/// Reads a password from a file.
pub fn of_file(path: &Path) -> Result<Zeroizing<String>, PasswordError> {
    read(File::open(path)?)
}

/// Reads `source` to its end as a password.
pub fn read(source: impl Read) -> Result<Zeroizing<String>, PasswordError> {
    let mut bytes = Zeroizing::new(Vec::new());
    // UTF-16 takes two bytes for one.
    source.take(4 * MAX_BYTES).read_to_end(&mut bytes)?;
    let text = Zeroizing::new(model::text_encoding::decode(&bytes)?.into_owned());
    let line = text.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.len() as u64 > MAX_BYTES || line.contains(['\r', '\n', '\0']) {
        return Err(PasswordError::NoPassword);
    }
    Ok(Zeroizing::new(line.to_owned()))
}
