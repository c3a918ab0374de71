//! The Kafka request handlers ([`api`]), and the controller's decisions on admin requests ([`controller`]).

#![forbid(unsafe_code)]

pub mod api;
pub mod controller;
mod error_fields;
pub mod fetch_session;
pub mod live_config;
pub mod loggers;
pub mod telemetry;
pub mod users;
