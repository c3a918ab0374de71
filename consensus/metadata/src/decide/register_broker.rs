//! Joining the cluster: a node's data directory is admitted once, and its broker registers at each startup.

use uuid::Uuid;

use super::{Refusal, RefusalKind, seeding};
use crate::Decision;
use crate::features::{FINALIZED_METADATA_VERSION, METADATA_VERSION, SUPPORTED};
use crate::image::{Broker, Image};
use crate::record::{BrokerEndpoint, Directory, Record};

/// A broker's registration request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    pub node_id: i32,
    /// Random for each process start.
    pub incarnation_id: Uuid,
    /// The advertised address of each listener, with the port that was actually bound.
    pub endpoints: Vec<BrokerEndpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
}

/// Registers and unfences a broker, and returns its broker epoch, which is the record's offset. An unchanged
/// registration, as after an ordinary restart, writes nothing. The first registration also sets the feature levels.
pub fn register_broker(image: &Image, registration: &Registration) -> Decision<i64> {
    register_with_dirs(image, registration, 0)
}

/// Like [`register_broker`], for a cluster node with `secondary_dirs` additional `log.dirs`.
pub fn register_with_dirs(image: &Image, registration: &Registration, secondary_dirs: u32) -> Decision<i64> {
    let known = image.broker(registration.node_id);
    let is_unchanged =
        |known: &&Broker| known.endpoints == registration.endpoints && known.rack == registration.rack && !known.fenced;
    if let Some(known) = known
        .filter(is_unchanged)
        .filter(|it| it.secondary_dirs == secondary_dirs)
    {
        return Decision::new(initial_features(image).collect(), known.epoch);
    }
    let broker = Broker {
        id: registration.node_id,
        epoch: image.offset() + 1,
        incarnation_id: registration.incarnation_id,
        endpoints: registration.endpoints.clone(),
        rack: registration.rack.clone(),
        fenced: false,
        directory: known.and_then(|known| known.directory),
        secondary_dirs,
    };
    let mut records = vec![broker.record()];
    records.extend(initial_features(image));
    Decision::new(records, broker.epoch)
}

/// Admits a node's data directory to the cluster, and returns its replica epoch in the metadata group. Idempotent. A
/// directory that replaces a lost one inherits its replicas.
pub fn admit(image: &Image, node_id: i32, directory: Uuid) -> Decision<Result<Directory, Refusal>> {
    let reject = |reason| Decision::without_records(Err(Refusal::new(RefusalKind::ReplicaAssignment, reason)));
    match image.broker(node_id).map(|broker| broker.directory) {
        Some(Some(known)) if known.id == directory => return Decision::without_records(Ok(known)),
        Some(Some(known)) if known.is_abandoned() => {}
        Some(_) => return reject(directory_mismatch(node_id)),
        None => {}
    }
    let seeded = match seeding::check_directory(image, node_id, directory) {
        Ok(seeded) => seeded,
        Err(reason) => return reject(reason),
    };
    let epoch = image.offset() + 1;
    let directory = Directory {
        id: directory,
        // Epoch 0 is reserved for the bootstrap node.
        epoch: u32::try_from(epoch + 1).unwrap_or(u32::MAX),
    };
    let broker = Broker {
        id: node_id,
        epoch,
        incarnation_id: Uuid::nil(),
        endpoints: Vec::new(),
        rack: None,
        // Fenced until the broker registers.
        fenced: true,
        directory: Some(directory),
        secondary_dirs: 0,
    };
    Decision::new([broker.record()].into_iter().chain(seeded).collect(), Ok(directory))
}

/// Returns the reason if this data directory no longer belongs to the cluster. A replacement directory that is newer
/// than the image is accepted.
pub fn is_out(image: &Image, node_id: i32, directory: Directory) -> Option<String> {
    let Some(known) = image.broker(node_id) else {
        return Some(format!(
            "node {node_id} was removed from the cluster: to rejoin, start it with an empty --data-dir"
        ));
    };
    let is_older = |known: &Directory| known.id != directory.id && directory.epoch <= known.epoch;
    match known.directory.filter(is_older)? {
        known if known.is_abandoned() => Some(format!(
            "the data directory of node {node_id} was declared lost: start the node with an empty one, which takes over its replicas"
        )),
        _ => Some(directory_mismatch(node_id)),
    }
}

fn directory_mismatch(node_id: i32) -> String {
    format!(
        "node {node_id} is registered with a different data directory: start it with that one. If that disk is lost, stop the \
         node, run `weir cluster replace {node_id}`, and start it with an empty directory"
    )
}

/// Fences a broker whose heartbeats have stopped, or unfences it. A fenced broker gets no new replicas and is hidden
/// from clients.
pub fn set_fenced(image: &Image, node_id: i32, fenced: bool) -> Decision<()> {
    let known = image.broker(node_id).filter(|known| known.fenced != fenced);
    let fenced = known.map(|known| Broker {
        fenced,
        ..known.clone()
    });
    fenced.iter().map(Broker::record).collect()
}

/// Records the data directory of a multi-node cluster's bootstrap node, with epoch 0.
pub fn record_bootstrap_node(image: &Image, node_id: i32, directory: Uuid) -> Decision<()> {
    let known = image.broker(node_id).filter(|known| known.directory.is_none());
    let updated = known.map(|known| Broker {
        directory: Some(Directory {
            id: directory,
            epoch: consensus::FOUNDER,
        }),
        ..known.clone()
    });
    updated.iter().map(Broker::record).collect()
}

/// The records that raise every feature to its highest level, in a new cluster and in one whose upgrade was never finalized.
/// They apply once, because `metadata.version` cannot be lowered again. So the levels that an operator lowers later stay.
fn initial_features(image: &Image) -> impl Iterator<Item = Record> {
    let is_due = image.feature_level(METADATA_VERSION) < FINALIZED_METADATA_VERSION;
    SUPPORTED.iter().filter(move |_| is_due).map(|feature| feature.at_max())
}
