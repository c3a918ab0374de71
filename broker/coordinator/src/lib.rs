//! The group, transaction and share coordinators.
//!
//! [`group`], [`transaction`] and [`share`] are pure state machines; [`coordinator`] runs them on the partitions of their internal
//! topics, and [`service`] is the asynchronous work around them, between brokers and on data partitions.

#![forbid(unsafe_code)]

pub mod codec;
pub mod coordinator;
pub mod dump;
pub mod error_codes;
pub mod group;
pub mod machine;
pub mod service;
pub mod share;
pub mod transaction;
