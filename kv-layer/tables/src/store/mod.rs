//! The data structures and formats that a table is made of. Nothing here knows the type `Table`.

mod append_cache;
mod batch_cache;
mod batches;
mod blob;
mod blocks;
mod column_settings;
mod declared_columns;
mod expiry;
mod hash_secret;
mod idempotency;
mod index_kind;
mod keydir;
mod layout;
mod live_offsets;
mod locks;
mod loss_check;
mod memory;
mod mutation;
mod open_transactions;
mod pending;
mod predicate_reads;
mod row;
mod row_block;
mod schema;
mod segment_files;
mod settings;
mod sidecar;
mod table_only;
mod unique;
mod view;
mod write_queue;

pub(crate) use append_cache::AppendCache;
pub(crate) use batch_cache::{BatchCache, CacheOwner, DecompressedBatch, decompress_records};
pub use batches::has_valid_expiry;
pub(crate) use batches::{
    READ_BYTES, Value, expiry_of, for_each_batch, for_each_key, parse_expiry, read_batches, read_committed, read_log,
    read_stable, read_up_to,
};
pub(crate) use blob::Blob;
pub(crate) use blocks::{Blocks, encoding::MAX_CHUNK_OVERSHOOT_BYTES, run::Run};
pub(crate) use declared_columns::{all_forms, indexes_with_typed_constraints, main_form};
pub use declared_columns::{columns_of, enforced_columns};
pub(crate) use expiry::{EXPIRED_HEADER, EXPIRES_HEADER, Expiries};
pub(crate) use hash_secret::load_secret;
pub(crate) use idempotency::ledger::{ID_RETENTION_MS, Ledger};
pub use idempotency::{EarlierAttempt, WriteId};
pub(crate) use idempotency::{EpochLedger, Ledgers, WRITE_ID_HEADER};
pub(crate) use index_kind::IndexKind;
pub use keydir::SECRET_LEN;
pub(crate) use keydir::key_list::{KEY_ENTRY_LEN, encode_key_entry};
pub(crate) use keydir::{FileLocation, KeyHash, Keydir, Location, RecordKind, SHARDS};
pub(crate) use layout::{KEY_FORMAT_SETTING, VALUE_FORMAT_SETTING, uses_schema};
pub use layout::{Layout, check_change};
pub(crate) use live_offsets::LiveOffsets;
pub(crate) use locks::{Lock, RowLocks};
pub use loss_check::{ACCEPT_LOSS, LossCheck, take_accept_loss};
pub use memory::Memory;
pub(crate) use memory::{CacheHolder, CachePriority, EvictableCache, Reservation};
pub(crate) use mutation::{Blocked, FRAMING_OVERHEAD_BYTES, MAX_BATCH_BYTES, MAX_TXN_ROWS, check_total_size};
pub use mutation::{Decided, MAX_BYTES_TOGETHER, MAX_KEY_BYTES, OnlyIf, Outcome, ReadSet, Write};
pub(crate) use open_transactions::{OpenTransactions, TransactionRecords};
pub(crate) use pending::{PendingRecord, PendingRecords, ReplacedEntry};
pub(crate) use predicate_reads::{Predicate, PredicateReads};
pub use row::Row;
pub(crate) use row::{copy_row, key_text, read_row, with_row_key};
pub use row_block::RowBlock;
pub(crate) use row_block::RowRef;
pub(crate) use schema::{SchemaCodec, has_schema_header};
pub use schema::{SchemaError, Schemas, ValueCheck};
pub(crate) use segment_files::SegmentFiles;
pub use settings::check_settings;
pub(crate) use settings::{
    INDEXES_SETTING, TTL_SETTING, indexes_of, needs_producer_checks, validates_produced_batches,
};
pub(crate) use sidecar::{LastBatch, check_free_space, checksum, finish_file};
pub use unique::UniqueState;
pub use unique::digests::UniqueValues;
pub(crate) use unique::intent::{Intent, UniquenessClearance, ValuePosition, ValueQuery, ValueStatus, WriterPriority};
pub(crate) use unique::{Constraint, Constraints, UniqueKeys, Violation};
pub(crate) use view::is_view_state_key;
pub use view::{VIEW_CHECKPOINT_KEY, VIEW_SETTING, check_view_change, is_view, view_is_read_only};
pub use view::{VIEW_OWNER_SETTINGS, redact_view_reason};
pub(crate) use write_queue::{Batching, CancelGuard, QueuedWrites, WriteQueue, count_fitting_in_batch};

/// The length of the encoded key hash that ends each index entry.
pub(crate) const HASH_LEN: usize = 11;

/// Converts a disk or log error into the error that clients see.
pub(crate) fn unavailable(error: impl std::fmt::Display) -> model::Error {
    model::Error::Unavailable(error.to_string())
}
