//! Several disks that lose power simultaneously. A flush affects only its own disk.

use parking_lot::Mutex;

use crate::{CutPoint, MountedImage, PowerCutDisk, PowerCutError};

/// A group of disks with shared cut points. Its cut points index the recorded instants and are not valid for a single
/// disk.
#[derive(Debug)]
pub struct Circuit {
    disks: Vec<PowerCutDisk>,
    instants: Mutex<Vec<Vec<CutPoint>>>,
}

impl Circuit {
    pub fn new(disks: Vec<PowerCutDisk>) -> Self {
        Circuit {
            disks,
            instants: Mutex::default(),
        }
    }

    /// The disks, in the order passed to `new`.
    pub fn disks(&self) -> &[PowerCutDisk] {
        &self.disks
    }

    /// Records and returns a cut point after all writes logged so far on every disk.
    pub fn now(&self) -> CutPoint {
        let mut instants = self.instants.lock();
        // Lock all logs for a consistent snapshot. Otherwise one disk could contain the effect of a write that another
        // lacks.
        let logs: Vec<_> = self.disks.iter().map(|disk| disk.log.lock()).collect();
        let ends: Vec<_> = logs.iter().map(|log| log.end()).collect();
        if instants.last() != Some(&ends) {
            instants.push(ends);
        }
        CutPoint(instants.len() - 1)
    }

    /// All cut points recorded by `now`.
    pub fn cut_points(&self) -> Vec<CutPoint> {
        (0..self.instants.lock().len()).map(CutPoint).collect()
    }

    /// Builds and mounts a possible state of each disk after a power cut at `cut`.
    pub fn images(&self, cut: CutPoint, seed: u64) -> Result<Vec<MountedImage>, PowerCutError> {
        let ends = self.instants.lock()[cut.0].clone();
        (self.disks.iter().zip(ends).zip(0..))
            .map(|((disk, end), number)| disk.image(end, seed.wrapping_add(number)))
            .collect()
    }
}
