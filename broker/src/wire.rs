//! The Kafka protocol: [`weir_wire`] together with the coordinators' messages.

pub use weir_coordinator::codec::{share_fetch, share_state};
pub use weir_wire::*;

/// Versions of Kafka 4.4 messages that the `kafka-protocol` crate lacks.
pub mod codec_gaps {
    pub use weir_coordinator::codec::write_txn_markers;
    pub use weir_wire::codec_gaps::*;
}
