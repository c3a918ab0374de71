//! A deterministic in-memory store and runtime with simulated time, for tests.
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
