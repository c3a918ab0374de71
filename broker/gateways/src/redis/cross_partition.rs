//! Commands and transactions whose keys are in several partitions of a cluster. They read a snapshot, and the leaders of all partitions
//! commit their writes if the rows that were read are unchanged.

use std::time::Instant;

use bytes::Bytes;
use model::{Error, Result};
use tables::{BatchPause, Snapshot};
use weir_redis::waiters::Serving;

use super::failure::unknown_outcome;
use super::reply::Replies;
use super::rows::error_message;
use super::runner::{BatchInput, COMMAND_TIMEOUT, Runner, TOO_LARGE, TOO_MANY_CONFLICTS, with_timeout};
use super::script_pool::needs_pool;

impl Runner {
    /// Runs one command or transaction on `keys`. Returns false, without a reply, if it must be routed again.
    pub(super) async fn run_distributed(
        &mut self,
        input: &BatchInput<'_>,
        mut keys: Vec<Bytes>,
        out: &mut Replies,
    ) -> bool {
        // The client's earlier commands must commit first.
        self.await_commits(out).await;
        if self.session.is_closing {
            return true;
        }
        keys.sort_unstable();
        keys.dedup();
        let begin = out.len();
        let failure = match self.run_until_committed(input, &keys, out).await {
            Ok(None) => return true,
            Ok(failure) => failure,
            Err(Error::Elsewhere(_)) => None,
            Err(error) => Some(error_message(&error)),
        };
        out.truncate(begin);
        failure.inspect(|failure| out.error(failure)).is_some()
    }

    /// Executes and commits, retrying on conflict. Returns the error message, if any, that replaces the replies in
    /// `out`.
    async fn run_until_committed(
        &mut self,
        input: &BatchInput<'_>,
        keys: &[Bytes],
        out: &mut Replies,
    ) -> Result<Option<String>> {
        let (topic, begin, started) = (self.session.topic.clone(), out.len(), Instant::now());
        // The first attempt takes no snapshot, because blind writes need none.
        let mut reads = false;
        while started.elapsed() < COMMAND_TIMEOUT {
            out.truncate(begin);
            let snapshot = match reads {
                true => with_timeout(topic.moment(keys)).await?,
                false => Snapshot::default(),
            };
            let batch = with_timeout(topic.distributed_batch(snapshot)).await?;
            // Clients never block on a table with several partitions.
            let serving = Serving::new(&self.inner.waiters);
            let in_pool = input.any_command(needs_pool);
            let (batch, _, (_, pause, effects)) = self.execute(batch, serving, input, 1, in_pool, out).await;
            match pause {
                None => match with_timeout(batch.decide()).await {
                    Ok(Some(_)) => {
                        self.apply_side_effects(effects, begin);
                        return Ok(None);
                    }
                    // Conflict with a concurrent write: retry.
                    Ok(None) => {}
                    Err(error @ (Error::Timeout | Error::Unavailable(_))) => return Ok(Some(unknown_outcome(error))),
                    Err(error) => return Err(error),
                },
                Some(BatchPause::Cold) if !reads => reads = true,
                Some(BatchPause::Full) => return Ok(Some(TOO_LARGE.to_owned())),
                Some(BatchPause::Refused(error)) => return Err(error),
                Some(_) => {
                    return Err(Error::Elsewhere("the table changed during the command".to_owned()));
                }
            }
        }
        Ok(Some(TOO_MANY_CONFLICTS.to_owned()))
    }
}
