//! A member takes records of the partitions that it was assigned, and says what has become of them. Some records it never gets through.
//! While things go wrong it also works for longer than its locks last, and drops its connections.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use weir_coordinator::share::queue::{AcknowledgeType, Acknowledgement, AcquireRequest};
use weir_coordinator::share::sessions::{CLOSE, OPEN};

use super::handler::{Fetched, Request};
use super::{GROUP, LOCK_MS, QUEUE, place, records_in};
use crate::cluster::groups::wire::{Address, Late};
use crate::cluster::groups::{Handler, Stage, topic_id};

/// Each record whose offset is a multiple of this is released, however often it comes.
const INDIGESTIBLE: i64 = 17;

/// A connection to a node, and the session on it.
#[derive(Default)]
struct Line {
    connection: Arc<()>,
    epoch: i32,
    /// What is still to be said, by partition.
    due: BTreeMap<i32, Vec<Acknowledgement>>,
}

struct Worker {
    stage: Rc<Stage>,
    member: Arc<str>,
    /// Whom it takes for the leader of each partition.
    leaders: BTreeMap<i32, Address>,
    lines: BTreeMap<Address, Line>,
}

/// Works for as long as the member lives.
pub(super) async fn work(stage: Rc<Stage>, member: Rc<str>) {
    let mut worker = Worker {
        stage: stage.clone(),
        member: (*member).into(),
        leaders: BTreeMap::new(),
        lines: BTreeMap::new(),
    };
    let assigned = || -> Option<Vec<i32>> {
        let ledger = stage.ledger.borrow();
        let units = ledger.rolls[GROUP].seats.get(&member)?.holds.keys();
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
        let longest_ms = if stage.mishap(6) { 2 * LOCK_MS } else { 80 };
        stage.sleep(stage.between(10, longest_ms)).await;
    }
}

impl Worker {
    /// One request about a partition, if there is anything to say or to ask.
    async fn exchange(&mut self, index: i32, is_assigned: bool) {
        let stage = self.stage.clone();
        let known = self.leaders.get(&index).copied();
        let Some(leader) = known.or_else(|| stage.find_leader(&place(index)).filter(|_| is_assigned)) else {
            return;
        };
        self.leaders.insert(index, leader);
        let line = self.lines.entry(leader).or_default();
        let mut verdicts = line.due.remove(&index).unwrap_or_default();
        if verdicts.is_empty() && !is_assigned {
            return;
        }
        let renews = !verdicts.is_empty() && stage.percent(15);
        if renews {
            line.due.insert(index, verdicts.clone());
            verdicts.iter_mut().for_each(|it| it.verdict = AcknowledgeType::Renew);
        }
        let work_ms = if renews && stage.mishap(40) { LOCK_MS * 3 / 4 } else { 0 };
        stage.sleep(work_ms).await;
        let closes = line.epoch != OPEN && stage.mishap(2);
        let wish = AcquireRequest {
            member: self.member.clone(),
            max_records: stage.between(1, 12) as i64,
            is_exact: stage.percent(40),
            lot_size: stage.between(1, 8) as i64,
        };
        let request = Request {
            member: self.member.clone(),
            connection: Arc::downgrade(&line.connection),
            epoch: if closes { CLOSE } else { line.epoch },
            index,
            verdicts,
            wish: (is_assigned && !renews && !closes).then_some(wish),
        };
        line.epoch += 1;
        let serve = async move |handler: &Handler<'_>| handler.share(request).await;
        match stage.ask(Some(leader), Late::Arrives, serve).await {
            Ok(Ok(fetched)) if !closes => self.digest(leader, index, fetched),
            Ok(Err(_)) if !closes => _ = self.leaders.remove(&index),
            _ => self.hang_up(leader),
        }
        stage.sleep(work_ms).await;
    }

    fn digest(&mut self, leader: Address, index: i32, fetched: Fetched) {
        let stage = self.stage.clone();
        let Some(records) = records_in(fetched.bytes) else {
            return self.hang_up(leader);
        };
        let due = self.lines.entry(leader).or_default().due.entry(index).or_default();
        for offset in fetched.acquired.into_iter().flat_map(|lot| lot.offsets) {
            let record = records.iter().find(|record| record.offset == offset);
            if let Some(record) = record {
                stage.count("records that were delivered to a share group");
                stage.check(|ledger| ledger.queues.deliveries.hand_out(record));
            }
            let verdict = match record {
                None => AcknowledgeType::Gap,
                Some(_) if offset % INDIGESTIBLE == 0 || stage.percent(12) => AcknowledgeType::Release,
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

    fn hang_up(&mut self, node: Address) {
        self.lines.remove(&node);
        self.leaders.retain(|_, leader| *leader != node);
    }
}
