//! The secret that seeds the key hashes of a node's tables. It is stored in the data directory, so that hash order, and with it the
//! cursor of a key scan, survives a restart.

use std::io::ErrorKind;

use node::Node;
use storage::disk::{read_file, replace_file};

use super::SECRET_LEN;

const LOG_TARGET: &str = "tables::secret";

const FILE: &str = "tables.secret";

/// The secret of a node, which is made at the first call. Only one thread may call it at a time.
pub(crate) fn load_secret(node: &Node) -> [u8; SECRET_LEN] {
    let path = node.data_dir().join(FILE);
    let secret = rand::random::<[u8; SECRET_LEN]>();
    let made = match read_file(&**node.disk(), &path) {
        Ok(bytes) => match bytes.try_into() {
            Ok(secret) => return secret,
            // It is no secret: half of one that was being written, perhaps.
            Err(_) => replace_file(&**node.disk(), &path, &secret),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => replace_file(&**node.disk(), &path, &secret),
        // It may be there the next time.
        Err(error) => Err(error),
    };
    if let Err(error) = made {
        tracing::debug!(target: LOG_TARGET, %error, "cannot read or save the hash secret; scan cursors will not survive a restart");
    }
    secret
}
