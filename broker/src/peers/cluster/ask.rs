//! What a node asks the others, and what it has the controller answer for its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Error, Result};

use super::{Cluster, Forwarded};
use crate::config::HostPort;
use crate::peers::call::{Answer, AskError, Question, TableChange, ask};
use crate::peers::founding::Told;

/// So long a question may take that is answered at once.
const QUICK: Duration = Duration::from_secs(2);
/// So long one that changes something.
const SLOW: Duration = Duration::from_secs(40);
/// So long a request waits for a controller to be elected.
const ELECTED_WITHIN: Duration = Duration::from_secs(3);
/// So long a change of a topic does.
const CHANGED_WITHIN: Duration = Duration::from_secs(15);
/// Between two tries to pass one on.
const AGAIN: Duration = Duration::from_millis(50);

impl Cluster {
    /// Asks each node of the list, all at once; and whether this node is on it.
    pub(super) fn ask_all(&self) -> (BTreeMap<String, Option<Told>>, bool) {
        let identity = &self.identity();
        let asked: Vec<_> = std::thread::scope(|scope| {
            let ask_one = |address: &HostPort| ask(address, identity, &self.secret, (&Question::State, &[]), QUICK);
            let founders = self.config.founders.iter();
            let asking: Vec<_> = founders
                .map(|founder| (founder.address.clone(), scope.spawn(move || ask_one(&founder.address))))
                .collect();
            asking
                .into_iter()
                .map(|(address, asking)| (address, asking.join()))
                .collect()
        });
        let (mut answers, mut is_listed) = (BTreeMap::new(), false);
        for (address, answer) in asked {
            let told = match answer {
                Ok(Ok((
                    Answer::State {
                        node_id,
                        cluster_id,
                        list,
                        life,
                    },
                    _,
                ))) => {
                    if life == self.life {
                        is_listed = true;
                        *self.own_address.lock() = address.clone();
                        continue;
                    }
                    self.addresses.lock().insert(node_id, address.clone());
                    Some(Told {
                        node_id,
                        cluster_id,
                        list,
                    })
                }
                _ => None,
            };
            answers.insert(address.to_string(), told);
        }
        (answers, is_listed)
    }

    /// Asks the nodes that are known until one is the controller. `None`: none answers as such for now.
    pub(super) fn ask_controller(&self, question: &Question) -> Option<Answer> {
        match self.call_controller((question, &[])) {
            Called::Answered(answer, _) => Some(answer),
            _ => None,
        }
    }

    fn call_controller(&self, (question, body): (&Question, &[u8])) -> Called {
        let known = self.node().and_then(|node| node.metadata_partition().known_leader());
        let mut next: Vec<i32> = self
            .addresses
            .lock()
            .keys()
            .copied()
            .filter(|id| *id != self.node_id)
            .collect();
        next.extend(known.map(|(leader, _)| leader).filter(|leader| *leader != self.node_id));
        let mut asked = BTreeSet::new();
        while let Some(id) = next.pop() {
            let Some(address) = self.address_of(id).filter(|_| asked.insert(id)) else {
                continue;
            };
            match ask(&address, &self.identity(), &self.secret, (question, body), SLOW) {
                Ok((Answer::NotController { controller }, _)) => {
                    next.extend(controller.filter(|id| *id != self.node_id))
                }
                Ok((Answer::Later(reason), _)) => tracing::debug!(id, reason, "a node cannot answer yet"),
                Ok((answer, body)) => return Called::Answered(answer, body),
                Err(AskError::NotAsked(error)) => tracing::debug!(id, %error, "a node cannot be asked"),
                // It may have been done. Only a client can say whether it is to be asked for again.
                Err(AskError::NotAnswered(error)) => {
                    tracing::debug!(id, %error, "a node has not answered");
                    if matches!(question, Question::Request { .. }) {
                        return Called::Unknown;
                    }
                }
            }
        }
        Called::Nobody
    }

    /// Has the controller answer a client's request, whose frame this is without its size. It is answered once what the answer tells
    /// is in force here.
    pub(crate) async fn forward(self: &Arc<Self>, listener: String, client: String, frame: Bytes) -> Forwarded {
        // Each holds a thread, and those of a broker are for its readers, too.
        let Ok(_place) = tokio::time::timeout(ELECTED_WITHIN, self.passed_on.acquire()).await else {
            return Forwarded::NotSent;
        };
        let question = Arc::new(Question::Request { listener, client });
        let begun = Instant::now();
        let (until, response) = loop {
            let (cluster, question, frame) = (self.clone(), question.clone(), frame.clone());
            let asking = tokio::task::spawn_blocking(move || cluster.call_controller((&question, &frame)));
            match asking.await {
                Ok(Called::Answered(Answer::Done { applied }, response)) => break (applied, response),
                Ok(Called::Nobody) if self.node().is_some_and(|node| node.is_controller()) => {
                    return Forwarded::NotSent;
                }
                // A controller is being elected, most likely.
                Ok(Called::Nobody) if begun.elapsed() < ELECTED_WITHIN => tokio::time::sleep(AGAIN).await,
                Ok(Called::Nobody) => return Forwarded::NotSent,
                _ => return Forwarded::Unknown,
            }
        };
        if let Some(node) = self.node() {
            let mut applied = node.applied();
            _ = tokio::time::timeout(SLOW, applied.wait_for(|applied| *applied >= until)).await;
        }
        Forwarded::Answered(response)
    }
}

impl Cluster {
    /// Has the node that decides on the metadata change a topic, which may be this one by then.
    pub(in crate::peers) async fn change_table(self: &Arc<Self>, topic: &str, change: TableChange) -> Result<bool> {
        let topic = topic.to_owned();
        let question = Arc::new(Question::Table { topic, change });
        let begun = Instant::now();
        let (until, answer) = loop {
            let (cluster, question) = (self.clone(), question.clone());
            let asking = move || match cluster.node().is_some_and(|node| node.is_controller()) {
                true => Called::of(cluster.answer(Question::clone(&question), Bytes::new())),
                false => cluster.call_controller((&question, &[])),
            };
            match tokio::task::spawn_blocking(asking).await {
                Ok(Called::Answered(Answer::Done { applied }, answer)) => break (applied, answer),
                Ok(Called::Answered(Answer::Refused(reason), _)) => return Err(Error::invalid(reason)),
                // It can be asked for twice. A controller is being elected, most likely.
                _ if begun.elapsed() < CHANGED_WITHIN => tokio::time::sleep(AGAIN).await,
                _ => {
                    let reason =
                        "no node of the cluster decides on topics for now: a majority of those that do has to run";
                    return Err(Error::Unavailable(reason.to_owned()));
                }
            }
        };
        if let Some(node) = self.node() {
            let mut applied = node.applied();
            _ = tokio::time::timeout(SLOW, applied.wait_for(|applied| *applied >= until)).await;
        }
        Ok(answer.first() != Some(&0))
    }
}

impl Called {
    fn of((answer, body): (Answer, Bytes)) -> Self {
        match answer {
            Answer::NotController { .. } | Answer::Later(_) => Called::Nobody,
            answer => Called::Answered(answer, body),
        }
    }
}

/// What has become of a question to the controller.
enum Called {
    Answered(Answer, Bytes),
    Nobody,
    Unknown,
}
