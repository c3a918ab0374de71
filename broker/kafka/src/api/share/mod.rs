//! The handlers of the APIs that deliver records to share groups. Share-partitions are in [`weir_coordinator::service::share`].

pub(super) mod share_fetch;
pub(super) mod share_group_state;

#[cfg(test)]
mod tests;
