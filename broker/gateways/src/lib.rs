//! The other protocols that the ports for clients speak: tables over HTTP, gRPC and Redis' protocol, and SQL over PostgreSQL's.
//!
//! A connection says by its first bytes what it speaks. `weir.doors` closes doors. They have the TLS and the users of their listener, and
//! the rules of Kafka's clients ([`Rights`]).

#![forbid(unsafe_code)]

pub mod admin_http;
pub mod console;
mod grpc;
pub mod http;
pub mod postgres;
pub mod redis;
mod rights;
mod service;
pub mod sql;

pub use rights::Rights;
