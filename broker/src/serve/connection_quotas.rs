//! The connection quotas, derived from the current configuration.
//!
//! The server's quotas follow every config change. Host names are resolved when the value is set, as in Kafka.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use node::metadata::image::Image;
use node::{Partition, TopicObserver};
use tokio::net::lookup_host;
use tokio::sync::Notify;
use uuid::Uuid;
use weir_config::BrokerConfig;
use weir_config::broker::NetworkConfig;
use weir_network::connection::Service;
use weir_network::server::{ConnectionQuotas, Server};

const LOG_TARGET: &str = "broker::serve::quotas";

/// A host in `max.connections.per.ip.overrides` cannot be resolved.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot resolve {host:?} in max.connections.per.ip.overrides ({source}): correct the name, or use an IP address"
)]
pub struct UnknownHost {
    host: String,
    source: std::io::Error,
}

pub(super) async fn from_config(network: &NetworkConfig) -> Result<ConnectionQuotas, UnknownHost> {
    let mut quotas = without_overrides(network);
    for (host, limit) in &network.max_connections_per_ip_overrides {
        let addresses = resolve(host).await.map_err(|source| UnknownHost {
            host: host.clone(),
            source,
        })?;
        quotas
            .per_ip_overrides
            .extend(addresses.into_iter().map(|address| (address, *limit)));
    }
    Ok(quotas)
}

fn without_overrides(network: &NetworkConfig) -> ConnectionQuotas {
    ConnectionQuotas {
        max_connections: network.max_connections,
        max_per_ip: network.max_connections_per_ip,
        per_ip_overrides: BTreeMap::new(),
        arrivals: network.quotas.clone(),
    }
}

async fn resolve(host: &str) -> std::io::Result<Vec<IpAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![address.to_canonical()]);
    }
    let found = lookup_host((host, 0)).await?;
    Ok(found.map(|address| address.ip().to_canonical()).collect())
}

/// Signals config changes. It must come after [`weir_kafka::settings::LiveConfig`] in the list of observers.
#[derive(Debug, Default)]
pub(super) struct ConfigWatch(Notify);

impl TopicObserver for ConfigWatch {
    fn opened(&self, _: &Arc<Partition>) {}

    fn removed(&self, _: &str, _: Uuid) {}

    fn configured(&self, _: &Image) {
        self.0.notify_one();
    }
}

/// Updates the server's quotas after each config change. Unresolvable hosts are skipped with a warning.
pub(super) async fn apply_changes<S: Service>(
    watch: Arc<ConfigWatch>,
    config: Arc<ArcSwap<BrokerConfig>>,
    server: Arc<Server<S>>,
) {
    let mut applied: Option<NetworkConfig> = None;
    loop {
        watch.0.notified().await;
        let network = config.load().network.clone();
        if applied.as_ref() == Some(&network) {
            continue;
        }
        let mut quotas = without_overrides(&network);
        for (host, limit) in &network.max_connections_per_ip_overrides {
            match resolve(host).await {
                Ok(found) => quotas
                    .per_ip_overrides
                    .extend(found.into_iter().map(|address| (address, *limit))),
                Err(source) => {
                    let error = UnknownHost {
                        host: host.clone(),
                        source,
                    };
                    tracing::warn!(target: LOG_TARGET, "{error}");
                }
            }
        }
        server.set_quotas(quotas);
        applied = Some(network);
    }
}

#[cfg(test)]
mod tests {
    use weir_config::{Assignment, Origin, Settings};

    use super::*;

    fn network(overrides: &str) -> NetworkConfig {
        let assignment = Assignment {
            name: "max.connections.per.ip.overrides".into(),
            value: overrides.into(),
            origin: Origin::Set,
        };
        let settings = Settings::new([assignment]).unwrap();
        BrokerConfig::new(settings, "here").unwrap().network
    }

    #[tokio::test]
    async fn resolves_host_names_in_overrides() {
        let quotas = from_config(&network("localhost:3,10.0.0.1:5,[::ffff:10.0.0.2]:6"))
            .await
            .unwrap();
        let of = |address: &str| quotas.per_ip_overrides.get(&address.parse().unwrap()).copied();
        assert!(of("127.0.0.1") == Some(3) || of("::1") == Some(3), "{quotas:?}");
        assert_eq!((of("10.0.0.1"), of("10.0.0.2")), (Some(5), Some(6)));
        let error = super::from_config(&network("no-such-host.invalid:1"))
            .await
            .unwrap_err();
        assert!(error.to_string().contains("no-such-host.invalid"), "{error}");
    }
}
