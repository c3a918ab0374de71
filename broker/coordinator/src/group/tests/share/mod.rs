//! Share group tests for cases that the differential tests against Kafka cannot reach: timeouts, failed state
//! initialization, failed appends, restarts and limits.

mod random;
mod rig;
mod scenarios;
