//! The disk that the node sees: the simulated one, or an encrypted one over it whose key changes now and then.

use std::io;
use std::sync::Arc;

use node::StartError;
use storage::disk::Disk;
use storage::disk::encrypted::{EncryptedDisk, Entropy, KEY_LEN, MasterKey};

use super::world::World;

/// What the operator of an encrypted node has.
pub(crate) struct Keys {
    /// The lines of the key file.
    masters: Vec<MasterKey>,
    made: u8,
    entropy: Entropy,
}

impl Keys {
    pub(crate) fn new(seed: u64) -> Self {
        Keys {
            masters: Vec::new(),
            made: 0,
            entropy: Entropy::of_a_seed(seed),
        }
    }
}

impl World {
    /// Earlier keys are thrown away as soon as a start with a newer one has opened the disk.
    pub(crate) fn open_disk(&mut self) -> Result<Arc<dyn Disk>, StartError> {
        let below = Arc::new(self.disk.clone());
        let Some(keys) = &mut self.keys else { return Ok(below) };
        if keys.masters.is_empty() || self.random.percent(30) {
            keys.made = keys.made.wrapping_add(1);
            keys.masters.insert(0, MasterKey::new(&[keys.made; KEY_LEN]));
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
