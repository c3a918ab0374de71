//! The connection quotas, derived from the current configuration.
//!
//! The server's quotas follow every config change. Host names are resolved when the value is set, as in Kafka.

use std::collections::BTreeMap;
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
        add_override(&mut quotas, host, *limit).await?;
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

/// Sets the limit for each address of `host`, which is a name or an IP address.
async fn add_override(quotas: &mut ConnectionQuotas, host: &str, limit: usize) -> Result<(), UnknownHost> {
    let addresses = lookup_host((host, 0)).await.map_err(|source| UnknownHost {
        host: host.to_owned(),
        source,
    })?;
    for address in addresses {
        quotas.per_ip_overrides.insert(address.ip().to_canonical(), limit);
    }
    Ok(())
}

/// Signals config changes. It must come after [`weir_kafka::live_config::LiveConfig`] in the list of observers.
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
            if let Err(error) = add_override(&mut quotas, host, *limit).await {
                tracing::warn!("{error}");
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
