//! Loads the shared secret with which nodes authenticate each other.
//!
//! During a rotation a node also accepts a second secret, from a file with the suffix `.accepted` beside the first. It is a separate
//! file because a secret is the whole content of its file, which may have several lines or be binary.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use weir_config::ClusterConfig;

/// The default secret file in the data directory.
const FILE: &str = "cluster.secret";
/// File name suffix of the second secret during a rotation.
const ROTATION_FILE_SUFFIX: &str = ".accepted";
/// Random bytes in a generated secret.
const GENERATED_LEN: usize = 32;
const MIN_LEN: usize = 16;

pub(super) struct Secrets {
    /// The secret that this node uses on incoming connections.
    pub(super) current: Vec<u8>,
    /// A second secret that peers may use during a rotation.
    pub(super) accepted: Option<Vec<u8>>,
}

impl Secrets {
    /// All secrets accepted from peers.
    pub(super) fn all(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.current[..]).chain(self.accepted.as_deref())
    }
}

/// Why the cluster secret cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// No secret is configured.
    #[error(
        "a cluster needs a shared secret: create one with `openssl rand -base64 32 > {FILE}`, copy the file to each node, readable \
         only by the broker's user, and pass it with --cluster-secret-file"
    )]
    Missing,
    /// The file cannot be read.
    #[error("cannot read the cluster secret from {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("the cluster secret in {0} is shorter than {MIN_LEN} bytes: use a longer one")]
    Short(PathBuf),
}

/// Loads the secret from the configured file or else the data directory. If there is none and all nodes are on this
/// machine, they share a generated one.
pub(super) fn load(config: &ClusterConfig, data_dir: &Path) -> Result<Secrets, SecretError> {
    if let Some(path) = &config.secret_file {
        return read_with_rotation_secret(path);
    }
    let own = data_dir.join(FILE);
    if own.exists() {
        return read_with_rotation_secret(&own);
    }
    let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
    let all_local = config.founders.iter().all(|founder| is_local(&founder.address.host));
    match all_local.then(state_dir).flatten() {
        Some(dir) => read_or_generate(&dir).and_then(|_| read_with_rotation_secret(&dir.join(FILE))),
        None => Err(SecretError::Missing),
    }
}

fn read_with_rotation_secret(path: &Path) -> Result<Secrets, SecretError> {
    let current = read(path)?;
    let mut second = path.as_os_str().to_owned();
    second.push(ROTATION_FILE_SUFFIX);
    let accepted = match read(Path::new(&second)) {
        Err(SecretError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => None,
        accepted => Some(accepted?),
    };
    if accepted.is_some() {
        tracing::info!(file = %second.display(), "accepting a second cluster secret; remove it after the rotation");
    }
    Ok(Secrets { current, accepted })
}

fn read(path: &Path) -> Result<Vec<u8>, SecretError> {
    let content = fs::read(path).map_err(|source| SecretError::Io {
        path: path.to_owned(),
        source,
    })?;
    let secret = content.trim_ascii().to_vec();
    match secret.len() {
        MIN_LEN.. => Ok(secret),
        _ => Err(SecretError::Short(path.to_owned())),
    }
}

/// Weir's directory under `XDG_STATE_HOME`.
fn state_dir() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state"));
    let dir = named.filter(|dir| dir.is_absolute()).or_else(home)?;
    Some(dir.join("weir"))
}

/// Reads or generates the secret shared by the nodes on this machine.
fn read_or_generate(dir: &Path) -> Result<Vec<u8>, SecretError> {
    let path = dir.join(FILE);
    let failed = |source| SecretError::Io {
        path: path.clone(),
        source,
    };
    if path.exists() {
        return read(&path);
    }
    fs::create_dir_all(dir).map_err(failed)?;
    let secret = BASE64_STANDARD.encode(rand::random::<[u8; GENERATED_LEN]>());
    // Create the file atomically, because another node may be reading it.
    let temp = dir.join(format!("{FILE}.{}", std::process::id()));
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temp)
        .map_err(failed)?;
    file.write_all(secret.as_bytes()).map_err(failed)?;
    // Linking fails if the file exists, so the first node's secret wins.
    let linked = fs::hard_link(&temp, &path);
    _ = fs::remove_file(&temp);
    match linked {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(failed(error)),
        _ => read(&path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuses_generated_secret_and_rejects_short_one() {
        let dir = tempfile::tempdir().unwrap();
        let one = read_or_generate(dir.path()).unwrap();
        assert_eq!(read_or_generate(dir.path()).unwrap(), one);
        assert!(one.len() > 40);
        let path = dir.path().join("short");
        fs::write(&path, "secret\n").unwrap();
        assert!(matches!(read(&path), Err(SecretError::Short(_))));
    }

    #[test]
    fn reads_whole_file_as_secret_and_second_from_accepted_file() {
        let dir = tempfile::tempdir().unwrap();
        let (path, second) = (dir.path().join("s"), dir.path().join("s.accepted"));
        let all = || read_with_rotation_secret(&path).map(|secrets| Vec::from_iter(secrets.all().map(<[u8]>::to_vec)));
        let two_lines = b"the first line of it\nthe second line of it".to_vec();
        fs::write(&path, &two_lines).unwrap();
        assert_eq!(all().unwrap(), std::slice::from_ref(&two_lines));
        fs::write(&second, "short\n").unwrap();
        assert!(matches!(all(), Err(SecretError::Short(named)) if named == second));
        fs::write(&second, "the next secret of it\n").unwrap();
        assert_eq!(all().unwrap(), [two_lines, b"the next secret of it".to_vec()]);
    }
}
