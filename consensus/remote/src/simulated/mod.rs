//! A store and a runtime for tests: in memory, on simulated time, and the same from the same seed.
//!
//! ```text
//! let runtime = SimulatedRuntime::new(seed);
//! let store = SimulatedStore::new(runtime.clone());
//! let bucket = Bucket::new(Arc::new(store.clone()));
//! runtime.block_on(bucket.get_owner())
//! ```

mod runtime;
mod store;

pub use runtime::{SimulatedRuntime, ready};
pub use store::{Change, Faults, SimulatedStore};
