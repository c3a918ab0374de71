//! Groups of the consumer protocol. What Kafka answers in each state is compared by the differential sequences; here is what those
//! cannot reach: time, failed appends, restarts, limits.

mod clients;
mod random;
pub(super) mod rig;
mod stories;
