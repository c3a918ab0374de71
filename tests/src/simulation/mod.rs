//! One node under simulated time and disk, with scripted clients, killed and restarted at any step.
//!
//! A run is a sequence of steps that a seeded [`schedule`] picks: a client's request, a part of a flush, housekeeping, time,
//! a fault, a kill, a power cut, an orderly stop. The node is the broker's own, the code that the server drives; the disk is
//! [`storage::disk::SimulatedDisk`]. The clients remember what they sent and what they were told; from that the
//! [`invariants`] follow, which are checked at every answer, at every read, and after every start.
//!
//! What a client knows of a batch is one of three: it was acknowledged, it was refused for certain, or neither (no answer, or
//! one that leaves it open). Topics whose name begins with `w` have `write.caching` on: for those a power cut, or a failed
//! sync, may take what was acknowledged, from the end backwards; a plain kill may not.

mod clients;
mod clock;
mod encryption;
mod faults;
mod flips;
mod invariants;
mod model;
mod random;
mod report;
mod reserve;
mod schedule;
mod settings;
mod start;
mod trace;
mod world;

pub(crate) use clock::SimulatedClock;
pub(crate) use faults::{ERRORS, NAME_ERRORS};
pub(crate) use random::Random;
pub(crate) use report::Broken;
pub use report::{Report, Violation};
pub(crate) use settings::{SimulatedSettings, metadata_settings, ring_settings};
pub(crate) use trace::Trace;

/// What a run is.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Steps before faults end and everything has to come right.
    pub steps: u64,
    /// Whether every event is printed to standard error.
    pub is_verbose: bool,
    /// Whether the data directory is encrypted; its key changes at some starts.
    pub is_encrypted: bool,
    /// Whether small flushes go into a write-ahead ring.
    pub has_ring: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            steps: 600,
            is_verbose: false,
            is_encrypted: false,
            has_ring: false,
        }
    }
}

impl Options {
    /// Those of a seed with a write-ahead ring; every fifth is encrypted.
    pub fn with_ring(seed: u64, is_verbose: bool) -> Self {
        Options {
            is_verbose,
            is_encrypted: seed % 5 == 4,
            has_ring: true,
            ..Options::default()
        }
    }
}

/// Runs one seed.
pub fn run(seed: u64, options: Options) -> Result<Report, Violation> {
    let mut world = world::World::new(seed, options);
    match world.live(options.steps) {
        Ok(()) => Ok(world.into_report()),
        Err(broken) => Err(Violation {
            replay: match options.is_encrypted {
                _ if options.has_ring => format!("WEIR_SIM_RING_SEED={seed}"),
                true => format!("WEIR_SIM_ENCRYPTED_SEED={seed}"),
                false => format!("WEIR_SIM_SEED={seed}"),
            },
            seed,
            step: world.trace.step,
            invariant: broken.invariant,
            detail: broken.detail,
        }),
    }
}
