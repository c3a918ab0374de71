//! The `weir` command as users start it: the broker, and the tools against it: what they print, in every format, and how
//! they end.

mod access;
mod adopted;
mod broken;
mod clusters;
mod conditions;
mod config_impact;
mod damage;
mod doctor;
mod embedded;
mod encryption;
mod formats;
mod groups;
mod growing;
mod hints;
mod imports;
mod metadata_snapshots;
mod metrics;
mod no_rows;
mod nodes;
mod partial_tables;
mod queries;
mod rebalance;
mod records;
mod redis;
mod redis_large;
mod released;
mod released_clusters;
mod remote;
mod remote_cluster;
mod remote_restore;
mod restored;
mod secured;
mod serve;
#[path = "../../../kv-layer/weir/tests/shared/mod.rs"]
mod shared;
mod starter;
mod table_admin;
mod table_service;
mod table_settings;
mod tables;
mod tls;
mod transactions;
mod unique;
mod vendor_settings;
mod views;
