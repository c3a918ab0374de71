//! The options of `weir adopt` and `weir restore` that write one node's share of a cluster.

use clap::Args;
use node::metadata::decide::seeding::SeedNodes;

/// The nodes of the new cluster.
#[derive(Debug, Args)]
pub(crate) struct SeedNodesArgs {
    /// Ids of all brokers of the new cluster; write only this node's share, and run the command on each
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,
    /// Id of a controller-only node that gets the metadata [default: the lowest of --brokers gets it]
    #[arg(long, value_name = "ID", requires = "brokers", value_parser = clap::value_parser!(i32).range(0..))]
    controller: Option<i32>,
}

impl SeedNodesArgs {
    /// `None` if everything goes into one directory.
    pub(crate) fn nodes(&self) -> Option<SeedNodes> {
        let lowest = *self.brokers.iter().min()?;
        Some(SeedNodes {
            brokers: self.brokers.iter().copied().collect(),
            founder: self.controller.unwrap_or(lowest),
        })
    }
}
