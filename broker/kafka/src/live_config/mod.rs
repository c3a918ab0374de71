//! Translates the broker configuration for the controller and the coordinators, and applies dynamic changes.
//!
//! Invariant: values are validated when set. A stored value that became invalid counts as unset, and never stops the
//! node.

mod controller;
mod coordinators;
mod observers;

#[cfg(test)]
mod tests;

pub use controller::controller_settings;
pub use coordinators::coordinator_settings;
pub use observers::{LiveConfig, Observers};
pub use weir_config::BrokerSchema;
