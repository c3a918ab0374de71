//! Keeps the credentials of a profile current: a broker outlives temporary keys.

use std::io::{self, Read};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use tokio::sync::Mutex;

use super::profile::{CredentialSource, Profile};
use crate::LocationError;
use crate::failure::generic_error;
use crate::variables::Variables;

/// How often the files are read again, and how long a failed renewal waits while the old keys still work.
const REREAD_AFTER: SignedDuration = SignedDuration::from_secs(60);
/// Keys are renewed this long before they expire, or after half of their life if that is later.
const RENEW_BEFORE_EXPIRY: SignedDuration = SignedDuration::from_secs(300);
const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);
const PROCESS_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_OUTPUT_BYTES: u64 = 1 << 20;

pub(super) struct ProfileCredentials {
    variables: Variables,
    cached: Mutex<Option<CachedCredentials>>,
}

struct CachedCredentials {
    keys: Arc<AwsCredential>,
    renew_at: Timestamp,
    expires_at: Timestamp,
}

impl ProfileCredentials {
    pub(super) fn new(variables: Variables) -> Self {
        let cached = Mutex::default();
        ProfileCredentials { variables, cached }
    }

    async fn fetch(&self) -> Result<CachedCredentials, LocationError> {
        let profile = Profile::load(&self.variables)?;
        let (keys, renew_at, expires_at) = match profile.credential_source()? {
            Some(CredentialSource::Keys(keys)) => (keys, Timestamp::now() + REREAD_AFTER, Timestamp::MAX),
            Some(CredentialSource::Process(command)) => {
                let output = run_credential_process(command).await;
                let output = output.map_err(|error| profile.error(format!("credential_process failed: {error}")))?;
                let (keys, expires_at) = parse_process_output(&profile, &output)?;
                let life = expires_at.duration_since(Timestamp::now()).max(SignedDuration::ZERO);
                (keys, expires_at - RENEW_BEFORE_EXPIRY.min(life / 2), expires_at)
            }
            _ => return Err(profile.error("it no longer has keys or a credential_process")),
        };
        let keys = Arc::new(keys);
        Ok(CachedCredentials {
            keys,
            renew_at,
            expires_at,
        })
    }
}

#[async_trait::async_trait]
impl CredentialProvider for ProfileCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some(current) = cached.as_ref().filter(|it| Timestamp::now() < it.renew_at) {
            return Ok(current.keys.clone());
        }
        match (self.fetch().await, cached.as_mut()) {
            (Ok(new), _) => Ok(cached.insert(new).keys.clone()),
            (Err(_), Some(old)) if Timestamp::now() < old.expires_at => {
                old.renew_at = old.expires_at.min(Timestamp::now() + REREAD_AFTER);
                Ok(old.keys.clone())
            }
            (Err(error), _) => Err(generic_error(error)),
        }
    }
}

impl std::fmt::Debug for ProfileCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProfileCredentials").finish_non_exhaustive()
    }
}

/// The keys that a `credential_process` has printed, and when they expire.
fn parse_process_output(profile: &Profile, output: &[u8]) -> Result<(AwsCredential, Timestamp), LocationError> {
    let json: serde_json::Value = serde_json::from_slice(output).unwrap_or_default();
    let fields = (
        json["Version"].as_u64(),
        json["AccessKeyId"].as_str(),
        json["SecretAccessKey"].as_str(),
    );
    let (Some(1), Some(key_id), Some(secret_key)) = fields else {
        return Err(profile.error("credential_process must print JSON with Version 1, AccessKeyId and SecretAccessKey"));
    };
    let expires_at = json["Expiration"].as_str().map_or(Ok(Timestamp::MAX), str::parse);
    let expires_at =
        expires_at.map_err(|_| profile.error("the Expiration from credential_process is not an RFC 3339 time"))?;
    Ok((
        profile.build_credential(key_id, secret_key, json["SessionToken"].as_str())?,
        expires_at,
    ))
}

/// Returns the command's stdout. Stderr is inherited. Stdin is not, because it may hold rows to import.
async fn run_credential_process(command: &str) -> io::Result<Vec<u8>> {
    let mut shell = Command::new("/bin/sh");
    let mut process = KillOnDrop(
        shell
            .args(["-c", command])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?,
    );
    let mut stdout = process.0.stdout.take().expect("stdout is piped").take(MAX_OUTPUT_BYTES);
    let reader = std::thread::Builder::new().spawn(move || {
        let mut output = Vec::new();
        stdout.read_to_end(&mut output).map(|_| output)
    })?;
    let started = Instant::now();
    while started.elapsed() < PROCESS_TIMEOUT {
        match process.0.try_wait()? {
            Some(status) if !status.success() => return Err(io::Error::other(status.to_string())),
            Some(_) if reader.is_finished() => return reader.join().expect("reading does not panic"),
            _ => tokio::time::sleep(PROCESS_POLL_INTERVAL).await,
        }
    }
    Err(io::Error::other(format!(
        "it did not finish within {PROCESS_TIMEOUT:?}"
    )))
}

/// Killed when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
