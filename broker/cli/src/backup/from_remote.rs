//! `weir restore --from-remote`.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backup::{RemoteRestoreError, Restore, RestoredFromRemote};
use clap::Args;
use objects::{Location, Options, RemoteStore};
use remote::encryption::MasterKeys;
use remote::{Bucket, Keys, OWNER};
use storage::disk::encrypted::Entropy;
use tokio::runtime::Handle;
use weir_config::KeySource;
use weir_config::encryption::read_keys;

use crate::error::ToolError;

/// An operator is waiting, so a store that cannot be reached is reported soon.
const REQUEST_OPTIONS: Options = Options {
    retry_for: Duration::from_secs(60),
    stall_timeout: Duration::from_secs(30),
};

#[derive(Debug, Args)]
pub(super) struct FromRemoteArgs {
    /// LOCATION is the weir.remote.store of a lost cluster: restore its tiered topics, and lock that cluster out of the store
    #[arg(long, conflicts_with_all = ["until", "backup", "accept_loss"])]
    pub(super) from_remote: bool,
    /// Verify the remote store and show what would be restored; change nothing
    #[arg(long, requires = "from_remote")]
    dry_run: bool,
    /// Key file of an encrypted remote store, as in weir.remote.key.file
    #[arg(long, value_name = "FILE", requires = "from_remote")]
    remote_key_file: Option<PathBuf>,
    /// Shell command that prints that key
    #[arg(
        long,
        value_name = "COMMAND",
        requires = "from_remote",
        conflicts_with = "remote_key_file"
    )]
    remote_key_command: Option<String>,
}

impl FromRemoteArgs {
    pub(super) async fn restore(&self, place: &str, restore: Restore<'_>) -> Result<RestoredFromRemote, ToolError> {
        let location = Location::open(place, REQUEST_OPTIONS).map_err(ToolError::usage)?;
        let source = (self.remote_key_file.clone().map(KeySource::File))
            .or_else(|| self.remote_key_command.clone().map(KeySource::Command));
        let keys = source.as_ref().map(read_keys).transpose().map_err(ToolError::failed)?;
        let keys = keys.map(|mut keys| MasterKeys::new(keys.remove(0), keys, Entropy::of_the_system()));
        let owner = location.local.as_ref().map(|folder| folder.join(OWNER));
        let owner = owner.and_then(|path| Some((path.metadata().ok()?, path)));
        let bucket = Bucket::new(Arc::new(RemoteStore::new(location, Handle::current)));
        let keys = keys.as_ref().map(|keys| keys as &dyn Keys);
        let restored = backup::restore_from_remote(&bucket, keys, restore, self.dry_run).await;
        // In a folder, the new file is this user's alone, and the brokers may run as another.
        if let Some((before, path)) = owner
            && path.metadata().is_ok_and(|now| now.ino() != before.ino())
            && let Err(error) = std::fs::set_permissions(&path, before.permissions())
                .and_then(|()| chown(&path, Some(before.uid()), Some(before.gid())))
        {
            eprintln!("weir: make sure that the brokers can read {}: {error}", path.display());
        }
        restored.map_err(|error| match error {
            RemoteRestoreError::Restore(error) => ToolError::failed(error),
            error => ToolError::Failed(format!("{place}: {error}")),
        })
    }
}
