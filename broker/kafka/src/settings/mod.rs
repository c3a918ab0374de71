//! Translates the broker configuration for the controller, and applies dynamic changes.
//!
//! Invariant: values are validated when set. A stored value that became invalid counts as unset, and never stops the
//! node.

mod controller;
mod observers;

#[cfg(test)]
mod tests;

pub use controller::controller_settings;
pub use observers::{LiveConfig, Observers};
pub use weir_config::BrokerSchema;
