//! Weir: a Kafka-wire-compatible streaming broker.

#![forbid(unsafe_code)]

pub mod access;
pub mod admin_http;
pub mod api;
pub mod audit;
mod broker_context;
pub mod connection;
pub mod console;
pub mod controller;
pub mod doors;
pub mod entrance;
pub mod fetch_session;
pub mod front_end;
mod host_check;
pub mod inside;
mod links;
pub mod loggers;
mod pace;
pub mod peers;
pub mod quotas;
pub mod registry;
pub mod serve;
pub mod settings;
pub mod telemetry;
pub mod traces;
pub mod users;
pub mod wire;

pub use weir_cli as cli;
pub use weir_config as config;
pub use weir_config::encryption;
pub use weir_coordinator::{coordinator, group, machine, share, transaction};
pub use weir_metrics as metrics;

use weir_coordinator::error_codes;
