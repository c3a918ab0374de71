//! The binary under load while it is killed, loses power or has its files corrupted.

mod client;
mod cluster_corruption;
mod cluster_moves;
mod cluster_operations;
mod cluster_power_cuts;
mod cluster_protocol;
mod failover;
mod kills;
mod no_controller;
mod power_cuts;
mod recover;
mod ring;
mod rolling_restarts;
mod tables;
mod tables_in_cluster;
mod tie_breakers;
