//! Share groups. What Kafka answers in each state is compared by the differential sequences; here is what those cannot reach: time,
//! states that cannot be made, failed appends, restarts, limits.

mod random;
mod rig;
mod stories;
