//! Weir: a Kafka-wire-compatible streaming broker.
//!
//! This crate starts and stops the process ([`serve`]). The rest lives in the crates under `broker/`, and is re-exported here under
//! the released paths.

#![forbid(unsafe_code)]

mod links;
mod remote_state;
pub mod serve;
mod task;
pub mod wire;

pub use weir_cli as cli;
pub use weir_config as config;
pub use weir_config::encryption;
pub use weir_coordinator::{coordinator, group, machine, share, transaction};
pub use weir_gateways as doors;
pub use weir_gateways::{admin_http, console};
pub use weir_kafka::{api, controller, fetch_session, loggers, settings, telemetry, users};
pub use weir_metrics as metrics;
pub use weir_network::{
    audit, authentication as entrance, authorization as access, connection, internal_client as inside, peers, quotas,
    server as front_end, traces,
};
pub use weir_registry as registry;
