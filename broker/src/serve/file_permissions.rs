//! Restricts file permissions once the metadata may hold secrets: password hashes and sensitive settings.
//!
//! The metadata directories become owner-only, and the umask does the same for new files, such as a metadata replica
//! received from another node. A broker without security leaves permissions unchanged.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::Node;
use node::metadata::image::{Image, ResourceType};
use node::metadata::record::ConfigRecord;
use node::metadata::topic_name::CLUSTER_METADATA_TOPIC;
use rustix::fs::Mode;
use security::Protocol;
use weir_config::{BrokerConfig, is_secret};

const LOG_TARGET: &str = "broker::serve::private";

/// Restricts permissions before the node is opened, if the settings imply that there will be secrets.
pub(super) fn restrict_at_start(config: &BrokerConfig) {
    let is_secured = config
        .listeners
        .clients
        .iter()
        .any(|it| it.protocol != Protocol::Plaintext);
    if is_secured || config.users.admin.is_some() {
        restrict(&config.data_dir);
    }
}

/// Restricts permissions once the metadata has its first user, link or secret setting.
pub(super) async fn restrict_on_first_secret(node: Arc<Node>, data_dir: PathBuf) {
    let mut applied = node.applied();
    while !has_secrets(&node.image()) {
        if applied.changed().await.is_err() {
            return;
        }
    }
    let _ = tokio::task::spawn_blocking(move || restrict(&data_dir)).await;
}

fn has_secrets(image: &Image) -> bool {
    let mut names = image
        .resources(ResourceType::Broker)
        .flat_map(|(_, settings)| settings.keys());
    let is_secret = |name: &String| {
        is_secret(&ConfigRecord {
            resource_type: ResourceType::Broker.code(),
            resource_name: String::new(),
            name: name.clone(),
            value: None,
        })
    };
    !image.credentials().is_empty() || image.resource_count(ResourceType::Link) > 0 || names.any(is_secret)
}

fn restrict(data_dir: &Path) {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    if let Err(error) = restrict_metadata_dirs(data_dir) {
        let dir = data_dir.display();
        tracing::warn!(target: LOG_TARGET, %error, "other users of this machine may be able to read credentials: run `chmod 700 {dir}`");
    }
}

/// Also covers metadata directories that were renamed and set aside.
fn restrict_metadata_dirs(data_dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(data_dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().contains(CLUSTER_METADATA_TOPIC) {
            let mode = entry.metadata()?.permissions().mode();
            if mode & 0o077 != 0 {
                fs::set_permissions(entry.path(), Permissions::from_mode(mode & !0o077))?;
            }
        }
    }
    Ok(())
}
