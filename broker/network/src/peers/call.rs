//! Requests and responses between nodes, one per connection.
//!
//! ```text
//! length u32 | question or answer as JSON | length u32 | bytes that belong to it
//! ```

use std::io::{self, Read, Write};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::cluster::DeclaredSettings;
use super::handshake::Identity;
use super::socket::Wire;
use crate::connection::ConnectionInfo;

/// The most bytes of a part.
const MAX_PART: usize = 128 << 20;

/// A request from one node to another.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum PeerRequest {
    /// Whether it belongs to a cluster, and which list it was given.
    State,
    /// To be admitted.
    Join { node_id: i32, directory: Uuid },
    /// To be registered, with the addresses for clients.
    Register {
        node_id: i32,
        directory: (Uuid, u32),
        life: Uuid,
        endpoints: Vec<Endpoint>,
        rack: Option<String>,
        /// Releases before do not say, and have none.
        #[serde(default)]
        further_dirs: u32,
        /// Earlier releases neither send nor read it.
        #[serde(default)]
        settings: Option<DeclaredSettings>,
    },
    /// Another request, which an earlier release must not carry out. It hangs up on this one.
    OfLevel2(Box<PeerRequest>),
    /// To allocate a block of producer ids for a broker, as the controller. Level 2 of `weir.version`.
    AllocateProducerIds { node_id: i32 },
    /// To give up a part of its reserve of producer ids. Level 2 of `weir.version`.
    ShareProducerIds,
    /// The files of a partition that the node leads.
    Files { topic_id: Uuid, partition: i32 },
    /// A client's request, which follows: its frame without the size.
    Request(RequestOrigin),
    /// To change a topic that is a table, or becomes one.
    Table { topic: String, change: TableChange },
    /// To answer once it has applied the metadata below this offset.
    Applied { until: i64 },
    /// Its [disk usage](node::metadata::rebalance::DiskUsage), which follows the response as JSON. Needs level 2 of `weir.version`.
    DiskUsage,
    /// What a third node leads, which who asks does not hear.
    LedBy { node_id: i32 },
    /// To [relay](super::relay) this connection to a third node. Earlier releases hang up.
    Relay { node_id: i32 },
    /// To note that this process of the node that asks is stopping in order. Earlier releases hang up.
    Stopping { node_id: i32, life: Uuid },
}

/// The client on whose behalf a request is forwarded.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RequestOrigin {
    /// The listener that it came by; empty for a broker's own, as by default.
    pub listener: String,
    /// The client's address.
    pub client: String,
    /// Who the client is. Releases that knew nobody do not say it.
    #[serde(default)]
    identity: Option<security::Identity>,
}

impl RequestOrigin {
    /// The client of a connection.
    pub fn on(connection: &ConnectionInfo) -> Self {
        RequestOrigin {
            listener: connection.listener.to_string(),
            client: connection.peer.to_string(),
            identity: Some(connection.identity().clone()),
        }
    }

    /// Who it is.
    pub fn identity(&self) -> security::Identity {
        match &self.identity {
            Some(identity) => identity.clone(),
            None if self.listener.is_empty() => security::Identity::node(),
            None => security::Identity::anonymous(),
        }
    }
}

/// A partition that a node leads: see [`Led`](node::peers::Led).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Lead {
    pub(super) partition: (Uuid, i32),
    pub(super) epoch: i32,
    pub(super) in_sync: Box<[i32]>,
    pub(super) indispensable: Box<[i32]>,
}

/// What is made of such a topic, as its settings say it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum TableChange {
    /// It is a table, with these indexes among its own.
    Define {
        keys: String,
        values: String,
        indexes: String,
        is_given: bool,
    },
    /// It has other settings.
    Alter(Vec<(String, String)>),
    /// It lacks an index.
    DropIndex(String),
}

/// An address for clients.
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
    /// Who asked has a place in the cluster now.
    Joined { cluster_id: String, first: u64, own: u64 },
    /// It is done, and stands in the metadata below this offset. The answer to a request follows; to [`PeerRequest::Table`] it is a byte, and 0
    /// where there was no such index.
    Done { applied: i64 },
    /// These producer ids now belong to the broker that asked.
    ProducerIds(Range<i64>),
    /// That node is heard here, and leads these.
    Leads(Vec<Lead>),
    /// Another node decides, this one if it is known.
    NotController {
        controller: Option<i32>,
        /// Its peer address. Earlier releases do not send it.
        #[serde(default)]
        address: Option<String>,
    },
    /// It cannot be, and will not be.
    Refused(String),
    /// Not now.
    Later(String),
}

/// Asks on a new connection for a call, and waits for the answer.
pub(super) fn ask(
    dialled: io::Result<(Wire, Identity)>,
    (question, body): (&PeerRequest, &[u8]),
    patience: Duration,
) -> Result<(PeerResponse, Bytes), CallError> {
    let (mut stream, _) = dialled.map_err(CallError::NotAsked)?;
    stream
        .socket()
        .set_read_timeout(Some(patience))
        .map_err(CallError::NotAsked)?;
    write(&mut stream, question, body).map_err(CallError::NotAnswered)?;
    read(&mut stream).map_err(CallError::NotAnswered)
}

/// Why there is no answer.
#[derive(Debug)]
pub(super) enum CallError {
    /// The question has surely not arrived.
    NotAsked(io::Error),
    /// It may have.
    NotAnswered(io::Error),
}

pub(super) fn write(stream: &mut Wire, what: &impl Serialize, body: &[u8]) -> io::Result<()> {
    let json = serde_json::to_vec(what)?;
    let mut bytes = Vec::with_capacity(8 + json.len() + body.len());
    for part in [&json[..], body] {
        bytes.extend_from_slice(&(part.len() as u32).to_be_bytes());
        bytes.extend_from_slice(part);
    }
    stream.write_all(&bytes)
}

pub(super) fn read<T: for<'de> Deserialize<'de>>(stream: &mut Wire) -> io::Result<(T, Bytes)> {
    let json = read_part(stream)?;
    Ok((serde_json::from_slice(&json)?, read_part(stream)?))
}

fn read_part(stream: &mut Wire) -> io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_PART {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "message part too large"));
    }
    // It grows with what arrives, not with what is claimed.
    let mut part = Vec::new();
    stream.take(length as u64).read_to_end(&mut part)?;
    match part.len() == length {
        true => Ok(part.into()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
