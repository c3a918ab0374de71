//! Stores a node's roles and bootstrap list in the metadata: see [`Declaration`].

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use node::metadata::Decision;
use node::metadata::decide::{Registration, register_with_dirs};
use node::metadata::image::{Image, Roles};
use node::metadata::quorum::Declaration;
use serde::{Deserialize, Serialize};

use super::Cluster;

/// A [`Declaration`] in a registration request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::peers) struct DeclaredSettings {
    roles: String,
    list: BTreeSet<String>,
    topic_defaults: Vec<(String, i64)>,
}

impl From<&Declaration> for DeclaredSettings {
    fn from(declaration: &Declaration) -> Self {
        DeclaredSettings {
            roles: declaration.roles.name().to_owned(),
            list: declaration.list.clone(),
            topic_defaults: declaration.topic_defaults.clone(),
        }
    }
}

impl From<DeclaredSettings> for Declaration {
    fn from(settings: DeclaredSettings) -> Self {
        let mut declaration = Declaration::new(Roles::named(&settings.roles));
        (declaration.list, declaration.topic_defaults) = (settings.list, settings.topic_defaults);
        declaration
    }
}

impl Cluster {
    /// This node's declared settings. A broker in the bootstrap list, by address or id, is also a controller.
    pub(super) fn declaration(&self) -> Declaration {
        let mut declaration = self.config.declaration.clone();
        if declaration.roles == Roles::Broker && self.is_listed.load(Ordering::Relaxed) {
            declaration.roles = Roles::Combined;
        }
        declaration
    }
}

/// Registers a node and stores its declared settings in the same batch.
pub(super) fn register(
    image: &Image,
    registration: &Registration,
    secondary_dirs: u32,
    declaration: &Declaration,
) -> Decision<Result<(), String>> {
    let node_id = registration.node_id;
    if declaration.roles == Roles::Controller
        && let Some(reason) = controller_only_error(image, node_id)
    {
        return Decision::without_records(Err(reason));
    }
    let mut records = register_with_dirs(image, registration, secondary_dirs).records;
    records.extend(declaration.records(image, node_id));
    Decision {
        records,
        response: Ok(()),
    }
}

/// Why a node cannot give up the broker role.
pub(super) fn controller_only_error(image: &Image, node_id: i32) -> Option<String> {
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let held = partitions.filter(|it| it.replicas.contains(&node_id)).count();
    (held > 0).then(|| {
        format!(
            "node {node_id} has replicas of {held} partitions, so it cannot be controller-only: start it with \
             process.roles=broker,controller, and run `weir cluster drain {node_id}` first"
        )
    })
}
