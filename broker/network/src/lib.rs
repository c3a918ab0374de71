//! Connections and what applies to all of them: listeners, TLS and authentication, ACLs, the audit log, quotas, traces, and the
//! connections between brokers. It knows no request handler; protocols plug in through [`connection::Service`] and [`connection::handover`].

#![forbid(unsafe_code)]

pub mod audit;
pub mod authentication;
pub mod authorization;
pub mod broker_context;
pub mod connection;
pub mod host_check;
pub mod internal_client;
pub mod loss_check;
pub mod peers;
pub mod quotas;
pub mod rate_limit;
pub mod server;
pub mod traces;
