//! The secret that seeds the key hashes of a node's tables. It is stored in the data directory, so that hash order, and with it the
//! cursor of a key scan, survives a restart.

use std::io::ErrorKind;

use node::Node;
use storage::disk::{read_file, replace_file};

use super::SECRET_LEN;

const SECRET_FILE_NAME: &str = "tables.secret";

/// Loads the node's secret, or creates it on the first call. Must not be called concurrently.
pub(crate) fn load_secret(node: &Node) -> [u8; SECRET_LEN] {
    let path = node.data_dir().join(SECRET_FILE_NAME);
    let secret = rand::random::<[u8; SECRET_LEN]>();
    let saved = match read_file(&**node.disk(), &path) {
        Ok(bytes) => match bytes.try_into() {
            Ok(secret) => return secret,
            // The length is wrong, perhaps after a torn write.
            Err(_) => replace_file(&**node.disk(), &path, &secret),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => replace_file(&**node.disk(), &path, &secret),
        // Keep the file: the error may be transient.
        Err(error) => Err(error),
    };
    if let Err(error) = saved {
        tracing::debug!(%error, "cannot read or save the hash secret; scan cursors will not survive a restart");
    }
    secret
}
