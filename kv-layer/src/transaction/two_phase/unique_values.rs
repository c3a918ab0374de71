//! Unique values in a table whose partitions have several leaders. See `write::unique::partitioned`.

use model::Result;
use storage::journal::GroupId;

use crate::rpc::{PartRequest, retriable};
use crate::store::{ValueQuery, ValueStatus};
use crate::table::Cluster;
use crate::transaction::unique_values::TxnValues;

impl Cluster {
    /// Answers that as the leader. It waits for no other writer.
    pub(super) async fn look_here(&self, id: GroupId, sought: &ValueQuery) -> Result<ValueStatus> {
        let table = self.table(&self.partition(id)?).await.map_err(retriable)?;
        let (seen, _) = table.look_for(sought).await.map_err(retriable)?;
        Ok(seen)
    }

    /// The shares of a transaction with its unique values, and behind them one for each other partition that may have these.
    pub(super) fn widen(&self, shares: &[PartRequest]) -> (Vec<PartRequest>, TxnValues) {
        let parts = shares.iter().map(|share| {
            let values = share.writes.iter().map(|write| write.value.as_deref());
            (share.id.into(), values)
        });
        let (spans, missing) = TxnValues::of(&self.node.image(), parts);
        let mut shares = shares.to_vec();
        shares.extend(missing.into_iter().map(PartRequest::of));
        for share in &mut shares {
            share.unique = spans.sought(share.id.into()).clone();
        }
        (shares, spans)
    }
}
