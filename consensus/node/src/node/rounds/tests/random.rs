//! Several clients that mix staged and direct requests, while segments roll and the tails run out of memory.

use std::collections::VecDeque;

use consensus::{BatchEnd, CommitStatus};

use super::*;
use crate::Ticket;

const SEEDS: u64 = 8;
const STEPS: usize = 400;
const CLIENTS: usize = 3;
const MAX_IN_FLIGHT: usize = 5;

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

enum InFlight {
    Staged(Staged),
    Deferred(Ticket, Vec<StagedBatch>),
}

/// Where a client was told that a batch is.
struct Written {
    index: i32,
    crc: u32,
    base_offset: i64,
    end: BatchEnd,
}

#[derive(Default)]
struct Client {
    lane: Arc<Lane>,
    in_flight: VecDeque<InFlight>,
    /// In the order in which the batches were sent.
    written: Vec<Written>,
    placed: usize,
    declined: usize,
}

impl Client {
    fn send(&mut self, fixture: &Fixture, random: &mut Random, name: &str) {
        if self.lane.is_held() || self.in_flight.len() == MAX_IN_FLIGHT {
            return;
        }
        // A preference for direct appends is only about speed, and would leave few requests to stage.
        self.lane.begin_request();
        match random.below(10) {
            0 | 1 => _ = fixture.node.flusher().pass(),
            2 => fixture.node.run_early_round(),
            _ => {}
        }
        let (partitions, value) = (1 + random.below(7), name.repeat(1 + random.below(30)));
        let indexes = (0..PARTITIONS).filter(|index| (partitions >> index) & 1 == 1);
        let batches: Vec<_> = indexes.map(|index| to(index, batch(value.as_bytes()))).collect();
        if random.below(8) > 0 {
            let staged = fixture.node.stage(&self.lane, batches);
            self.in_flight.push_back(InFlight::Staged(staged));
        } else if let Some(ticket) = self.lane.defer_if_busy() {
            self.in_flight.push_back(InFlight::Deferred(ticket, batches));
        } else {
            self.append(fixture, batches, false);
        }
    }

    /// Completes the oldest request if it is ready. Returns whether it was.
    fn poll(&mut self, fixture: &Fixture) -> bool {
        let ready = self.in_flight.pop_front_if(|it| match it {
            InFlight::Staged(staged) => is_finished(staged),
            InFlight::Deferred(ticket, _) => is_ready(ticket.turn(), Waker::noop()),
        });
        match ready {
            Some(InFlight::Staged(staged)) => {
                let (outcome, _ticket) = staged.into_outcome();
                let placed = offsets(&outcome).iter().flatten().count();
                self.placed += placed;
                self.declined += outcome.batches.len() - placed;
                self.append(fixture, outcome.batches, outcome.is_committed);
            }
            Some(InFlight::Deferred(_ticket, batches)) => self.append(fixture, batches, false),
            None => return false,
        }
        true
    }

    /// Appends the batches that are not placed.
    fn append(&mut self, fixture: &Fixture, batches: Vec<StagedBatch>, is_committed: bool) {
        for staged in batches {
            let index = staged.partition.partition;
            let partition = fixture.partition(index);
            let (base_offset, end) = match staged.placed {
                Some(placed) => (placed.base_offset, placed.end),
                None => {
                    let end = fixture.node.append_awaited(&partition, &staged.batch).unwrap().end();
                    (end.offset - 1, end)
                }
            };
            assert!(!is_committed || partition.commit_status(end) == CommitStatus::Committed);
            self.written.push(Written {
                index,
                crc: staged.batch.header.crc,
                base_offset,
                end,
            });
        }
    }

    /// Whether the batches are in the order in which they were sent. Asserts that each is committed at its offset.
    fn is_in_order(&self, fixture: &Fixture) -> bool {
        for written in &self.written {
            let partition = fixture.partition(written.index);
            assert_eq!(partition.commit_status(written.end), CommitStatus::Committed);
            let reader = partition.reader();
            let stored = reader.read(written.base_offset, reader.end(), 1).unwrap().unwrap();
            let header = BatchHeader::parse(&stored.read().unwrap()).unwrap();
            assert_eq!((header.base_offset, header.crc), (written.base_offset, written.crc));
        }
        (0..PARTITIONS).all(|index| {
            let of_partition = self.written.iter().filter(|it| it.index == index);
            of_partition.is_sorted_by(|a, b| a.base_offset < b.base_offset)
        })
    }
}

fn run(seed: u64) {
    // The smaller memory has one chunk for each partition.
    let fixture = Fixture::with([48 << 10, 1 << 20][seed as usize % 2], 5_000);
    let (flusher, mut random) = (fixture.node.flusher(), Random(seed));
    let (mut clients, mut open_pass) = (<[Client; CLIENTS]>::default(), None);
    for step in 0..STEPS {
        let client = &mut clients[random.below(CLIENTS)];
        match random.below(20) {
            0..8 => client.send(&fixture, &mut random, &format!("step {step} ")),
            8..13 => while client.poll(&fixture) {},
            13..16 => _ = flusher.pass(),
            16..18 => match open_pass.take() {
                Some(pass) => flusher.finish_pass(pass),
                None => open_pass = flusher.begin(),
            },
            18 => {
                // The request times out.
                if let Some(InFlight::Staged(staged)) = client.in_flight.front() {
                    staged.interrupt();
                }
            }
            _ if open_pass.is_none() => flusher.maintain_rings(),
            _ => {}
        }
    }
    open_pass.into_iter().for_each(|pass| flusher.finish_pass(pass));
    fixture.run_until_idle();
    for client in &mut clients {
        while client.poll(&fixture) {}
        assert!(
            client.in_flight.is_empty() && !client.lane.is_held(),
            "seed {seed} hangs"
        );
    }
    fixture.run_until_idle();
    let sum = |count: fn(&Client) -> usize| clients.iter().map(count).sum::<usize>();
    let appended = fixture.ends().iter().sum::<i64>() - i64::from(PARTITIONS);
    assert_eq!(appended as usize, sum(|it| it.written.len()), "seed {seed}");
    let has_rolled = (0..PARTITIONS).any(|index| fixture.partition(index).reader().segments().len() > 1);
    let is_covered = sum(|it| it.placed) > 0 && sum(|it| it.declined) > 0 && has_rolled;
    assert!(is_covered, "seed {seed} covers too little");
    assert!(
        clients.iter().all(|it| it.is_in_order(&fixture)),
        "seed {seed} reorders batches"
    );
}

#[test]
fn each_clients_batches_are_appended_once_and_in_order() {
    assert_detects(Bug::RoundOvertakesDeclined, || {
        (0..SEEDS).for_each(run);
        true
    });
}
