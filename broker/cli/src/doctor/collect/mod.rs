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
use crate::error::ToolError;
use client::Cluster;
use weir_config::HostPort;

/// The facts, and the cluster if it answers.
pub(crate) async fn look(target: &TargetArgs) -> Result<(Facts, Option<Arc<Cluster>>), ToolError> {
    let named = target.data_dir.as_deref().map(existing).transpose()?;
    let mut facts = Facts::default();
    let asked = match target.host_only {
        true => None,
        false => match brokers::ask(&target.cluster, &mut facts).await {
            Err(ToolError::Failed(why)) => {
                facts.unreachable = Some(why);
                None
            }
            asked => Some(asked?),
        },
    };
    let owner = |dir: &Path| {
        let (cluster_id, node_id) = disk::owner(dir)?;
        (Some(&cluster_id) == asked.as_ref()?.id.as_ref()).then_some(node_id)
    };
    let dirs: Vec<(PathBuf, Option<i32>)> = match named {
        Some(dir) => {
            let further = disk::further(&dir, &mut facts.unseen);
            let with_owner = |dir: PathBuf| (dir.clone(), owner(&dir));
            std::iter::once(dir).chain(further).map(with_owner).collect()
        }
        None => {
            let told = asked.iter().flat_map(|asked| &asked.dirs);
            let here = told.filter_map(|(broker, dir)| Some((dir.canonicalize().ok()?, Some(*broker))));
            here.filter(|(dir, broker)| owner(dir) == *broker).collect()
        }
    };
    for (dir, broker) in dirs {
        let mut host = host::look(dir, &mut facts.unseen);
        host.is_further = !facts.hosts.is_empty() && disk::is_further(&host.data_dir);
        host.broker = broker.filter(|id| facts.brokers.iter().any(|it| it.id == *id));
        if host.is_further {
            facts.hosts.push(host);
            continue;
        }
        // One that is named is that of the first.
        let named = target.admin.clone().filter(|_| facts.hosts.is_empty());
        match named.map(|it| (it.clone(), it)).or_else(|| admin_of(&host, &facts)) {
            Some((address, named)) => admin::look(&address, named, &target.cluster, &mut host, &mut facts.unseen).await,
            None if host.process.is_some() => facts
                .unseen
                .push("the metrics: pass the admin address with --admin".to_owned()),
            None => {}
        }
        // That between nodes is shown to no client.
        if let Some(broker) = facts.brokers.iter_mut().find(|it| Some(it.id) == host.broker) {
            for (name, end) in admin::certificates(host.metrics.as_deref().unwrap_or_default()) {
                broker.certificates.entry(name.to_owned()).or_insert(end);
            }
        }
        facts.hosts.push(host);
    }
    let is_here = |id| facts.hosts.iter().any(|host| host.broker == Some(id));
    for id in facts.brokers.iter().map(|it| it.id).filter(|id| !is_here(*id)) {
        let unseen = format!("the host of broker {id}: run this command there, as the broker's user");
        facts.unseen.push(unseen);
    }
    if facts.brokers.is_empty() && facts.hosts.is_empty() {
        let unseen = "this host: pass a data directory with --data-dir";
        facts.unseen.push(unseen.to_owned());
    }
    facts.now_ms = Timestamp::now().as_millisecond();
    Ok((facts, asked.map(|asked| asked.cluster)))
}

fn existing(dir: &Path) -> Result<PathBuf, ToolError> {
    let found = std::fs::read_dir(dir).and_then(|_| dir.canonicalize());
    found.map_err(|problem| {
        let dir = dir.display();
        ToolError::Failed(format!(
            "cannot read {dir}: {problem}\n  pass an existing directory, and run as a user who can read it"
        ))
    })
}

/// Where the broker of a directory on this machine says that its admin port is; and the same by the name that clients know.
fn admin_of(host: &Host, facts: &Facts) -> Option<(HostPort, HostPort)> {
    let broker = facts.brokers.iter().find(|it| Some(it.id) == host.broker)?;
    let mut address: HostPort = broker.value("weir.admin.listen")?;
    let named = HostPort {
        host: broker.host.clone(),
        port: address.port,
    };
    if address.is_wildcard() {
        "127.0.0.1".clone_into(&mut address.host);
    }
    (address.port != 0).then_some((address, named))
}
