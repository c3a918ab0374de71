//! Optionally wraps the simulated disk in an encrypted disk, with occasional key rotation.

use std::io;
use std::sync::Arc;

use node::StartError;
use storage::disk::Disk;
use storage::disk::encrypted::{EncryptedDisk, Entropy, KEY_LEN, MasterKey};

use super::world::World;

/// The master keys of an encrypted node.
pub(crate) struct Keys {
    /// The lines of the key file.
    masters: Vec<MasterKey>,
    generated: u8,
    entropy: Entropy,
}

impl Keys {
    pub(crate) fn new(seed: u64) -> Self {
        Keys {
            masters: Vec::new(),
            generated: 0,
            entropy: Entropy::from_seed(seed),
        }
    }
}

impl World {
    /// Old keys are discarded as soon as the disk has been opened with a newer key.
    pub(crate) fn open_disk(&mut self) -> Result<Arc<dyn Disk>, StartError> {
        let below = Arc::new(self.disk.clone());
        let Some(keys) = &mut self.keys else { return Ok(below) };
        if keys.masters.is_empty() || self.random.percent(30) {
            keys.generated = keys.generated.wrapping_add(1);
            keys.masters.insert(0, MasterKey::new(&[keys.generated; KEY_LEN]));
            self.report.outcome("new keys");
        }
        let opened = EncryptedDisk::open(below, &Self::data_dir(), &keys.masters, keys.entropy.clone());
        let disk = opened.map_err(|error| StartError::Io {
            path: Self::data_dir(),
            source: io::Error::other(error),
        })?;
        keys.masters.truncate(1);
        Ok(Arc::new(disk))
    }
}
