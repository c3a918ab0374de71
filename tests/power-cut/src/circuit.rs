//! Several disks that lose their power at the same instant. A flush of one does nothing for the others.

use parking_lot::Mutex;

use crate::{CutPoint, MountedImage, PowerCutDisk, PowerCutError};

/// Disks, and the instants that were noted. Its cut points count those, and are not those of any one disk.
#[derive(Debug)]
pub struct Circuit {
    disks: Vec<PowerCutDisk>,
    instants: Mutex<Vec<Vec<CutPoint>>>,
}

impl Circuit {
    /// Puts these disks on one switch.
    pub fn new(disks: Vec<PowerCutDisk>) -> Self {
        Circuit {
            disks,
            instants: Mutex::default(),
        }
    }

    /// The disks, as they were given.
    pub fn disks(&self) -> &[PowerCutDisk] {
        &self.disks
    }

    /// Notes this instant: a cut there has everything that arrived at any disk so far.
    pub fn now(&self) -> CutPoint {
        let mut instants = self.instants.lock();
        // All stand still together: else one disk could have the effect of what another has not got yet.
        let logs: Vec<_> = self.disks.iter().map(|disk| disk.log.lock()).collect();
        let ends: Vec<_> = logs.iter().map(|log| log.end()).collect();
        if instants.last() != Some(&ends) {
            instants.push(ends);
        }
        CutPoint(instants.len() - 1)
    }

    /// Every instant that was noted.
    pub fn cut_points(&self) -> Vec<CutPoint> {
        (0..self.instants.lock().len()).map(CutPoint).collect()
    }

    /// Builds and mounts what a power cut could have left of each disk.
    pub fn images(&self, cut: CutPoint, seed: u64) -> Result<Vec<MountedImage>, PowerCutError> {
        let ends = self.instants.lock()[cut.0].clone();
        (self.disks.iter().zip(ends).zip(0..))
            .map(|((disk, end), number)| disk.image(end, seed.wrapping_add(number)))
            .collect()
    }
}
