//! The handlers of the transaction APIs. Verification and markers are in [`weir_coordinator::service::transaction`].

pub(super) mod add_offsets_to_txn;
pub(super) mod add_partitions_to_txn;
pub(super) mod describe_transactions;
pub(super) mod end_txn;
pub(super) mod list_transactions;
pub(super) mod txn_offset_commit;
pub(super) mod write_txn_markers;

#[cfg(test)]
mod tests;
