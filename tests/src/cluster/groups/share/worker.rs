//! A share consumer that acquires and acknowledges records. It always releases poison records. In the fault phase it
//! also lets its locks expire and drops its connections.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use weir_coordinator::share::queue::{AcknowledgeType, Acknowledgement, AcquireRequest};
use weir_coordinator::share::sessions::{CLOSE, OPEN};

use super::handler::{Fetched, Request};
use super::{GROUP, LOCK_MS, QUEUE, queue_partition, records_in};
use crate::cluster::groups::wire::{Address, OnTimeout};
use crate::cluster::groups::{Handler, Stage, topic_id};

/// A record whose offset is a multiple of this is released on every delivery.
const POISON_INTERVAL: i64 = 17;

/// A connection to a node, with its share session.
#[derive(Default)]
struct Session {
    connection: Arc<()>,
    epoch: i32,
    /// Unsent acknowledgements, by partition.
    acks: BTreeMap<i32, Vec<Acknowledgement>>,
}

struct Worker {
    stage: Rc<Stage>,
    member: Arc<str>,
    /// The cached leader of each partition.
    leaders: BTreeMap<i32, Address>,
    sessions: BTreeMap<Address, Session>,
}

/// Consumes records until the member ends.
pub(super) async fn work(stage: Rc<Stage>, member: Rc<str>) {
    let mut worker = Worker {
        stage: stage.clone(),
        member: (*member).into(),
        leaders: BTreeMap::new(),
        sessions: BTreeMap::new(),
    };
    let assigned = || -> Option<Vec<i32>> {
        let ledger = stage.ledger.borrow();
        let units = ledger.rosters[GROUP].members.get(&member)?.owned.keys();
        Some(
            units
                .filter(|it| it.topic == topic_id(QUEUE.0))
                .map(|it| it.index)
                .collect(),
        )
    };
    while let Some(assigned) = assigned() {
        for index in 0..QUEUE.1 {
            worker.exchange(index, assigned.contains(&index)).await;
        }
        let longest_ms = if stage.fault_chance(6) { 2 * LOCK_MS } else { 80 };
        stage.sleep(stage.between(10, longest_ms)).await;
    }
}

impl Worker {
    /// Sends one request for a partition, if there are records to acknowledge or fetch.
    async fn exchange(&mut self, index: i32, is_assigned: bool) {
        let stage = self.stage.clone();
        let known = self.leaders.get(&index).copied();
        let Some(leader) = known.or_else(|| stage.find_leader(&queue_partition(index)).filter(|_| is_assigned)) else {
            return;
        };
        self.leaders.insert(index, leader);
        let session = self.sessions.entry(leader).or_default();
        let mut acks = session.acks.remove(&index).unwrap_or_default();
        if acks.is_empty() && !is_assigned {
            return;
        }
        let renews = !acks.is_empty() && stage.percent(15);
        if renews {
            session.acks.insert(index, acks.clone());
            acks.iter_mut().for_each(|it| it.verdict = AcknowledgeType::Renew);
        }
        let work_ms = if renews && stage.fault_chance(40) {
            LOCK_MS * 3 / 4
        } else {
            0
        };
        stage.sleep(work_ms).await;
        let closes = session.epoch != OPEN && stage.fault_chance(2);
        let acquire = AcquireRequest {
            member: self.member.clone(),
            max_records: stage.between(1, 12) as i64,
            is_exact: stage.percent(40),
            batch_size: stage.between(1, 8) as i64,
        };
        let request = Request {
            member: self.member.clone(),
            connection: Arc::downgrade(&session.connection),
            epoch: if closes { CLOSE } else { session.epoch },
            index,
            acks,
            acquire: (is_assigned && !renews && !closes).then_some(acquire),
        };
        session.epoch += 1;
        let serve = async move |handler: &Handler<'_>| handler.handle_share(request).await;
        match stage.request(Some(leader), OnTimeout::Deliver, serve).await {
            Ok(Ok(fetched)) if !closes => self.process_records(leader, index, fetched),
            Ok(Err(_)) if !closes => _ = self.leaders.remove(&index),
            _ => self.disconnect(leader),
        }
        stage.sleep(work_ms).await;
    }

    fn process_records(&mut self, leader: Address, index: i32, fetched: Fetched) {
        let stage = self.stage.clone();
        let Some(records) = records_in(fetched.bytes) else {
            return self.disconnect(leader);
        };
        let due = self.sessions.entry(leader).or_default().acks.entry(index).or_default();
        for offset in fetched.acquired.into_iter().flat_map(|lot| lot.offsets) {
            let record = records.iter().find(|record| record.offset == offset);
            if let Some(record) = record {
                stage.count("records delivered to a share group");
                stage.check(|ledger| ledger.queues.deliveries.check_isolation(record));
            }
            let verdict = match record {
                None => AcknowledgeType::Gap,
                Some(_) if offset % POISON_INTERVAL == 0 || stage.percent(12) => AcknowledgeType::Release,
                Some(_) if stage.percent(6) => AcknowledgeType::Reject,
                Some(_) => AcknowledgeType::Accept,
            };
            match due.last_mut() {
                Some(last) if (last.offsets.end, last.verdict) == (offset, verdict) => last.offsets.end += 1,
                _ => due.push(Acknowledgement {
                    offsets: offset..offset + 1,
                    verdict,
                }),
            }
        }
    }

    fn disconnect(&mut self, node: Address) {
        self.sessions.remove(&node);
        self.leaders.retain(|_, leader| *leader != node);
    }
}
