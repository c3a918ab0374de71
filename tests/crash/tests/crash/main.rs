//! The binary under load while it is killed, loses power or has its files corrupted.

mod client;
mod cluster_answers;
mod cluster_damage;
mod cluster_moves;
mod cluster_operated;
mod cluster_power_cuts;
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
