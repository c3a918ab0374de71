//! The parts of a broker that all its protocols share.

use std::sync::Arc;

use node::Node;
use tables::Tables;
use weir_config::BrokerConfig;

use crate::audit::Audit;
use crate::authorization::Access;
use crate::quotas::Quotas;

/// A running broker, as the gateways and the schema registry see it. The context of the Kafka handlers implements it.
pub trait BrokerContext: Send + Sync {
    /// The partitions and the cluster metadata.
    fn node(&self) -> &Arc<Node>;
    /// The current configuration, including dynamic changes.
    fn config(&self) -> Arc<BrokerConfig>;
    /// The authorizer.
    fn access(&self) -> &Arc<Access>;
    fn audit(&self) -> &Arc<Audit>;
    fn quotas(&self) -> &Arc<Quotas>;
    /// The tables, between the start of the gateways and shutdown.
    fn tables(&self) -> Option<Arc<Tables>>;
}

impl<C: BrokerContext + ?Sized> BrokerContext for Arc<C> {
    fn node(&self) -> &Arc<Node> {
        C::node(self)
    }

    fn config(&self) -> Arc<BrokerConfig> {
        C::config(self)
    }

    fn access(&self) -> &Arc<Access> {
        C::access(self)
    }

    fn audit(&self) -> &Arc<Audit> {
        C::audit(self)
    }

    fn quotas(&self) -> &Arc<Quotas> {
        C::quotas(self)
    }

    fn tables(&self) -> Option<Arc<Tables>> {
        C::tables(self)
    }
}
