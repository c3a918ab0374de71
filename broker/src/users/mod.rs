//! The users that the metadata has, as logins ask for them.

use std::sync::Arc;

use node::Node;
use security::sasl::{Credential, Credentials, DelegationToken, Hash, new_salt};

use crate::config::BrokerConfig;

/// Those of this node's metadata, as it stands at each login.
pub fn credentials(node: &Arc<Node>, _: &BrokerConfig) -> Arc<dyn Credentials> {
    Arc::new(Stored {
        node: node.clone(),
        seed: new_salt(),
    })
}

struct Stored {
    node: Arc<Node>,
    seed: Vec<u8>,
}

impl Credentials for Stored {
    fn scram(&self, user: &str, hash: Hash) -> Option<Credential> {
        let record = self.node.image().credentials().get(user, hash.id())?.clone();
        Some(Credential {
            salt: record.salt,
            iterations: record.iterations.try_into().ok()?,
            stored_key: record.stored_key,
            server_key: record.server_key,
        })
    }

    fn usual_iterations(&self, hash: Hash) -> Option<u32> {
        let image = self.node.image();
        let some = image
            .credentials()
            .iter()
            .find(|record| record.mechanism == hash.id())?;
        some.iterations.try_into().ok()
    }

    /// None are given out.
    fn delegation_token(&self, _: &str) -> Option<DelegationToken> {
        None
    }

    fn decoy_seed(&self) -> Vec<u8> {
        self.seed.clone()
    }
}
