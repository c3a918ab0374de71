//! The random source for keys, salts and nonces.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::digest::{SHA256, digest};

/// Random bytes. Clones draw from the same source.
#[derive(Debug, Clone)]
pub struct Entropy {
    /// The seed and a draw counter; `None` for the system's generator.
    seeded: Option<(u64, Arc<AtomicU64>)>,
}

impl Entropy {
    /// The system's secure random generator. Real data must use this.
    pub fn of_the_system() -> Self {
        Entropy { seeded: None }
    }

    /// A deterministic source, for simulations only: the seed reveals every key.
    pub fn from_seed(seed: u64) -> Self {
        Entropy {
            seeded: Some((seed, Arc::default())),
        }
    }

    pub(super) fn fill(&self, bytes: &mut [u8]) -> io::Result<()> {
        let Some((seed, drawn)) = &self.seeded else {
            return aws_lc_rs::rand::fill(bytes)
                .map_err(|_| io::Error::other("the system's random number generator failed"));
        };
        for part in bytes.chunks_mut(SHA256.output_len()) {
            let input = [*seed, drawn.fetch_add(1, Ordering::Relaxed)].map(u64::to_be_bytes);
            part.copy_from_slice(&digest(&SHA256, input.as_flattened()).as_ref()[..part.len()]);
        }
        Ok(())
    }
}
