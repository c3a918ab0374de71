//! A registered broker.

use uuid::Uuid;

use crate::record::{BrokerEndpoint, Directory, Record, RegisterBrokerRecord};

/// A broker of the cluster, as it last registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    /// The broker epoch of the registration.
    pub epoch: i64,
    /// Identifies the process that registered.
    pub incarnation_id: Uuid,
    /// The advertised address of each listener.
    pub endpoints: Vec<BrokerEndpoint>,
    pub rack: Option<String>,
    /// A fenced broker does not lead partitions and is hidden from clients.
    pub fenced: bool,
    /// The data directory, if the broker is part of a multi-node cluster.
    pub directory: Option<Directory>,
    /// The number of additional `log.dirs`.
    pub secondary_dirs: u32,
}

impl Broker {
    /// The address on a listener. Other nodes connect through the unnamed listener, which maps to the first endpoint.
    pub fn endpoint(&self, listener: &str) -> Option<&BrokerEndpoint> {
        let mut endpoints = self.endpoints.iter();
        endpoints.find(|endpoint| endpoint.name == listener || listener.is_empty())
    }

    /// Whether the broker has ever registered, even if it is fenced now. A broker that was only admitted gets no
    /// replicas yet.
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
            secondary_dirs: self.secondary_dirs,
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
            secondary_dirs: record.secondary_dirs,
        }
    }
}
