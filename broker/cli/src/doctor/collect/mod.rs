//! Collects the facts: queries the cluster, then inspects the data directories on this host.

mod admin;
mod brokers;
mod certificate;
mod disk;
mod host;
mod proc;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;

use super::TargetArgs;
use super::facts::{Facts, Host};
use crate::error::{ToolError, failed};
use client::Cluster;
use weir_config::HostPort;

/// Returns the facts, and the cluster connection if the cluster is reachable.
pub(crate) async fn gather_facts(target: &TargetArgs) -> Result<(Facts, Option<Arc<Cluster>>), ToolError> {
    let named = target.data_dir.as_deref().map(readable_dir).transpose()?;
    let mut facts = Facts::default();
    let queried = match target.host_only {
        true => None,
        false => match brokers::query_cluster(&target.cluster, &mut facts).await {
            Err(ToolError::Failed(why)) => {
                facts.unreachable = Some(why);
                None
            }
            queried => Some(queried?),
        },
    };
    let owner = |dir: &Path| {
        let (cluster_id, node_id) = disk::read_cluster_and_node_id(dir)?;
        (Some(&cluster_id) == queried.as_ref()?.id.as_ref()).then_some(node_id)
    };
    let dirs: Vec<(PathBuf, Option<i32>)> = match named {
        Some(dir) => {
            let extra = disk::other_log_dirs(&dir, &mut facts.skipped);
            let with_owner = |dir: PathBuf| (dir.clone(), owner(&dir));
            std::iter::once(dir).chain(extra).map(with_owner).collect()
        }
        None => {
            let reported = queried.iter().flat_map(|queried| &queried.dirs);
            let here = reported.filter_map(|(broker, dir)| Some((dir.canonicalize().ok()?, Some(*broker))));
            here.filter(|(dir, broker)| owner(dir) == *broker).collect()
        }
    };
    for (dir, broker) in dirs {
        let mut host = host::inspect(dir, &mut facts.skipped);
        host.is_further = !facts.hosts.is_empty() && disk::is_secondary_log_dir(&host.data_dir);
        host.broker = broker.filter(|id| facts.brokers.iter().any(|it| it.id == *id));
        if host.is_further {
            facts.hosts.push(host);
            continue;
        }
        // `--admin` applies only to the first directory.
        let named = target.admin.clone().filter(|_| facts.hosts.is_empty());
        match named.map(|it| (it.clone(), it)).or_else(|| admin_addr(&host, &facts)) {
            Some((address, named)) => {
                admin::fetch(&address, named, &target.cluster, &mut host, &mut facts.skipped).await
            }
            None if host.process.is_some() => facts
                .skipped
                .push("the metrics: pass the admin address with --admin".to_owned()),
            None => {}
        }
        // Clients never see the inter-node certificate, so take its expiry from the metrics.
        if let Some(broker) = facts.brokers.iter_mut().find(|it| Some(it.id) == host.broker) {
            for (name, end) in admin::certificate_expiries(host.metrics.as_deref().unwrap_or_default()) {
                broker.certificates.entry(name.to_owned()).or_insert(end);
            }
        }
        facts.hosts.push(host);
    }
    let is_local = |id| facts.hosts.iter().any(|host| host.broker == Some(id));
    for id in facts.brokers.iter().map(|it| it.id).filter(|id| !is_local(*id)) {
        let skipped = format!("the host of broker {id}: run this command there, as the broker's user");
        facts.skipped.push(skipped);
    }
    if facts.brokers.is_empty() && facts.hosts.is_empty() {
        let skipped = "this host: pass a data directory with --data-dir";
        facts.skipped.push(skipped.to_owned());
    }
    facts.now_ms = Timestamp::now().as_millisecond();
    Ok((facts, queried.map(|queried| queried.cluster)))
}

fn readable_dir(dir: &Path) -> Result<PathBuf, ToolError> {
    let found = std::fs::read_dir(dir).and_then(|_| dir.canonicalize());
    found.map_err(|problem| {
        let dir = dir.display();
        failed!("cannot read {dir}: {problem}\n  pass an existing directory, and run as a user who can read it")
    })
}

/// Returns a local broker's admin address: the one to connect to, and the same port on its advertised host name.
fn admin_addr(host: &Host, facts: &Facts) -> Option<(HostPort, HostPort)> {
    let broker = facts.brokers.iter().find(|it| Some(it.id) == host.broker)?;
    let mut address: HostPort = broker.parse_setting("weir.admin.listen")?;
    let advertised = HostPort {
        host: broker.host.clone(),
        port: address.port,
    };
    if address.is_wildcard() {
        "127.0.0.1".clone_into(&mut address.host);
    }
    (address.port != 0).then_some((address, advertised))
}
