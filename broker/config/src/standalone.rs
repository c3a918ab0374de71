//! Detects a standalone broker whose settings were meant for a multi-broker cluster.
//!
//! Brokers with such settings would each form a separate cluster and split their clients' data. So clear evidence
//! prevents startup on a new data directory. Weaker hints, and existing directories, cause only a warning.

use std::net::IpAddr;

use super::HostPort;
use super::settings::Settings;

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const ZOOKEEPER: &str = "zookeeper.connect";
/// Settings that are above 1 only if there are several brokers.
const REPLICA_COUNTS: [&str; 2] = ["default.replication.factor", "min.insync.replicas"];

/// Resolves a host name to those of its addresses that belong to this machine.
pub(super) type LocalAddresses<'a> = &'a dyn Fn(&str) -> Vec<IpAddr>;

/// Returns why a new broker must not start standalone with these settings, if so.
pub(super) fn startup_error(settings: &Settings, node_id: i32, local: LocalAddresses<'_>) -> Option<String> {
    let (name, evidence) = match (&settings.list(VOTERS)[..], &settings.list(BOOTSTRAP)[..]) {
        ([voter, ..], _) if !has_id(voter, node_id) => {
            (VOTERS, format!("names only {voter}, and this is node {node_id}"))
        }
        ([], [server, ..]) if is_another_node(settings, node_id, &server.parse().ok()?, local) => {
            (BOOTSTRAP, format!("names only {server}, which is another node"))
        }
        ([], []) => (ZOOKEEPER, shared_zookeeper_evidence(settings, node_id)?),
        _ => return None,
    };
    Some(format!(
        "{}: {name} {evidence}. This broker would form a separate cluster. For one cluster, give every broker the same list of all \
         brokers: {VOTERS}=1@HOST1:9093,2@HOST2:9093,3@HOST3:9093 (--cluster). For a single broker, remove the setting or add `--set \
         {name}=`",
        settings.origin(name)
    ))
}

/// Whether `server` is the address of another node, judging by this node's listeners. A single entry in the controller
/// list need not be: Kafka's sample configuration lists the node itself.
fn is_another_node(settings: &Settings, node_id: i32, server: &HostPort, local: LocalAddresses<'_>) -> bool {
    let (here, advertised) = (local(&server.host), addresses(&settings.list("advertised.listeners")));
    let is_this_machine = !here.is_empty() || advertised.iter().any(|own| own.host == server.host);
    // Ids 0 and 1 suggest a single-broker sample. It must still start if its listener ports were changed and its
    // controller list was not.
    if is_this_machine && node_id <= 1 {
        return false;
    }
    let hidden = settings.hidden().iter().filter(|it| it.name == "listeners");
    let mut listeners = settings.list("listeners");
    listeners.extend(hidden.flat_map(|it| it.value.split(',').map(str::to_owned)));
    listeners.extend(settings.text("weir.peer.listen"));
    let is_at = |own: &HostPort| match own.host.as_str() {
        "" | "0.0.0.0" | "::" | "[::]" => is_this_machine,
        host => host == server.host || local(host).iter().any(|address| here.contains(address)),
    };
    !addresses(&listeners)
        .iter()
        .any(|own| own.port == server.port && is_at(own))
}

fn addresses(listeners: &[String]) -> Vec<HostPort> {
    let address = |listener: &String| listener.rsplit("://").next()?.trim().parse().ok();
    listeners.iter().filter_map(address).collect()
}

/// Evidence that other brokers share the ZooKeeper. Kafka's old single-broker samples have one ZooKeeper and broker id
/// 0 or 1.
fn shared_zookeeper_evidence(settings: &Settings, node_id: i32) -> Option<String> {
    let zookeepers = settings.text(ZOOKEEPER).filter(|text| !text.is_empty())?;
    let evidence = match REPLICA_COUNTS.into_iter().find(|name| settings.int(name) > 1) {
        _ if node_id > 1 => format!("this is node {node_id}"),
        _ if zookeepers.contains(',') => "it names an ensemble".to_owned(),
        name => format!("{} is above 1", name?),
    };
    Some(format!(
        "is not used by Weir, and there seem to be other brokers: {evidence}"
    ))
}

/// Warnings about settings that suggest a multi-broker cluster.
pub(super) fn warnings(settings: &Settings, node_id: i32) -> Vec<String> {
    let roles = settings.list("process.roles");
    let voters = settings.list(VOTERS);
    let zookeepers = settings.text(ZOOKEEPER).unwrap_or_default();
    let hints = [
        (
            "process.roles",
            !roles.is_empty() && !roles.iter().any(|role| role == "controller"),
        ),
        (
            "controller.quorum.auto.join.enable",
            settings.bool("controller.quorum.auto.join.enable"),
        ),
        (
            VOTERS,
            !voters.is_empty() && !voters.iter().any(|voter| has_id(voter, node_id)),
        ),
        (ZOOKEEPER, zookeepers.contains(',')),
    ];
    let factor = settings.int("default.replication.factor");
    let too_many = (factor > 1).then(|| {
        format!(
            "{}: default.replication.factor is {factor}, but there is only one broker: creating a topic with the default factor will \
             fail. Set it to 1",
            settings.origin("default.replication.factor")
        )
    });
    let hints = hints.into_iter().filter(|(_, is_given)| *is_given);
    let warning = |(name, _)| {
        format!(
            "{}: {name} suggests a cluster of several brokers, but this broker forms its own cluster. Do not start a second one for \
             the same clients",
            settings.origin(name)
        )
    };
    hints.map(warning).chain(too_many).collect()
}

fn has_id(voter: &str, node_id: i32) -> bool {
    let id = voter.split_once('@').map(|(id, _)| id.parse());
    id == Some(Ok(node_id))
}
