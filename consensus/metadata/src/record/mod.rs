//! Records of `__cluster_metadata`, in the schemas that Apache Kafka's KRaft mode writes.
//!
//! Invariant: [`Record::decode`] never panics, and allocates at most a small multiple of its input size. The output of
//! [`Record::encode`] decodes to an equal record.
//!
//! One record is the value of one log record (the key is null):
//!
//! ```text
//! frame version  unsigned varint   1
//! api key        unsigned varint   which record, see `Record`
//! version        unsigned varint   version of its schema
//! body           fields in the schema's order, flexible encoding (KIP-482), tagged fields last
//! ```
//!
//! Sources: KIP-631, Kafka's `MetadataRecordSerde` and `metadata/src/main/resources/common/metadata/*.json`.

mod acl;
mod broker;
mod client_quota;
mod config;
mod credential;
mod delegation_token;
mod feature;
mod partition;
mod producer_ids;
mod snapshot_part;
mod topic;
mod wire;

#[cfg(test)]
pub(crate) mod tests;

use bytes::{Bytes, BytesMut};
use storage::kafka_encoding::{DecodeError, Reader, Writer};

pub use acl::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};
pub use broker::{BrokerEndpoint, Directory, RegisterBrokerRecord, UnregisterBrokerRecord};
pub use client_quota::{ClientQuotaRecord, EntityPart};
pub use config::ConfigRecord;
pub use credential::{RemoveUserScramCredentialRecord, UserScramCredentialRecord};
pub use delegation_token::{DelegationTokenRecord, RemoveDelegationTokenRecord};
pub use feature::FeatureLevelRecord;
pub use partition::{PartitionChangeRecord, PartitionRecord, Renewal, eligible_leaders};
pub use producer_ids::ProducerIdsRecord;
pub use snapshot_part::SnapshotPart;
pub use storage::kafka_encoding::MAX_STRING_LEN;
pub use topic::{RemoveTopicRecord, TopicRecord};

use super::image::ResourceType;

/// The only frame version. Its header is the api key and version.
const FRAME_VERSION: u32 = 1;

/// One change of the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A broker registered, or its registration changed (api key 0).
    RegisterBroker(RegisterBrokerRecord),
    /// A broker left (api key 1).
    UnregisterBroker(UnregisterBrokerRecord),
    /// A topic was created; its partitions follow in the same batch (api key 2).
    Topic(TopicRecord),
    /// A partition was created (api key 3).
    Partition(PartitionRecord),
    /// A configuration value was set or removed (api key 4).
    Config(ConfigRecord),
    /// A partition's replicas or leader changed (api key 5).
    PartitionChange(PartitionChangeRecord),
    /// A topic, its partitions and its configuration were removed (api key 9).
    RemoveTopic(RemoveTopicRecord),
    /// The finalized level of a feature (api key 12).
    FeatureLevel(FeatureLevelRecord),
    /// A block of producer ids was allocated (api key 15).
    ProducerIds(ProducerIdsRecord),
    /// Nothing changed (api key 20).
    NoOp,
    /// A delegation token was created or renewed (api key 10).
    DelegationToken(DelegationTokenRecord),
    /// A user's password was set (api key 11).
    UserScramCredential(UserScramCredentialRecord),
    /// A quota was set or removed (api key 14).
    ClientQuota(ClientQuotaRecord),
    /// An ACL was created (api key 18).
    AccessControlEntry(AccessControlEntryRecord),
    /// An ACL was removed (api key 19).
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord),
    /// A user's password was removed (api key 22).
    RemoveUserScramCredential(RemoveUserScramCredentialRecord),
    /// A delegation token was removed (api key 26).
    RemoveDelegationToken(RemoveDelegationTokenRecord),
}

/// Why a record cannot be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("malformed metadata record: {0}")]
    Malformed(#[from] DecodeError),
    /// The frame version is not 1.
    #[error("metadata record has frame version {found}, expected {FRAME_VERSION}")]
    UnknownFrame { found: u32 },
    /// The api key is unknown, or Weir does not apply that record type.
    #[error("metadata record has unknown type {found}")]
    UnknownType {
        /// Api key that was found.
        found: u32,
    },
    /// The record's schema has no such version.
    #[error("metadata record of type {api_key} has unknown version {found}, the highest known is {highest}")]
    UnknownVersion {
        api_key: u32,
        found: u32,
        /// Highest known version.
        highest: u32,
    },
    /// A string longer than [`MAX_STRING_LEN`].
    #[error("metadata record holds a string of {len} bytes, at most {MAX_STRING_LEN} are allowed")]
    StringTooLong {
        /// Length in bytes.
        len: usize,
    },
    /// Bytes follow the last field.
    #[error("metadata record of type {api_key} has {count} trailing bytes")]
    TrailingBytes { api_key: u32, count: usize },
}

/// The api key, schema versions and codec of a record type.
trait Body: Sized {
    const API_KEY: u32;
    const WRITE_VERSION: u32;
    const HIGHEST_VERSION: u32;
    fn write(&self, out: &mut Writer) -> Result<(), RecordError>;
    fn read(input: &mut Reader<'_>, version: u32) -> Result<Self, RecordError>;
}

/// The body of a `NoOpRecord`: no field.
struct NoOp;

wire::impl_v0_body!(NoOp, api_key = 20:);

impl Record {
    /// Sets a resource's configuration property, or removes it if `value` is `None`.
    pub fn config(kind: ResourceType, resource: &str, name: &str, value: Option<&String>) -> Self {
        Record::Config(ConfigRecord {
            resource_type: kind.code(),
            resource_name: resource.to_owned(),
            name: name.to_owned(),
            value: value.cloned(),
        })
    }

    /// Whether the record is about users, tokens, ACLs or quotas.
    pub fn is_of_security(&self) -> bool {
        matches!(
            self,
            Record::DelegationToken(_)
                | Record::UserScramCredential(_)
                | Record::ClientQuota(_)
                | Record::AccessControlEntry(_)
                | Record::RemoveAccessControlEntry(_)
                | Record::RemoveUserScramCredential(_)
                | Record::RemoveDelegationToken(_)
        )
    }

    /// Encodes the value of the log record. Fails only if a string is too long, which decisions reject beforehand.
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        let mut out = Writer::new(BytesMut::new(), true);
        match self {
            Record::RegisterBroker(body) => write_frame(body, &mut out)?,
            Record::UnregisterBroker(body) => write_frame(body, &mut out)?,
            Record::Topic(body) => write_frame(body, &mut out)?,
            Record::Partition(body) => write_frame(body, &mut out)?,
            Record::Config(body) => write_frame(body, &mut out)?,
            Record::PartitionChange(body) => write_frame(body, &mut out)?,
            Record::RemoveTopic(body) => write_frame(body, &mut out)?,
            Record::FeatureLevel(body) => write_frame(body, &mut out)?,
            Record::ProducerIds(body) => write_frame(body, &mut out)?,
            Record::NoOp => write_frame(&NoOp, &mut out)?,
            Record::DelegationToken(body) => write_frame(body, &mut out)?,
            Record::UserScramCredential(body) => write_frame(body, &mut out)?,
            Record::ClientQuota(body) => write_frame(body, &mut out)?,
            Record::AccessControlEntry(body) => write_frame(body, &mut out)?,
            Record::RemoveAccessControlEntry(body) => write_frame(body, &mut out)?,
            Record::RemoveUserScramCredential(body) => write_frame(body, &mut out)?,
            Record::RemoveDelegationToken(body) => write_frame(body, &mut out)?,
        }
        Ok(out.bytes.freeze())
    }

    /// Reads the value of one log record. Tagged fields that are not applied here are skipped.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut input = Reader::new(bytes, true);
        let found = input.unsigned_varint()?;
        if found != FRAME_VERSION {
            return Err(RecordError::UnknownFrame { found });
        }
        let api_key = input.unsigned_varint()?;
        let version = input.unsigned_varint()?;
        let record = match api_key {
            RegisterBrokerRecord::API_KEY => Record::RegisterBroker(read_body(&mut input, version)?),
            UnregisterBrokerRecord::API_KEY => Record::UnregisterBroker(read_body(&mut input, version)?),
            TopicRecord::API_KEY => Record::Topic(read_body(&mut input, version)?),
            PartitionRecord::API_KEY => Record::Partition(read_body(&mut input, version)?),
            ConfigRecord::API_KEY => Record::Config(read_body(&mut input, version)?),
            PartitionChangeRecord::API_KEY => Record::PartitionChange(read_body(&mut input, version)?),
            RemoveTopicRecord::API_KEY => Record::RemoveTopic(read_body(&mut input, version)?),
            FeatureLevelRecord::API_KEY => Record::FeatureLevel(read_body(&mut input, version)?),
            ProducerIdsRecord::API_KEY => Record::ProducerIds(read_body(&mut input, version)?),
            DelegationTokenRecord::API_KEY => Record::DelegationToken(read_body(&mut input, version)?),
            UserScramCredentialRecord::API_KEY => Record::UserScramCredential(read_body(&mut input, version)?),
            ClientQuotaRecord::API_KEY => Record::ClientQuota(read_body(&mut input, version)?),
            AccessControlEntryRecord::API_KEY => Record::AccessControlEntry(read_body(&mut input, version)?),
            RemoveAccessControlEntryRecord::API_KEY => {
                Record::RemoveAccessControlEntry(read_body(&mut input, version)?)
            }
            RemoveUserScramCredentialRecord::API_KEY => {
                Record::RemoveUserScramCredential(read_body(&mut input, version)?)
            }
            RemoveDelegationTokenRecord::API_KEY => Record::RemoveDelegationToken(read_body(&mut input, version)?),
            NoOp::API_KEY => {
                let NoOp = read_body(&mut input, version)?;
                Record::NoOp
            }
            found => return Err(RecordError::UnknownType { found }),
        };
        match input.remaining() {
            0 => Ok(record),
            count => Err(RecordError::TrailingBytes { api_key, count }),
        }
    }
}

fn write_frame<B: Body>(body: &B, out: &mut Writer) -> Result<(), RecordError> {
    out.unsigned_varint(FRAME_VERSION);
    out.unsigned_varint(B::API_KEY);
    out.unsigned_varint(B::WRITE_VERSION);
    body.write(out)
}

fn read_body<B: Body>(input: &mut Reader<'_>, version: u32) -> Result<B, RecordError> {
    if version > B::HIGHEST_VERSION {
        return Err(RecordError::UnknownVersion {
            api_key: B::API_KEY,
            found: version,
            highest: B::HIGHEST_VERSION,
        });
    }
    B::read(input, version)
}
