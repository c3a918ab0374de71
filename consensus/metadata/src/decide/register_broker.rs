//! A node comes: its directory is admitted, and its broker registers when it starts.

use uuid::Uuid;

use super::{Refusal, RefusalKind, seeding};
use crate::Decision;
use crate::features::SUPPORTED;
use crate::image::{Broker, Image};
use crate::record::{BrokerEndpoint, Directory, Record};

/// What a broker says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// Its `node.id`.
    pub node_id: i32,
    /// A random id of the life of its process.
    pub incarnation_id: Uuid,
    /// The addresses at which clients reach it, one per listener, ports as they were bound.
    pub endpoints: Vec<BrokerEndpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
}

/// Registers a broker, unfenced, and answers the epoch of its registration. Nothing is written if it stands there as it
/// is already: an ordinary restart adds no record. A new cluster begins with every feature at its highest level. The record's epoch is the offset that it will get.
pub fn register_broker(image: &Image, registration: &Registration) -> Decision<i64> {
    register_with_dirs(image, registration, 0)
}

/// The same for one of several nodes that has so many `log.dirs` beside its first.
pub fn register_with_dirs(image: &Image, registration: &Registration, further_dirs: u32) -> Decision<i64> {
    let known = image.broker(registration.node_id);
    let is_as_before =
        |known: &&Broker| known.endpoints == registration.endpoints && known.rack == registration.rack && !known.fenced;
    if let Some(known) = known.filter(is_as_before).filter(|it| it.further_dirs == further_dirs) {
        return Decision::new(first_features(image).collect(), known.epoch);
    }
    let broker = Broker {
        id: registration.node_id,
        epoch: image.offset() + 1,
        incarnation_id: registration.incarnation_id,
        endpoints: registration.endpoints.clone(),
        rack: registration.rack.clone(),
        fenced: false,
        directory: known.and_then(|known| known.directory),
        further_dirs,
    };
    let mut records = vec![broker.record()];
    records.extend(first_features(image));
    Decision::new(records, broker.epoch)
}

/// Admits a node's data directory to the cluster, and answers by which epoch the metadata's group knows its replica. A directory
/// that is admitted already is answered the same again. One that comes in the place of a lost one gets the replicas that were there.
pub fn admit(image: &Image, node_id: i32, directory: Uuid) -> Decision<Result<Directory, Refusal>> {
    let answer = Decision::without_records;
    match image.broker(node_id) {
        Some(known) if known.directory.is_some_and(|known| known.id == directory) => {
            return answer(Ok(known.directory.expect("just seen")));
        }
        Some(known) if known.directory.is_some_and(|known| known.is_given_up()) => {}
        Some(_) => {
            return answer(Err(Refusal::new(
                RefusalKind::ReplicaAssignment,
                is_known_with_other(node_id),
            )));
        }
        None => {}
    }
    let seeded = match seeding::check_directory(image, node_id, directory) {
        Ok(seeded) => seeded,
        Err(reason) => return answer(Err(Refusal::new(RefusalKind::ReplicaAssignment, reason))),
    };
    let epoch = image.offset() + 1;
    let directory = Directory {
        id: directory,
        // 0 is the founder's.
        epoch: u32::try_from(epoch + 1).unwrap_or(u32::MAX),
    };
    let broker = Broker {
        id: node_id,
        epoch,
        incarnation_id: Uuid::nil(),
        endpoints: Vec::new(),
        rack: None,
        // Until it registers.
        fenced: true,
        directory: Some(directory),
        further_dirs: 0,
    };
    Decision::new([broker.record()].into_iter().chain(seeded).collect(), Ok(directory))
}

/// Why a node with this data directory does not belong to the cluster any more; `None` where it does, as far as this image knows. One that
/// was admitted later than what the image knows does.
pub fn is_out(image: &Image, node_id: i32, directory: Directory) -> Option<String> {
    let Some(known) = image.broker(node_id) else {
        return Some(format!(
            "node {node_id} was removed from the cluster: to rejoin, start it with an empty --data-dir"
        ));
    };
    let is_older = |known: &Directory| known.id != directory.id && directory.epoch <= known.epoch;
    match known.directory.filter(is_older)? {
        known if known.is_given_up() => Some(format!(
            "the data directory of node {node_id} was declared lost: start the node with an empty one, which takes over its replicas"
        )),
        _ => Some(is_known_with_other(node_id)),
    }
}

fn is_known_with_other(node_id: i32) -> String {
    format!(
        "node {node_id} is registered with a different data directory: start it with that one. If that disk is lost, stop the \
         node, run `weir cluster replace {node_id}`, and start it with an empty directory"
    )
}

/// A broker that was not heard for too long is fenced: it gets no new replicas, and clients do not see it, until it is heard again.
pub fn set_fenced(image: &Image, node_id: i32, fenced: bool) -> Decision<()> {
    let known = image.broker(node_id).filter(|known| known.fenced != fenced);
    let fenced = known.map(|known| Broker {
        fenced,
        ..known.clone()
    });
    fenced.iter().map(Broker::record).collect()
}

/// The founder of a cluster of several notes its own directory, which needs no epoch.
pub fn note_founder(image: &Image, node_id: i32, directory: Uuid) -> Decision<()> {
    let known = image.broker(node_id).filter(|known| known.directory.is_none());
    let noted = known.map(|known| Broker {
        directory: Some(Directory {
            id: directory,
            epoch: consensus::FOUNDER,
        }),
        ..known.clone()
    });
    noted.iter().map(Broker::record).collect()
}

/// The records that give a new cluster's features their levels. Those of an older one stay until somebody raises them.
fn first_features(image: &Image) -> impl Iterator<Item = Record> {
    let is_new = image.features().next().is_none();
    let unset = SUPPORTED.iter().filter(move |_| is_new);
    unset.map(|feature| feature.at_max())
}
