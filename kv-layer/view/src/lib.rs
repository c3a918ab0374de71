//! Materialized views of topics.

#![forbid(unsafe_code)]

pub mod unwrap;
