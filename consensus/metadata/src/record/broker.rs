//! `RegisterBrokerRecord` (api key 0; version 1 is written, 0 to 3 are read) and `UnregisterBrokerRecord` (api key 1, version 0).
//!
//! Supported features and the migration and controlled-shutdown flags are written empty and skipped when read: a broker
//! supports every feature it was built with. The id of its first log directory uses Kafka's tagged field for directory
//! ids. A Weir-specific tagged field holds its replica epoch in the metadata group.

use storage::kafka_encoding::{Reader, Writer};
use uuid::Uuid;

use super::wire::{Field, encoded, impl_v0_body, write_tagged_fields};
use super::{Body, RecordError};

/// A broker registered, or its registration changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterBrokerRecord {
    pub broker_id: i32,
    /// Identifies the process that registered.
    pub incarnation_id: Uuid,
    /// The offset at which this record was expected to be appended.
    pub broker_epoch: i64,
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

/// A node's data directory in a multi-node cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Directory {
    /// Random. Nil if the directory was declared lost and awaits a replacement.
    pub id: Uuid,
    /// The node's replica epoch in the metadata group: see [`consensus::member_of`].
    pub epoch: u32,
}

impl Directory {
    /// Whether the directory was declared lost and awaits a replacement.
    pub fn is_abandoned(&self) -> bool {
        self.id.is_nil()
    }
}

/// An address at which a broker is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerEndpoint {
    /// Name of the listener, such as `PLAINTEXT`.
    pub name: String,
    /// Advertised host.
    pub host: String,
    /// Advertised port.
    pub port: u16,
    /// Kafka's number of the security protocol: PLAINTEXT 0, SSL 1, SASL_PLAINTEXT 2, SASL_SSL 3.
    pub security_protocol: i16,
}

/// Kafka's tag for the ids of log directories.
const TAG_LOG_DIRS: u32 = 0;
/// Weir-specific tags, chosen far from Kafka's.
const TAG_MEMBER_EPOCH: u32 = 10_000;
const TAG_EXTRA_DIRS: u32 = 10_001;

impl Body for RegisterBrokerRecord {
    const API_KEY: u32 = 0;
    const WRITE_VERSION: u32 = 1;
    const HIGHEST_VERSION: u32 = 3;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.i32(self.broker_id);
        out.uuid(self.incarnation_id);
        out.i64(self.broker_epoch);
        out.length(self.endpoints.len());
        for endpoint in &self.endpoints {
            endpoint.name.write(out)?;
            endpoint.host.write(out)?;
            endpoint.port.write(out)?;
            out.i16(endpoint.security_protocol);
            out.no_tagged_fields();
        }
        let (feature_count, in_controlled_shutdown) = (0, false);
        out.length(feature_count);
        self.rack.write(out)?;
        self.fenced.write(out)?;
        in_controlled_shutdown.write(out)?;
        let mut fields = Vec::new();
        if let Some(directory) = &self.directory {
            fields.push((TAG_LOG_DIRS, encoded(|out| out.array([directory.id], Writer::uuid))));
            fields.push((TAG_MEMBER_EPOCH, encoded(|out| out.unsigned_varint(directory.epoch))));
            if self.secondary_dirs > 0 {
                fields.push((TAG_EXTRA_DIRS, encoded(|out| out.unsigned_varint(self.secondary_dirs))));
            }
        }
        write_tagged_fields(out, &fields);
        Ok(())
    }

    fn read(input: &mut Reader<'_>, version: u32) -> Result<Self, RecordError> {
        let broker_id = input.i32()?;
        if version >= 2 {
            let _is_migrating_zk_broker = input.bool()?;
        }
        let incarnation_id = input.uuid()?;
        let broker_epoch = input.i64()?;
        let endpoints = input.array(|input| {
            let endpoint = BrokerEndpoint {
                name: input.string()?.to_owned(),
                host: input.string()?.to_owned(),
                port: input.u16()?,
                security_protocol: input.i16()?,
            };
            input.skip_tagged_fields()?;
            Ok(endpoint)
        })?;
        input.array(|input| {
            let _name = input.string()?;
            let _lowest = input.i16()?;
            let _highest = input.i16()?;
            input.skip_tagged_fields()
        })?;
        let rack = input.nullable_string()?.map(str::to_owned);
        let fenced = input.bool()?;
        if version >= 1 {
            let _in_controlled_shutdown = input.bool()?;
        }
        let (mut id, mut epoch, mut secondary_dirs) = (None, 0, 0);
        input.tagged_fields(|tag, value| {
            match tag {
                TAG_LOG_DIRS => {
                    let _count = value.unsigned_varint()?;
                    id = (value.remaining() > 0).then(|| value.uuid()).transpose()?;
                }
                TAG_MEMBER_EPOCH => epoch = value.unsigned_varint()?,
                TAG_EXTRA_DIRS => secondary_dirs = value.unsigned_varint()?,
                _ => {}
            }
            Ok(())
        })?;
        Ok(Self {
            broker_id,
            incarnation_id,
            broker_epoch,
            endpoints,
            rack,
            fenced,
            directory: id.map(|id| Directory { id, epoch }),
            secondary_dirs,
        })
    }
}

/// A broker was permanently removed from the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnregisterBrokerRecord {
    pub broker_id: i32,
    /// Epoch of the registration that ends.
    pub broker_epoch: i64,
}

impl_v0_body!(UnregisterBrokerRecord, api_key = 1: broker_id, broker_epoch);
