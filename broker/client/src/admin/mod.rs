//! Admin requests that describe and alter a cluster.

mod acls;
mod brokers;
mod cluster_info;
mod configs;
mod deleted_topics;
mod groups;
mod log_dirs;
mod log_id;
mod offsets;
mod quotas;
mod rebalance;
mod remote_repair;
mod share_groups;
mod stalls;
mod streams_groups;
mod tables;
mod target_replicas;
mod tie_breakers;
mod topics;
mod transactions;
mod users;

pub use brokers::SURVIVOR_TAG;
pub use cluster_info::{ApiRange, ClusterInfo, Feature};
pub use configs::{ConfigChange, ConfigEntry, ConfigSource, Resource, ResourceKind};
#[doc(hidden)]
pub use deleted_topics::IfDeleted;
pub use groups::{Committed, GroupDescription, GroupMember, ListedGroup};
pub use log_dirs::{Disks, LogDir, NODE_TAG};
pub use offsets::{OffsetSpec, TopicPartition};
pub use quotas::QuotaEntity;
pub use rebalance::REBALANCE_TAG;
pub use remote_repair::REMOTE_REPAIR_TAG;
pub use share_groups::ShareOffset;
#[doc(hidden)]
pub use stalls::{STALLS_TAG, StallReport};
pub use tables::{TABLES_TAG, TableProblem};
pub use tie_breakers::{TIE_BREAKER_TAG, TieBreakerChange, TieBreakerState};
pub use topics::{CreatedTopic, NewTopic, Partition, Topic};
pub use transactions::{ListedTransaction, OpenTransaction, TransactionDescription};
pub use users::{SEALED_USERS_TAG, User, credential_of};
