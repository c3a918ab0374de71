//! Reads master keys from a file or a command's output: one key per line, the current key first.
//!
//! Invariant: key material never appears in errors or logs.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use storage::disk::encrypted::{KEY_LEN, MasterKey};
use zeroize::Zeroizing;

use super::KeyError;
use crate::KeySource;

/// Maximum size of a key file or a key command's output.
const MAX_BYTES: usize = 64 << 10;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// How often to check whether the key command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Like [`read`], but rejects a key file inside the data directory `dir`.
pub(super) fn load(source: &KeySource, dir: &Path) -> Result<Vec<MasterKey>, KeyError> {
    match source {
        KeySource::File(path) if is_inside(path, dir) => Err(KeyError::InsideDataDir(path.clone())),
        _ => read(source),
    }
}

/// Reads at least one key from a source.
pub(super) fn read(source: &KeySource) -> Result<Vec<MasterKey>, KeyError> {
    let text = match source {
        KeySource::File(path) => read_file(path),
        KeySource::Command(command) => run_key_command(command, COMMAND_TIMEOUT),
    };
    let from = source.clone();
    match text {
        Ok(text) => parse(&text).map_err(|line| KeyError::Malformed { from, line }),
        Err(problem) => Err(KeyError::Unavailable { from, problem }),
    }
}

fn is_inside(path: &Path, dir: &Path) -> bool {
    matches!((path.canonicalize(), dir.canonicalize()), (Ok(path), Ok(dir)) if path.starts_with(&dir))
}

fn read_file(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let file = File::open(path)?;
    if file.metadata()?.permissions().mode() & 0o004 != 0 {
        tracing::warn!(file = %path.display(), "the key file is world-readable: run chmod o-r on it");
    }
    read_bounded(file)
}

fn read_bounded(from: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    // Preallocate, because a reallocation would leave copies of the keys in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(2 * MAX_BYTES));
    match from.take(MAX_BYTES as u64 + 1).read_to_end(&mut text)? {
        ..=MAX_BYTES => Ok(text),
        _ => Err(io::Error::other(format!("it is larger than {MAX_BYTES} bytes"))),
    }
}

/// Runs a shell command and returns its stdout if it succeeds. Stderr is inherited.
pub(super) fn run_key_command(command: &str, limit: Duration) -> io::Result<Zeroizing<Vec<u8>>> {
    let begun = Instant::now();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = shell
        .spawn()
        .map_err(|error| io::Error::new(error.kind(), format!("cannot start /bin/sh: {error}")))?;
    let output = child.stdout.take().expect("stdout is piped");
    let finish = || {
        let too_slow = || io::Error::other(format!("it timed out after {limit:?}"));
        let (sender, printed) = mpsc::channel();
        std::thread::Builder::new().spawn(move || drop(sender.send(read_bounded(output))))?;
        let text = printed.recv_timeout(limit).map_err(|_| too_slow())??;
        loop {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(text),
                Some(status) => return Err(io::Error::other(format!("it failed with {status}"))),
                None if begun.elapsed() > limit => return Err(too_slow()),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    };
    let finished = finish();
    // The command is still running only if it timed out or printed too much.
    let _ = child.kill().and_then(|()| child.wait());
    finished
}

/// Parses keys, skipping empty lines and `#` comments. The error is the number of the invalid line.
pub(super) fn parse(text: &[u8]) -> Result<Vec<MasterKey>, usize> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).zip(1usize..);
    let lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(b"#"));
    let keys: Vec<MasterKey> = lines
        .map(|(line, number)| parse_key(line).ok_or(number))
        .collect::<Result<_, _>>()?;
    if keys.is_empty() { Err(1) } else { Ok(keys) }
}

fn parse_key(line: &[u8]) -> Option<MasterKey> {
    let bytes = Zeroizing::new(match line.len() == 2 * KEY_LEN {
        true => hex::decode(line).ok()?,
        false => BASE64_STANDARD.decode(line).ok()?,
    });
    Some(MasterKey::new(bytes.as_slice().try_into().ok()?))
}
