//! Mixed-version clusters: nodes of different releases work together until finalization, which requires the newer release on all.

use node::metadata::features::WEIR_VERSION;
use node::metadata::image::{Broker, Image};

use super::Cluster;
use crate::peers::handshake::Identity;

impl Cluster {
    /// Why the node that has greeted cannot take part with the release that it runs.
    pub(in crate::peers) fn is_too_old(&self, peer: &Identity) -> Option<String> {
        let needed = self.node()?.image().feature_level(WEIR_VERSION);
        (peer.level < needed).then(|| {
            format!(
                "node {} runs a Weir release that is too old for this cluster ({WEIR_VERSION} {needed}): upgrade that node",
                peer.node_id
            )
        })
    }

    /// Why `weir.version` cannot be raised to this level now. What a node said when it last ran proves nothing, for it may have been
    /// stopped to go back: each has to be heard.
    pub fn holds_back(&self, image: &Image, level: i16) -> Option<String> {
        let is_given_up = |broker: &Broker| broker.directory.is_some_and(|it| it.is_given_up());
        let others = image.brokers().filter(|it| it.id != self.node_id && !is_given_up(it));
        let reasons = others.filter_map(|Broker { id, .. }| match self.streams.level_of(*id) {
            None => Some(format!(
                "node {id} is unreachable: start it, or remove it from the cluster"
            )),
            Some(has) => (has < level).then(|| format!("node {id} runs an earlier release: upgrade it first")),
        });
        let reasons: Vec<String> = reasons.collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }
}
