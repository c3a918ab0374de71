//! A registered broker.

use uuid::Uuid;

use crate::record::{BrokerEndpoint, Directory, Record, RegisterBrokerRecord};

/// A broker of the cluster, as it last registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Its `node.id`.
    pub id: i32,
    /// Epoch of its registration.
    pub epoch: i64,
    /// Id of the life of its process at that registration.
    pub incarnation_id: Uuid,
    /// The addresses at which clients reach it, one per listener.
    pub endpoints: Vec<BrokerEndpoint>,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// Whether it is kept from leading partitions and out of clients' sight.
    pub fenced: bool,
    /// Its data directory, where it is one of several nodes.
    pub directory: Option<Directory>,
    /// How many `log.dirs` it has beside that one.
    pub further_dirs: u32,
}

impl Broker {
    /// Its address on a listener.
    /// A node comes by the listener without a name, and is told the first.
    pub fn endpoint(&self, listener: &str) -> Option<&BrokerEndpoint> {
        let mut endpoints = self.endpoints.iter();
        endpoints.find(|endpoint| endpoint.name == listener || listener.is_empty())
    }

    /// Whether it has served clients before, though it may be away now: one that was only admitted gets no replicas yet.
    pub fn has_registered(&self) -> bool {
        !self.fenced || !self.endpoints.is_empty()
    }

    /// The record that registers this broker.
    pub fn record(&self) -> Record {
        Record::RegisterBroker(RegisterBrokerRecord {
            broker_id: self.id,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch,
            endpoints: self.endpoints.clone(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            directory: self.directory,
            further_dirs: self.further_dirs,
        })
    }
}

impl From<&RegisterBrokerRecord> for Broker {
    fn from(record: &RegisterBrokerRecord) -> Self {
        Self {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            endpoints: record.endpoints.clone(),
            rack: record.rack.clone(),
            fenced: record.fenced,
            directory: record.directory,
            further_dirs: record.further_dirs,
        }
    }
}
