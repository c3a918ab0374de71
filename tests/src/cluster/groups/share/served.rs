//! One queue at its partition's leader: what `broker::api::share` does in `served` and `dead_letters`.

use std::cell::RefCell;
use std::rc::Rc;

use broker::share::Queue;
use broker::share::letters::{self, Form};
use broker::share::queue::Dead;
use broker::share::state::{Ask, is_final};
use kafka_protocol::ResponseError;

use super::deliveries::Lead;
use super::states::{PAUSE_MS, passes};
use super::writer::produce;
use super::{GROUP, key, place, records_in};
use crate::cluster::groups::{Broker, READ};

/// It lasts for one lead.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) lead: Lead,
    /// `None` while it is loaded. An error: it is over.
    queue: RefCell<Result<Option<Queue>, ResponseError>>,
}

impl Served {
    /// Changes the queue, or looks at it, unless it is still being loaded.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> Result<Option<T>, ResponseError> {
        let mut queue = self.queue.borrow_mut();
        Ok(queue.as_mut().map_err(|error| *error)?.as_mut().map(change))
    }

    /// Ends it if nothing is lost by that. Whether it is over.
    pub(super) fn close_if_idle(&self) -> bool {
        if self.change(|queue| queue.is_idle()) == Ok(Some(true)) {
            self.close();
        }
        self.is_over()
    }

    fn close(&self) {
        *self.queue.borrow_mut() = Err(ResponseError::NotLeaderOrFollower);
    }

    fn is_over(&self) -> bool {
        self.queue.borrow().is_err()
    }
}

impl Broker<'_> {
    /// Begins to load a queue.
    pub(super) fn begin_to_serve(&self, lead: Lead) -> Rc<Served> {
        let queue = RefCell::new(Ok(None));
        let (served, id, home) = (
            Rc::new(Served { lead, queue }),
            self.id,
            Some((self.id, self.host().life)),
        );
        let (stage, own) = (self.stage.clone(), served.clone());
        self.stage.spawn(home, async move {
            let broker = Broker { stage: &stage, id };
            broker.load(&own).await;
            broker.save(&own).await;
        });
        let (stage, own) = (self.stage.clone(), served.clone());
        self.stage.spawn(
            home,
            async move { Broker { stage: &stage, id }.write_letters(&own).await },
        );
        served
    }

    /// Whether it goes on. It ends here if the lead has.
    pub(super) fn lasts(&self, served: &Served) -> bool {
        let (index, epoch) = served.lead;
        if !self
            .partition(&place(index))
            .is_ok_and(|it| it.leader_epoch() == Some(epoch))
        {
            served.close();
        }
        !served.is_over()
    }

    fn goes_on(&self, served: &Served) -> bool {
        !served.is_over() && !self.stage.is_closing.get()
    }

    async fn load(&self, served: &Served) {
        let (index, leader_epoch) = served.lead;
        while self.goes_on(served) {
            let told = self.ask_about(&key(index), Ask::Read { leader_epoch }).await;
            match (told, self.partition(&place(index))) {
                (Err(error), _) if passes(error) => self.stage.sleep(PAUSE_MS).await,
                (Ok(stored), Ok(partition)) if !served.is_over() => {
                    self.stage.count("queues that were loaded");
                    let queue = Queue::new(&stored, leader_epoch, partition.start_offset(), &self.rules());
                    *served.queue.borrow_mut() = Ok(Some(queue));
                    return;
                }
                _ => served.close(),
            }
        }
    }

    async fn save(&self, served: &Served) {
        while self.goes_on(served) {
            let Ok(Some(Some((version, write)))) = served.change(|queue| queue.unsaved()) else {
                self.stage.sleep(1).await;
                continue;
            };
            match self.ask_about(&key(served.lead.0), Ask::Write(write)).await {
                Ok(_) => _ = served.change(|queue| queue.saved(version)),
                Err(error) if is_final(error) => {
                    self.stage.count("leaders that the share coordinator fenced");
                    served.close();
                }
                Err(_) => {
                    _ = served.change(Queue::not_saved);
                    self.stage.sleep(PAUSE_MS).await;
                }
            }
        }
    }

    /// A letter may be written while its record's death is not saved yet.
    async fn write_letters(&self, served: &Served) {
        while self.goes_on(served) {
            self.stage.sleep(20).await;
            if let Ok(Some(dead)) = served.change(|queue| queue.dying())
                && !dead.is_empty()
                && let Some(end) = self.write_some(served.lead.0, &dead).await
            {
                _ = served.change(|queue| queue.buried(&dead, end));
            }
        }
    }

    /// The dead below the offset that it returns need no more.
    async fn write_some(&self, index: i32, dead: &[Dead]) -> Option<i64> {
        let form = Form {
            group: GROUP,
            copies: true,
            max_bytes: self.stage.between(0, 1_000) as usize,
            max_decompressed_bytes: 1 << 20,
            now_ms: self.host().node.clock().wall_ms(),
        };
        let letters = letters::write(&*self.partition(&place(index)).ok()?, dead, form).ok()?;
        if let Some(batch) = letters.batch {
            produce(self.stage, Some(self.id), (READ[1].into(), 0), batch.clone())
                .await
                .ok()?;
            for letter in records_in(batch).expect("it was just made") {
                self.stage.count("dead letters");
                self.stage.ledger.borrow_mut().queues.deliveries.post(index, &letter);
            }
        }
        Some(letters.end)
    }
}
