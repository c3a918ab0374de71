//! Requests and responses between nodes, one per connection.
//!
//! ```text
//! length u32 | request or response as JSON | length u32 | payload
//! ```

use std::io::{self, Read, Write};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::cluster::DeclaredSettings;
use super::handshake::Identity;
use super::socket::PeerSocket;
use crate::connection::ConnectionInfo;

/// Maximum size of the JSON part or the payload.
const MAX_PART_BYTES: usize = 128 << 20;

/// A request from one node to another.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum PeerRequest {
    /// Returns the node's cluster id and bootstrap list.
    State,
    /// Admits a node to the cluster.
    Join { node_id: i32, directory: Uuid },
    /// Registers a broker and its client endpoints.
    Register {
        node_id: i32,
        directory: (Uuid, u32),
        life: Uuid,
        endpoints: Vec<Endpoint>,
        rack: Option<String>,
        /// Number of additional log directories.
        secondary_dirs: u32,
        settings: DeclaredSettings,
    },
    /// Asks the controller for a block of producer ids.
    AllocateProducerIds { node_id: i32 },
    /// Asks a broker for some of its reserved producer ids.
    ShareProducerIds,
    /// Downloads a partition's files from its leader.
    Files { topic_id: Uuid, partition: i32 },
    /// A forwarded client request. The payload is its frame without the size prefix.
    Request(RequestOrigin),
    /// Creates or alters a table.
    Table { topic: String, change: TableChange },
    /// Waits until the node has applied the metadata below this offset.
    Applied { until: i64 },
    /// Returns the node's [disk usage](node::metadata::rebalance::DiskUsage) as a JSON payload.
    DiskUsage,
    /// Returns the partitions led by a third node that the sender cannot reach.
    LedBy { node_id: i32 },
    /// [Relays](super::relay) this connection to a third node.
    Relay { node_id: i32 },
    /// Announces a graceful shutdown of the sender's incarnation `life`.
    Stopping { node_id: i32, life: Uuid },
}

/// The client on whose behalf a request is forwarded.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RequestOrigin {
    /// The listener that the client used; empty (the default) for a broker's own request.
    pub listener: String,
    /// The client's address.
    pub client: String,
    /// `None` for a broker's own request.
    identity: Option<security::Identity>,
}

impl RequestOrigin {
    /// Describes the client of `connection`.
    pub fn on(connection: &ConnectionInfo) -> Self {
        RequestOrigin {
            listener: connection.listener.to_string(),
            client: connection.peer.to_string(),
            identity: Some(connection.identity().clone()),
        }
    }

    /// The client's identity, or a node's for a broker's own request.
    pub fn identity(&self) -> security::Identity {
        self.identity.clone().unwrap_or_else(security::Identity::node)
    }
}

/// A partition that a node leads: see [`Led`](node::peers::Led).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct LedPartition {
    pub(super) partition: (Uuid, i32),
    pub(super) epoch: i32,
    pub(super) in_sync: Box<[i32]>,
    pub(super) indispensable: Box<[i32]>,
}

/// A table change, in the text format of topic settings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum TableChange {
    /// Makes the topic a table that has at least these indexes.
    Define {
        keys: String,
        values: String,
        indexes: String,
        is_given: bool,
    },
    /// Changes settings.
    Alter(Vec<(String, String)>),
    DropIndex(String),
}

/// An advertised listener.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Endpoint {
    pub(super) name: String,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) security_protocol: i16,
}

/// The response to a [`PeerRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum PeerResponse {
    State {
        node_id: i32,
        cluster_id: Option<String>,
        list: String,
        life: Uuid,
    },
    /// The sender was admitted. `first` and `own` are the Raft member ids of the bootstrap node and the sender.
    Joined { cluster_id: String, first: u64, own: u64 },
    /// Success; the change is in the metadata below `applied`. The payload is the response to a forwarded request or,
    /// for [`PeerRequest::Table`], one byte that is 0 if the index did not exist.
    Done { applied: i64 },
    /// The producer ids allocated to the requesting broker.
    ProducerIds(Range<i64>),
    /// The third node is reachable from here and leads these partitions.
    Leads(Vec<LedPartition>),
    /// This node is not the controller. Names the controller if known.
    NotController {
        controller: Option<i32>,
        /// The controller's peer address.
        address: Option<String>,
    },
    /// A permanent error.
    Refused(String),
    /// A retriable error.
    Later(String),
}

/// Sends a request on a newly dialled connection and waits for the response.
pub(super) fn call_peer(
    dialled: io::Result<(PeerSocket, Identity)>,
    (request, body): (&PeerRequest, &[u8]),
    timeout: Duration,
) -> Result<(PeerResponse, Bytes), CallError> {
    let (mut stream, _) = dialled.map_err(CallError::NotSent)?;
    stream
        .socket()
        .set_read_timeout(Some(timeout))
        .map_err(CallError::NotSent)?;
    write(&mut stream, request, body).map_err(CallError::NoResponse)?;
    read(&mut stream).map_err(CallError::NoResponse)
}

#[derive(Debug)]
pub(super) enum CallError {
    /// The request was definitely not delivered.
    NotSent(io::Error),
    /// The request may have been executed.
    NoResponse(io::Error),
}

pub(super) fn write(stream: &mut PeerSocket, message: &impl Serialize, body: &[u8]) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    let mut bytes = Vec::with_capacity(8 + json.len() + body.len());
    for part in [&json[..], body] {
        bytes.extend_from_slice(&(part.len() as u32).to_be_bytes());
        bytes.extend_from_slice(part);
    }
    stream.write_all(&bytes)
}

/// Responds with a retriable error.
pub(super) fn retry_later(stream: &mut PeerSocket, reason: &str) -> io::Result<()> {
    write(stream, &PeerResponse::Later(reason.to_owned()), &[])
}

pub(super) fn read<T: for<'de> Deserialize<'de>>(stream: &mut PeerSocket) -> io::Result<(T, Bytes)> {
    let json = read_part(stream)?;
    Ok((serde_json::from_slice(&json)?, read_part(stream)?))
}

fn read_part(stream: &mut PeerSocket) -> io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_PART_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "message part too large"));
    }
    // Allocate as bytes arrive instead of trusting the declared length.
    let mut part = Vec::new();
    stream.take(length as u64).read_to_end(&mut part)?;
    match part.len() == length {
        true => Ok(part.into()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
