//! Reloads the certificate for peer connections when its files or dynamic settings change.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use security::tls;
use weir_config::BrokerConfig;

use super::Cluster;
use super::spawn;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// The TLS configuration for peer connections, if enabled.
    pub fn tls(&self) -> Option<Arc<tls::Server>> {
        self.auth.tls.clone()
    }

    /// Applies the stored dynamic TLS settings before dialling, because the static certificates may have expired.
    pub fn recall_tls(&self, stored: &BrokerConfig) {
        let wanted = stored.cluster.as_ref().and_then(|cluster| cluster.tls.as_ref());
        if let (Some(tls), Some(wanted)) = (self.tls(), wanted.filter(|it| Some(*it) != self.config.tls.as_ref()))
            && let Err(error) = tls.reinitialize(&wanted.properties)
        {
            tracing::error!(
                "cannot apply the dynamic TLS settings for peer connections: {error}; the static settings stay in effect"
            );
        }
    }

    pub(super) fn spawn_tls_reloader(self: &Arc<Self>) -> io::Result<()> {
        let (Some(tls), Some(config)) = (self.tls(), self.config.tls.clone()) else {
            return Ok(());
        };
        if config.allows_plaintext {
            tracing::warn!(
                "weir.peer.plaintext.allowed is set, so an attacker between two nodes can downgrade them to plaintext: remove it once \
                 all nodes use TLS"
            );
        }
        let (cluster, mut last_error) = (self.clone(), None);
        let reload = move || {
            while !cluster.is_stopping() {
                cluster.sleep_unless_stopping(RELOAD_INTERVAL);
                let config = cluster.live_config();
                let wanted = config.as_ref().and_then(|config| config.cluster.as_ref()?.tls.as_ref());
                let changed = wanted.map(|it| &it.properties).filter(|it| !tls.uses_properties(it));
                let applied = changed.map(|changed| tls.reconfigure(changed));
                let reloaded = tls.reload();
                if matches!(applied, Some(Ok(()))) || matches!(reloaded, Ok(true)) {
                    tracing::info!("reloaded certificates and keys for peer connections");
                }
                let problem = applied
                    .and_then(Result::err)
                    .or(reloaded.err())
                    .map(|error| error.to_string());
                if let Some(problem) = problem.as_ref().filter(|_| problem != last_error) {
                    tracing::error!(
                        "cannot reload TLS for peer connections: {problem}; the previous \
                        configuration stays in effect"
                    );
                }
                last_error = problem;
            }
        };
        spawn("weir-peer-keys", reload)
    }
}
