//! Kafka messages that decode directly into the coordinators' types.

pub mod share_fetch;
pub mod share_state;
