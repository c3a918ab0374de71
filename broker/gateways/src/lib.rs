//! The protocols that client ports serve besides Kafka's: tables over HTTP, gRPC and Redis, and SQL over PostgreSQL's protocol.
//! Also the admin listener and its console.
//!
//! A connection's first bytes select its gateway, and `weir.doors` enables them. Gateways use their listener's TLS and users, and Kafka's
//! ACLs ([`TableAuthorizer`]). All but Redis reach the tables through one table service (`service`).

#![forbid(unsafe_code)]

pub mod admin_http;
mod authorizer;
pub mod console;
mod grpc;
pub mod http;
pub mod postgres;
pub mod redis;
mod remote_report;
mod service;
pub mod sql;

pub use authorizer::TableAuthorizer;
