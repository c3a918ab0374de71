//! `weir restore --from-remote`.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backup::{RemoteOptions, RemoteRestoreError, Restore, RestoredFromRemote};
use clap::Args;
use object_storage::{Location, Options, RemoteStore};
use tiered_storage::{Bucket, Keys, OWNER};
use tokio::runtime::Handle;

use crate::confirm::confirm_on_terminal;
use crate::error::{ToolError, failed};
use crate::log::fix_ownership;
use crate::remote::master_keys;

/// An operator is waiting, so a store that cannot be reached is reported soon.
const REQUEST_OPTIONS: Options = Options {
    retry_for: Duration::from_secs(60),
    stall_timeout: Duration::from_secs(30),
};

#[derive(Debug, Args)]
pub(super) struct FromRemoteArgs {
    /// LOCATION is the weir.remote.store of a lost cluster: restore its tiered topics, and lock that cluster out of the store
    #[arg(long, conflicts_with_all = ["until", "backup"])]
    pub(super) from_remote: bool,
    /// Verify the remote store and show what would be restored; change nothing
    #[arg(long, requires = "from_remote")]
    dry_run: bool,
    /// Download all records and turn tiering off; the store is not changed, and its cluster may keep running
    #[arg(long, requires = "from_remote")]
    read_only: bool,
    /// Check the contents of every segment, not only those of tables
    #[arg(long, requires = "from_remote")]
    deep: bool,
    /// Take over the store even if its cluster is still running
    #[arg(long, requires = "from_remote", conflicts_with = "read_only")]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short, requires = "from_remote")]
    yes: bool,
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
    pub(super) fn confirm_takeover(&self, url: &str) -> Result<(), ToolError> {
        let question = format!(
            "This takes over {url}: its cluster can never again upload there, for any topic (--read-only avoids that). Continue?"
        );
        confirm_on_terminal(self.yes || self.force || self.dry_run || self.read_only, &question)
    }

    pub(super) async fn restore(&self, url: &str, restore: Restore<'_>) -> Result<RestoredFromRemote, ToolError> {
        let location = Location::open(url, REQUEST_OPTIONS).map_err(ToolError::usage)?;
        let keys = master_keys(&self.remote_key_file, &self.remote_key_command)?;
        let folder = location.local.clone();
        let owner = folder.as_ref().map(|folder| folder.join(OWNER));
        let owner = owner.and_then(|path| Some((path.metadata().ok()?, path)));
        let bucket = Bucket::new(Arc::new(RemoteStore::new(location, Handle::current)));
        let keys = keys.as_ref().map(|keys| keys as &dyn Keys);
        let options = RemoteOptions {
            dry_run: self.dry_run,
            deep: self.deep,
            read_only: self.read_only,
            force: self.force,
        };
        let may_repair = restore.wanted.accepts_loss && !self.dry_run && !self.read_only;
        let restored = backup::restore_from_remote(&bucket, keys, restore, options).await;
        if let Some(Err(error)) = folder.filter(|_| may_repair).map(|it| fix_ownership(&it)) {
            eprintln!("weir: make sure that the brokers can read the new files in {url}: {error}");
        }
        // In a directory store, only this user can read the rewritten owner file, and the brokers may run as another
        // user.
        if let Some((before, path)) = owner
            && path.metadata().is_ok_and(|now| now.ino() != before.ino())
            && let Err(error) = std::fs::set_permissions(&path, before.permissions())
                .and_then(|()| chown(&path, Some(before.uid()), Some(before.gid())))
        {
            eprintln!("weir: make sure that the brokers can read {}: {error}", path.display());
        }
        restored.map_err(|error| match error {
            RemoteRestoreError::Restore(error) => ToolError::failed(error),
            error => failed!("{url}: {error}"),
        })
    }
}
