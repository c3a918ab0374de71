//! Selects and corrupts files of a stopped broker.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use storage::record_batch::BatchHeader;

pub(crate) const METADATA: &str = "__cluster_metadata-0";
/// The bytes of a batch that its checksum does not cover.
const OFFSET_AND_LENGTH: Range<usize> = 0..12;
const EPOCH: Range<usize> = 12..16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum File {
    Log,
    Index,
    TimeIndex,
    Snapshot,
    Journal,
    MetadataLog,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Flips a random bit.
    FlipBit,
    /// Flips a bit of a batch's offset or length.
    FlipFraming,
    /// Flips a bit of a batch's leader epoch.
    FlipEpoch,
    Truncate,
}

impl File {
    /// Picks a non-empty file of this kind.
    pub(crate) fn choose(self, data_dir: &Path, partition: &str, random: &mut StdRng) -> PathBuf {
        let (dir, extension) = match self {
            File::Log => (partition, "log"),
            File::Index => (partition, "index"),
            File::TimeIndex => (partition, "timeindex"),
            File::Snapshot => (partition, "snapshot"),
            File::Journal => ("journal", "journal"),
            File::MetadataLog => (METADATA, "log"),
        };
        let mut all = list(&data_dir.join(dir), extension);
        all.retain(|path| path.metadata().unwrap().len() > 0);
        let chosen = match self {
            // The broker reads only the newest file.
            File::Snapshot | File::Journal => all.last(),
            _ => all.choose(random),
        };
        chosen.unwrap_or_else(|| panic!("{dir} has no {extension}")).clone()
    }
}

impl Fault {
    /// Corrupts the file. Returns the byte position and the original file length.
    pub(crate) fn apply(self, path: &Path, random: &mut StdRng) -> (usize, usize) {
        let mut bytes = fs::read(path).unwrap();
        let len = bytes.len();
        let at = match self {
            Fault::FlipBit | Fault::Truncate => random.random_range(0..len),
            Fault::FlipFraming | Fault::FlipEpoch => {
                let next =
                    |at: &usize| Some(at + BatchHeader::parse(&bytes[*at..]).unwrap().size()).filter(|at| *at < len);
                let batches: Vec<usize> = std::iter::successors(Some(0), next).collect();
                let field = if self == Fault::FlipEpoch {
                    EPOCH
                } else {
                    OFFSET_AND_LENGTH
                };
                batches.choose(random).unwrap() + random.random_range(field)
            }
        };
        match self {
            Fault::FlipBit | Fault::FlipFraming | Fault::FlipEpoch => bytes[at] ^= 1 << random.random_range(0..8),
            Fault::Truncate => bytes.truncate(at),
        }
        fs::write(path, bytes).unwrap();
        (at, len)
    }
}

/// Concatenates a replica's segments. Tolerates missing files, because the replica may be being rebuilt.
pub(crate) fn batches(data_dir: &Path, partition: &str) -> Vec<u8> {
    let segments = list(&data_dir.join(partition), "log");
    let segments: Vec<_> = segments.iter().flat_map(fs::read).collect();
    segments.concat()
}

fn list(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == extension));
    paths.sort();
    paths
}
