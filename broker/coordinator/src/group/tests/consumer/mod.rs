//! Consumer group tests for cases that the differential tests against Kafka cannot reach: timeouts, failed appends,
//! restarts and limits.

mod clients;
mod random;
pub(super) mod rig;
mod scenarios;
mod upgrade;
