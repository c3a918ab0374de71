//! Weir: a Kafka-wire-compatible streaming broker.

#![forbid(unsafe_code)]

pub mod access;
pub mod admin_http;
pub mod api;
pub mod audit;
pub mod cli;
pub mod config;
pub mod connection;
pub mod console;
pub mod controller;
pub mod coordinator;
pub mod doors;
pub mod encryption;
pub mod entrance;
mod error_codes;
pub mod fetch_session;
pub mod front_end;
pub mod group;
mod hang_up;
pub mod inside;
mod links;
pub mod loggers;
pub mod machine;
pub mod metrics;
mod pace;
pub mod peers;
pub mod quotas;
pub mod registry;
pub mod serve;
pub mod settings;
pub mod share;
pub mod telemetry;
pub mod traces;
pub mod transaction;
pub mod users;
pub mod wire;
