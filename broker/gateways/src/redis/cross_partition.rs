//! Commands and transactions whose keys are in several partitions of a cluster. They read a snapshot, and the leaders of all partitions
//! commit their writes if the rows that were read are unchanged.

use std::time::Instant;

use bytes::Bytes;
use model::{Error, Result};
use redis_commands::waiters::Serving;
use tables::{BatchPause, Snapshot};

use super::reply::Replies;
use super::rows::told;
use super::runner::{BatchInput, CONTENDED, Runner, TIME_ALLOWED, TOO_MUCH, in_doubt, in_time};

impl Runner {
    /// Answers one command, or a transaction, that has these keys. Whether it has: else another node is to be asked.
    pub(super) async fn run_distributed(
        &mut self,
        asked: &BatchInput<'_>,
        mut keys: Vec<Bytes>,
        out: &mut Replies,
    ) -> bool {
        // It comes after all that this client has asked for before.
        self.settle(out).await;
        if self.session.quits {
            return true;
        }
        keys.sort_unstable();
        keys.dedup();
        let begin = out.len();
        let refusal = match self.attempt(asked, &keys, out).await {
            Ok(None) => return true,
            Ok(refusal) => refusal,
            Err(Error::Elsewhere(_)) => None,
            Err(error) => Some(told(&error)),
        };
        out.truncate(begin);
        refusal.inspect(|refusal| out.error(refusal)).is_some()
    }

    /// Answers what the client is told in place of what was put into `out`, if anything.
    async fn attempt(&mut self, asked: &BatchInput<'_>, keys: &[Bytes], out: &mut Replies) -> Result<Option<String>> {
        let (topic, begin, begun) = (self.session.topic.clone(), out.len(), Instant::now());
        // What only writes needs no rows.
        let mut reads = false;
        while begun.elapsed() < TIME_ALLOWED {
            out.truncate(begin);
            let moment = match reads {
                true => in_time(topic.moment(keys)).await?,
                false => Snapshot::default(),
            };
            let turn = in_time(topic.turn_apart(moment)).await?;
            // Nobody is blocked on a table with several partitions.
            let serving = Serving::new(&self.inner.waiters);
            let (turn, _, (_, pause, effects)) = self.fill(turn, serving, asked, 1, out).await;
            match pause {
                None => match in_time(turn.decide()).await {
                    Ok(Some(_)) => {
                        self.announce(effects, begin);
                        return Ok(None);
                    }
                    // Somebody has written a row meanwhile.
                    Ok(None) => {}
                    Err(Error::Timeout) => return Ok(Some(in_doubt(&Error::Timeout))),
                    Err(error) => return Err(error),
                },
                Some(BatchPause::Cold) if !reads => reads = true,
                Some(BatchPause::Full) => return Ok(Some(TOO_MUCH.to_owned())),
                Some(BatchPause::Refused(error)) => return Err(error),
                Some(_) => {
                    return Err(Error::Elsewhere("the table changed during the command".to_owned()));
                }
            }
        }
        Ok(Some(CONTENDED.to_owned()))
    }
}
