//! The messages of streams groups (KIP-1071), which the codec crate lacks, with their API keys. A type is of version 0 unless its
//! name ends in `V1`.
//!
//! They implement the codec's traits, so they are validated and sent like its own messages. Unlike those, they do not
//! keep the frame's buffer alive.

mod describe;
mod field;
mod heartbeat;
mod topology_description;

#[cfg(test)]
mod tests;

pub use describe::*;
pub use field::Field;
pub use heartbeat::*;
pub use topology_description::*;

/// The API key of StreamsGroupHeartbeat.
pub const STREAMS_GROUP_HEARTBEAT: i16 = 88;
/// The API key of StreamsGroupDescribe.
pub const STREAMS_GROUP_DESCRIBE: i16 = 89;
/// The API key of StreamsGroupTopologyDescriptionUpdate.
pub const STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: i16 = 93;
