//! Makes existing data private to the broker's user. New files are private from the start.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use node::META;
use weir_config::BrokerConfig;

/// Leaves an additional directory alone until it is initialized, because its disk may not be mounted.
pub(super) fn restrict_log_dirs(config: &BrokerConfig) {
    let further = config.secondary_dirs.iter().filter(|dir| dir.join(META).exists());
    for dir in std::iter::once(&config.data_dir).chain(further) {
        if let Err(error) = node::restrict_permissions(dir) {
            let dir = dir.display();
            tracing::warn!(%error, "other users of this machine may be able to read the data: run `chmod -R go= {dir}`");
        }
    }
}

/// Closes a folder that is in use as a remote store to other users. Its group keeps access, because nodes may share the folder
/// through it. Runs in the background, so that the broker starts while the store hangs.
pub(super) fn restrict_remote_store(folder: PathBuf) {
    tokio::task::spawn_blocking(move || {
        let mode = fs::metadata(&folder).map_or(0, |it| it.permissions().mode());
        if mode & 0o007 != 0
            && mode & 0o1000 == 0
            && folder.join("owner").exists()
            && let Err(error) = fs::set_permissions(&folder, Permissions::from_mode(mode & !0o007))
        {
            let folder = folder.display();
            tracing::warn!(%error, "other users of this machine may be able to read the remote store: run `chmod o= {folder}`");
        }
    });
}
