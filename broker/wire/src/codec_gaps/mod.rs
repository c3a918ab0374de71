//! Versions of Kafka 4.4 that the codec crate lacks, decoded into its own structures.
//!
//! | API | missing | here |
//! |---|---|---|
//! | OffsetCommit 10 | request (topic ids instead of names) | [`offset_commit::decode`] |
//! | OffsetFetch 10 | request (topic ids instead of names) | [`offset_fetch::decode`] |
//! | ListOffsets 11 | both; the same as version 10 | [`list_offsets::decode`], [`list_offsets::encode`] |
//! | DescribeLogDirs 5 | both; the response has one field more | [`describe_log_dirs::decode`], [`describe_log_dirs::encode`] |
//! | DescribeShareGroupOffsets 1 | both; the response has one field more | [`describe_share_group_offsets::decode`], [`describe_share_group_offsets::encode`] |
//! | ApiVersions 5 | both; the request has two fields more | [`api_versions::decode`], [`api_versions::encode`] |
//! | TxnOffsetCommit 6 | both (topic ids instead of names) | [`txn_offset_commit::decode`], [`txn_offset_commit::encode`] |
//! | DeleteGroups 3 | both; the response has one field more | [`delete_groups::decode`], [`delete_groups::encode`] |
//!
//! The responses of OffsetCommit 10 and OffsetFetch 10 are in the codec.

pub mod api_versions;
pub mod delete_groups;
pub mod describe_log_dirs;
pub mod describe_share_group_offsets;
pub mod list_offsets;
pub mod offset_commit;
pub mod offset_fetch;
pub mod txn_offset_commit;

#[cfg(test)]
mod tests;
