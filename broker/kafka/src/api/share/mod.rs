//! The handlers of the APIs that deliver records to share groups. Share-partitions are in [`weir_coordinator::service::share`].
//!
//! `consume` serves ShareFetch and ShareAcknowledge, and `coordinate` the APIs of the share coordinator.

pub(super) mod consume;
pub(super) mod coordinate;

#[cfg(test)]
mod tests;
