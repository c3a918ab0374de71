//! Provides the cluster's users and delegation tokens to SASL authentication.
//!
//! Invariant: every authentication, and every check of a session, reads this node's current metadata image. There is no cache that could be stale.

pub mod first;

pub use weir_config::password;

use std::sync::Arc;

use node::Node;
use security::Principal;
use security::sasl::{Credential, Credentials, DelegationToken, Hash};
use weir_config::BrokerConfig;
use weir_config::users::TokenConfig;

use crate::controller::decide;

/// The credential store for a node's listeners.
pub fn credentials(node: &Arc<Node>, config: &BrokerConfig) -> Arc<dyn Credentials> {
    Arc::new(MetadataCredentials {
        node: node.clone(),
        tokens: config.users.tokens.clone(),
    })
}

/// On the controller, removes expired delegation tokens. This is only cleanup: authentication checks the expiry itself.
pub fn remove_expired_tokens(node: &Node) {
    if node.is_controller()
        && !node.image().delegation_tokens().is_empty()
        && let Some(now_ms) = node.clock().agreed_wall_ms()
        && let Err(error) = node.propose(|image| decide::remove_expired_tokens(image, now_ms))
    {
        tracing::warn!(%error, "cannot remove expired delegation tokens; will retry");
    }
}

struct MetadataCredentials {
    node: Arc<Node>,
    tokens: Option<TokenConfig>,
}

impl Credentials for MetadataCredentials {
    fn scram(&self, user: &str, hash: Hash) -> Option<Credential> {
        let image = self.node.image();
        let record = image.credentials().get(user, hash.id())?;
        Some(Credential {
            salt: record.salt.clone(),
            iterations: record.iterations.unsigned_abs(),
            stored_key: record.stored_key.clone(),
            server_key: record.server_key.clone(),
        })
    }

    fn has_stored_key(&self, user: &str, hash: Hash, stored_key: &[u8]) -> bool {
        let image = self.node.image();
        let record = image.credentials().get(user, hash.id());
        record.is_some_and(|it| it.stored_key == stored_key)
    }

    fn token_expiry_ms(&self, id: &str) -> Option<i64> {
        Some(self.node.image().delegation_tokens().get(id)?.expiration_timestamp)
    }

    fn usual_iterations(&self, hash: Hash) -> Option<u32> {
        let image = self.node.image();
        let first = image.credentials().iter().find(|it| it.mechanism == hash.id());
        first.map(|it| it.iterations.unsigned_abs())
    }

    fn delegation_token(&self, id: &str) -> Option<DelegationToken> {
        let (tokens, image) = (self.tokens.as_ref()?, self.node.image());
        let record = image.delegation_tokens().get(id)?;
        Some(DelegationToken {
            owner: Principal::parse(&record.owner)?.name,
            hmac: tokens.hmac(id),
            expires_ms: record.expiration_timestamp,
        })
    }

    /// The seed must be secret. The cluster id is random, and a SASL listener reveals it only to authenticated clients.
    fn decoy_seed(&self) -> Vec<u8> {
        self.node.meta().cluster_id.clone().into_bytes()
    }
}
