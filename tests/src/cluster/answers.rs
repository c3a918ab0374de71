//! Who waits at one node for as long as that lives, whoever leads by then: what it is told at last has to be true.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{BatchEnd, Fate};
use node::Partition;
use node::metadata::Decision;
use weir_kafka::controller::decide::{PRODUCER_ID_BLOCK_SIZE, allocate_producer_ids};

use super::world::World;
use crate::simulation::Broken;

/// What counts once it is committed.
pub(super) enum Asked {
    /// A batch.
    Batch { base_offset: i64, crc: u32 },
    /// The block of producer ids that begins with this one.
    ProducerIds(i64),
}

/// Something that is in a leader's log, and not answered yet.
pub(super) struct Waiting {
    pub(super) node: i32,
    pub(super) life: u64,
    pub(super) partition: Arc<Partition>,
    pub(super) end: BatchEnd,
    pub(super) asked: Asked,
}

/// Of all.
#[derive(Default)]
pub(super) struct Answers {
    pub(super) waiting: Vec<Waiting>,
    /// The first id of each block that was given.
    given: BTreeSet<i64>,
}

impl World {
    /// What its node says of it; `None` once that has ended.
    pub(super) fn fate(&self, waiting: &Waiting) -> Option<Fate> {
        let member = self.member(waiting.node);
        (member.life == waiting.life && member.is_up()).then(|| waiting.partition.fate(waiting.end))
    }

    /// It is committed, as its node says.
    pub(super) fn answer(&mut self, waiting: &Waiting) -> Result<(), Broken> {
        match waiting.asked {
            Asked::Batch { base_offset, crc } => {
                // The replica may be gone before it is looked at again.
                let member = &self.members[waiting.node as usize - 1];
                let node = member.node.as_ref().expect("it answers");
                self.history.look(node, member.is_damaged)?;
                self.check_both_racks(waiting)?;
                let line = self.history.line_of(&waiting.partition);
                self.history.acknowledge(line, base_offset, crc)
            }
            Asked::ProducerIds(first) if self.answers.given.insert(first) => {
                self.report.outcome("blocks of producer ids");
                Ok(())
            }
            Asked::ProducerIds(first) => Err(Broken::new(
                "no producer id is given twice",
                format!("node {} gives those from {first} on again", waiting.node),
            )),
        }
    }

    /// Answers what has been committed meanwhile.
    pub(super) fn answer_late(&mut self) -> Result<(), Broken> {
        for waiting in std::mem::take(&mut self.answers.waiting) {
            // Whose batch has expired nobody can tell.
            let has_expired = waiting.partition.reader().start_offset() >= waiting.end.offset;
            match self.fate(&waiting).filter(|_| !has_expired) {
                Some(Fate::Open) => self.answers.waiting.push(waiting),
                Some(Fate::Committed) => self.answer(&waiting)?,
                Some(Fate::Overruled) => self.report.outcome("told that another leader has overruled it"),
                None => {}
            }
        }
        Ok(())
    }

    /// Asks some node that takes itself for the controller for a block of producer ids.
    pub(super) fn ask_for_producer_ids(&mut self) {
        let id = self.random.between(1, self.options.nodes as u64) as i32;
        let member = self.member(id);
        let Some(node) = member.node.clone().filter(|_| member.paused_until <= self.now) else {
            return;
        };
        let partition = node.metadata_partition();
        let Some(epoch) = partition.established_epoch() else {
            return;
        };
        let proposal = node.propose(|image| {
            let block = allocate_producer_ids(image, id, epoch, PRODUCER_ID_BLOCK_SIZE, &BTreeSet::new());
            let Decision { records, response } = block.expect("ids are left");
            let response = response.first;
            Decision { records, response }
        });
        if let Some((end, first)) = proposal.ok().and_then(|it| Some((it.end?, it.response))) {
            self.answers.waiting.push(Waiting {
                node: id,
                life: member.life,
                partition,
                end,
                asked: Asked::ProducerIds(first),
            });
            self.send_all();
        }
    }
}
