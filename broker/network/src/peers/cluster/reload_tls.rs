//! Reloads the certificate for peer connections when its files or dynamic settings change.

use std::io;
use std::sync::Arc;
use std::thread::Builder;
use std::time::Duration;

use security::tls;
use weir_config::BrokerConfig;

use super::Cluster;

const LOG_TARGET: &str = "broker::peers::cluster::renew";

/// So often files and settings are looked at.
const INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// What this node shows to the others, if they speak TLS.
    pub fn tls(&self) -> Option<Arc<tls::Server>> {
        self.keys.tls.clone()
    }

    /// Takes the stores that requests have named in an earlier life, before the others are dialled: those of the file may have expired.
    pub fn recall_tls(&self, stored: &BrokerConfig) {
        let wanted = stored.cluster.as_ref().and_then(|cluster| cluster.tls.as_ref());
        if let (Some(tls), Some(wanted)) = (self.tls(), wanted.filter(|it| Some(*it) != self.config.tls.as_ref()))
            && let Err(error) = tls.begin_anew(&wanted.properties)
        {
            tracing::error!(
                target: LOG_TARGET,
                "cannot apply the dynamic TLS settings for peer connections: {error}; the static settings stay in effect"
            );
        }
    }

    pub(super) fn keep_tls_fresh(self: &Arc<Self>) -> io::Result<()> {
        let (Some(tls), Some(config)) = (self.tls(), self.config.tls.clone()) else {
            return Ok(());
        };
        if config.allows_plaintext {
            tracing::warn!(
                target: LOG_TARGET,
                "weir.peer.plaintext.allowed is set, so an attacker between two nodes can downgrade them to plaintext: remove it once \
                 all nodes use TLS"
            );
        }
        let (cluster, mut said) = (self.clone(), None);
        let renew = move || {
            while !cluster.is_ending() {
                cluster.pause(INTERVAL);
                let config = cluster.api.get().map(|api| api.config());
                let wanted = config.as_ref().and_then(|config| config.cluster.as_ref()?.tls.as_ref());
                let changed = wanted.map(|it| &it.properties).filter(|it| !tls.goes_by(it));
                let taken = changed.map(|changed| tls.reconfigure(changed));
                let read = tls.reload();
                if matches!(taken, Some(Ok(()))) || matches!(read, Ok(true)) {
                    tracing::info!(target: LOG_TARGET, "reloaded certificates and keys for peer connections");
                }
                let problem = taken
                    .and_then(Result::err)
                    .or(read.err())
                    .map(|error| error.to_string());
                if let Some(problem) = problem.as_ref().filter(|_| problem != said) {
                    tracing::error!(target: LOG_TARGET, "cannot reload TLS for peer connections: {problem}; the previous \
                        configuration stays in effect");
                }
                said = problem;
            }
        };
        Builder::new().name("weir-peer-keys".to_owned()).spawn(renew).map(drop)
    }
}
