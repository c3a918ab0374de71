//! One node under simulated time and disk, with scripted clients, killed and restarted at any step.
//!
//! A seeded [`schedule`] picks each step of a run: a client request, part of a flush, maintenance, a clock advance, a
//! fault, a kill, a power cut or a graceful stop. The node is the real broker code on a
//! [`storage::disk::SimulatedDisk`]. Clients record their requests and responses, and the [`invariants`] are checked
//! against that history on every response, read and restart.
//!
//! For a client, a batch is acknowledged, definitely rejected, or indeterminate (no response, or an ambiguous error).
//! Topics whose names start with `w` use `write.caching`: a power cut or a failed sync may lose a suffix of their
//! acknowledged batches, but a kill must not.

mod bit_flips;
mod clients;
mod clock;
mod encryption;
mod faults;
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

pub(crate) use clients::staged::{is_finished, stage};
pub(crate) use clock::SimulatedClock;
pub(crate) use faults::{DIR_SYNC_ERRORS, ERRORS, has_tails};
pub(crate) use random::Random;
pub(crate) use report::{
    APPENDED_IN_ROUND, APPENDED_TO_TAIL, Broken, DECLINED_BY_ROUND, STOPPED_WHILE_STAGED, STOPPED_WITH_TAIL,
};
pub use report::{Report, Violation};
pub(crate) use settings::{SimulatedSettings, metadata_settings, ring_settings};
pub(crate) use trace::Trace;

/// The configuration of a run.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The number of steps in the fault phase, after which the node must recover.
    pub steps: u64,
    /// Whether every event is printed to standard error.
    pub is_verbose: bool,
    /// Whether the data directory is encrypted. Some restarts rotate the key.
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
    /// Options for a run with a write-ahead ring. Every fifth seed is also encrypted.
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
    match world.run(options.steps) {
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
