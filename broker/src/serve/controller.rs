//! The controller role of a node: its listener for Kafka's admin clients, and the file that `kafka-metadata-quorum` reads.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use node::{META, Node, topic_id};
use weir_config::BrokerConfig;
use weir_network::authentication::reload::Authenticators;
use weir_network::connection::Service;
use weir_network::peers::Cluster;
use weir_network::server::Server;

/// Kafka's file with the ids of a data directory.
const KAFKA_META: &str = "meta.properties";

/// Whether the data directory was created by a standalone broker and has not joined a cluster.
pub(super) fn has_standalone_data(config: &BrokerConfig) -> bool {
    // The file is plain text in an encrypted directory too.
    let text = fs::read_to_string(config.data_dir.join(META));
    let is_cluster_key = |line: &str| line.starts_with("metadata.own=") || line.starts_with("joining=");
    text.is_ok_and(|text| !text.lines().any(is_cluster_key))
}

/// Serves admin clients on the peer port, if the node has a controller listener.
pub(super) fn serve(
    config: &BrokerConfig,
    cluster: &Cluster,
    server: &Arc<Server<impl Service>>,
    authenticators: &Authenticators,
) {
    let listener = config.listeners.controller.as_ref();
    if let Some(authenticator) = listener.and_then(|listener| authenticators.of(&listener.name)) {
        cluster.serve_admin_clients(server.controller_listener(authenticator.clone()));
    }
}

/// Writes `meta.properties`, from which `add-controller` takes the directory id. The tool requires an explicit controller role, so other
/// nodes get no such file. Weir never reads it.
pub(super) fn write_kafka_meta(config: &BrokerConfig, node: &Node) {
    let meta = node.meta();
    let has_role = config
        .settings()
        .list("process.roles")
        .iter()
        .any(|role| role == "controller");
    let Some(membership) = meta.place.filter(|_| has_role) else {
        return;
    };
    let text = format!(
        "# Written by Weir for kafka-metadata-quorum. Apache Kafka cannot use this directory.\nversion=1\ncluster.id={}\nnode.id={}\n\
         directory.id={}\n",
        meta.cluster_id,
        meta.node_id,
        topic_id::encode(membership.directory)
    );
    let path = config.data_dir.join(KAFKA_META);
    if let Err(error) = write_unless_kafka_owned(&path, &text) {
        tracing::warn!(%error, path = %path.display(), "cannot write the file that `kafka-metadata-quorum add-controller` needs");
    }
}

/// Never overwrites a file written by Kafka. No fsync is needed, because every start repairs the file.
fn write_unless_kafka_owned(path: &Path, text: &str) -> io::Result<()> {
    match fs::read(path) {
        Ok(found) if found == text.as_bytes() => Ok(()),
        Ok(found) if found.first().is_some_and(|first| *first != 0) && !found.starts_with(b"# Written by Weir") => {
            Err(io::ErrorKind::AlreadyExists.into())
        }
        _ => fs::File::create(path)?.write_all(text.as_bytes()),
    }
}
