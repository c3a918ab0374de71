//! Unique values of a table whose partitions have several leaders: how those are asked ([`crate::unique::wide`]).

use std::sync::Arc;

use model::{Error, Result};
use storage::journal::GroupId;

use super::ask::try_again;
use super::message::{Answer, Question, unexpected};
use super::{Share, Spread};
use crate::unique::wide::{At, Rank, Seen, Sought, Spans};

impl Spread {
    /// Those of these values that rows of a partition have. `None`: who asks with this rank has to give way.
    pub(crate) async fn ask_for_values(
        self: &Arc<Self>,
        id: GroupId,
        sought: &Sought,
        rank: Option<Rank>,
    ) -> Result<Option<Vec<At>>> {
        let question = &Question::Values(id.into(), sought.clone());
        self.insist(|| async move {
            match self.ask_leader(id, question).await? {
                Answer::Values(Seen::Taken(taken)) => Ok(Some(taken)),
                Answer::Values(Seen::Wanted(by)) if by < rank => Ok(None),
                Answer::Values(Seen::Wanted(_)) => Err(Error::Elsewhere(
                    "another write wants the same in a unique index, and has not ended: try again".to_owned(),
                )),
                _ => Err(unexpected()),
            }
        })
        .await
    }

    /// Answers that as the leader. It waits for no other writer.
    pub(super) async fn look_here(&self, id: GroupId, sought: &Sought) -> Result<Seen> {
        let table = self.table(&self.partition(id)?).await.map_err(try_again)?;
        let (seen, _) = table.look_for(sought).await.map_err(try_again)?;
        Ok(seen)
    }

    /// The shares of a transaction with its unique values, and behind them one for each other partition that may have these.
    pub(super) fn widen(&self, shares: &[Share]) -> (Vec<Share>, Spans) {
        let parts = shares.iter().map(|share| {
            let values = share.writes.iter().map(|write| write.value.as_deref());
            (share.id.into(), values)
        });
        let (spans, missing) = Spans::of(&self.node.image(), parts);
        let mut shares = shares.to_vec();
        shares.extend(missing.into_iter().map(Share::of));
        for share in &mut shares {
            share.unique = spans.sought(share.id.into()).clone();
        }
        (shares, spans)
    }
}
