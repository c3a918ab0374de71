//! The users and delegation tokens that the cluster keeps, as logins see them.
//!
//! Invariant: a login is judged by the metadata as this node has it at that moment; no copy is kept that could be older.

pub mod first;

pub use weir_config::password;

use std::sync::Arc;

use node::Node;
use security::Principal;
use security::sasl::{Credential, Credentials, DelegationToken, Hash};
use weir_config::BrokerConfig;
use weir_config::users::TokenConfig;

use crate::controller::decide;

const LOG_TARGET: &str = "broker::users";

/// What the listeners of a node check logins against.
pub fn credentials(node: &Arc<Node>, config: &BrokerConfig) -> Arc<dyn Credentials> {
    Arc::new(Stored {
        node: node.clone(),
        tokens: config.users.tokens.clone(),
    })
}

/// Has the controller remove delegation tokens whose time is over; any other node does nothing. No login depends on it.
pub fn remove_expired_tokens(node: &Node) {
    if node.is_controller()
        && !node.image().delegation_tokens().is_empty()
        && let Some(now_ms) = node.clock().agreed_wall_ms()
        && let Err(error) = node.propose(|image| decide::remove_expired_tokens(image, now_ms))
    {
        tracing::warn!(target: LOG_TARGET, %error, "cannot remove expired delegation tokens; will retry");
    }
}

struct Stored {
    node: Arc<Node>,
    tokens: Option<TokenConfig>,
}

impl Credentials for Stored {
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

    /// The cluster's id is random, and a listener with SASL tells it only to who has logged in.
    fn decoy_seed(&self) -> Vec<u8> {
        self.node.meta().cluster_id.clone().into_bytes()
    }
}
