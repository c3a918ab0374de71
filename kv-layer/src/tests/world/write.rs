//! Writers, and Kafka's producers.

use bytes::Bytes;
use consensus::{Append, AppendError};
use node::Clock;
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::{KEYS, Producer, Waiting, World};
use crate::tests::life::{Life, wait};
use crate::{OnlyIf, Outcome, Write};

/// A batch as it comes from a producer.
pub(super) fn produced(batch: &BatchBuilder) -> ProducedBatch {
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    ProducedBatch::new(header, bytes)
}

impl World {
    pub(super) fn write(&mut self, life: &Life) {
        let key = self.random.random_range(0..KEYS);
        let end = life.table.reader.end_offset();
        let newest = self.rows(end).get(&key).map(|(offset, _)| *offset);
        let (value, only_if) = match self.random.random_range(0..7) {
            0 => (None, OnlyIf::Always),
            1 | 2 => (Some(self.value()), OnlyIf::Absent),
            4 => (Some(self.value()), OnlyIf::Present),
            3 => (Some(self.value()), OnlyIf::At(newest.unwrap_or(0))),
            _ => (Some(self.value()), OnlyIf::Always),
        };
        let ends_ms = self.row_end();
        self.write_this(life, key, value, only_if, ends_ms);
    }

    pub(super) fn write_this(
        &mut self,
        life: &Life,
        key: u8,
        value: Option<Bytes>,
        only_if: OnlyIf,
        ends_ms: Option<i64>,
    ) {
        let end = life.table.reader.end_offset();
        let newest = self.rows(end).get(&key).map(|(offset, _)| *offset);
        let write = Write {
            key: Bytes::copy_from_slice(&[key]),
            value: value.clone(),
            only_if,
            ends_ms,
        };
        let decided = wait(&life.node, life.table.decide(write)).unwrap();
        self.say(|| format!("{key} {only_if:?} deletes: {}: {:?}", value.is_none(), decided.outcome));
        let holds = match only_if {
            OnlyIf::Always => true,
            OnlyIf::Absent => newest.is_none(),
            OnlyIf::Present => newest.is_some(),
            OnlyIf::At(offset) | OnlyIf::Ended(offset) => newest == Some(offset),
        };
        let verdict = self.judge(life, &[(key, value.clone())]);
        let expected = match (holds, value.is_none() && newest.is_none()) {
            (false, _) => Outcome::Refused(newest),
            (true, true) => Outcome::Unneeded,
            (true, false) if verdict.taken.is_some() => Outcome::Taken("u".into()),
            (true, false) => Outcome::Written(self.delete_ended(&verdict, end)),
        };
        assert_eq!(decided.outcome, expected, "key {key} at {newest:?}, {only_if:?}");
        if let Outcome::Written(offset) = decided.outcome {
            self.log.insert(offset, (key, value, ends_ms));
        }
        let last_of_key = self.log.iter().rfind(|(_, (of, ..))| *of == key);
        let mut rests_on = last_of_key.map_or(0, |(offset, _)| offset + 1);
        if matches!(decided.outcome, Outcome::Taken(_)) {
            rests_on = rests_on.max(verdict.taken.unwrap_or_default());
        }
        self.waiting.push(Waiting { decided, rests_on });
    }

    /// Several rows are written, or none.
    pub(super) fn write_together(&mut self, life: &Life) {
        let end = life.table.reader.end_offset();
        let newest = self.rows(end);
        let first = self.random.random_range(0..KEYS - 3);
        let mut condition = |key: u8| {
            let at = newest.get(&key).map(|(offset, _)| *offset);
            let (only_if, holds) = match (self.random.random_range(0..5), at) {
                (0, _) => (OnlyIf::Absent, at.is_none()),
                (1, _) => (OnlyIf::Present, at.is_some()),
                (2, Some(at)) => (OnlyIf::At(at), true),
                _ => (OnlyIf::Always, true),
            };
            (Bytes::copy_from_slice(&[key]), only_if, holds)
        };
        let (read, only_if, mut all_hold) = condition(first);
        let reads = vec![(read, only_if)];
        let conditions = [condition(first + 1), condition(first + 2)];
        let mut writes = Vec::new();
        for (key, only_if, holds) in conditions {
            all_hold &= holds;
            writes.push(Write {
                key,
                value: (!self.random.random_bool(0.2)).then(|| self.value()),
                only_if,
                ends_ms: self.row_end(),
            });
        }
        let rows: Vec<_> = writes.iter().map(|write| (write.key[0], write.value.clone())).collect();
        let verdict = self.judge(life, &rows);
        let decided = wait(&life.node, life.table.decide_together(reads, writes.clone())).unwrap();
        let outcomes: Vec<_> = decided.iter().map(|decided| decided.outcome.clone()).collect();
        self.say(|| format!("together from {first} on: {outcomes:?}"));
        let is_refused = outcomes
            .iter()
            .any(|outcome| matches!(outcome, Outcome::Refused(_) | Outcome::Taken(_)));
        let may_be = all_hold && verdict.taken.is_none();
        assert_eq!(is_refused, !may_be, "{outcomes:?} {all_hold} {verdict:?}");
        if may_be {
            self.delete_ended(&verdict, end);
        }
        for (write, outcome) in writes.into_iter().zip(&outcomes[1..]) {
            if let Outcome::Written(offset) = outcome {
                assert!(!is_refused, "one is written, and another refused: {outcomes:?}");
                self.log.insert(*offset, (write.key[0], write.value, write.ends_ms));
            }
        }
        let rests_on = self.log.last_key_value().map_or(0, |(offset, _)| offset + 1);
        let last = decided.into_iter().next_back().expect("one for each");
        if !is_refused {
            self.waiting.push(Waiting {
                decided: last,
                rests_on,
            });
        }
    }

    /// When a row ends: a few do soon.
    fn row_end(&mut self) -> Option<i64> {
        let soon = self.random.random_range(-500..5_000);
        self.random.random_bool(0.2).then(|| self.clock.wall_ms() + soon)
    }

    /// What has ended is deleted.
    pub(super) fn end_rows(&mut self, life: &Life) {
        let end = life.table.reader.end_offset();
        let ended = life.table.end_rows();
        self.say(|| format!("ended: {ended:?}"));
        let deletions = ended.iter().map(|key| (key[0], None, None));
        self.log.extend((end..).zip(deletions));
    }

    /// A Kafka producer's batch.
    pub(super) fn produce(&mut self, life: &Life) {
        if self.random.random_bool(0.2) {
            return self.repeat(life);
        }
        let codec = match self.random.random_bool(0.5) {
            true => Codec::None,
            false => Codec::Lz4,
        };
        let (id, sequence) = (self.producer.id, self.producer.sequence);
        let mut batch = BatchBuilder::new(codec).producer(id, 0, sequence);
        let mut records = Vec::new();
        for _ in 0..self.random.random_range(1..5) {
            let key = self.random.random_range(0..KEYS);
            let value = match self.random.random_range(0..10) {
                0 | 1 => None,
                2 if self.takes_any => Some(Bytes::from_static(b"[1]")),
                _ => Some(self.value()),
            };
            let ends = self.row_end();
            let text = ends.map(|ends| ends.to_string());
            let headers: Vec<_> = text.iter().map(|text| ("expires", Some(text.as_bytes()))).collect();
            batch.push(7, Some(&[key]), value.as_deref(), &headers);
            records.push((key, value, ends));
        }
        let batch = produced(&batch);
        let rows: Vec<_> = records.iter().map(|(key, value, _)| (*key, value.clone())).collect();
        let verdict = self.judge(life, &rows);
        let end = life.table.reader.end_offset();
        let appended = life.node.append(&life.table.partition, &batch);
        self.say(|| format!("produced: {records:?}: {appended:?}"));
        match (appended, verdict.taken) {
            (Ok(Append::Written(written)), None) => {
                assert_eq!(written.start.offset, self.delete_ended(&verdict, end));
                let count = records.len() as i32;
                self.log.extend((written.start.offset..).zip(records));
                self.producer = Producer {
                    id,
                    sequence: sequence + count,
                    last: Some((batch, written.start.offset)),
                };
            }
            // Nobody is told before that is committed which it rests on.
            (Err(AppendError::Record { rests_on, .. }), Some(taken)) => {
                let committed = life.table.reader.high_watermark().offset;
                assert!(taken <= rests_on.map_or(committed, |end| end.offset));
            }
            (appended, _) => panic!("{appended:?} {verdict:?}"),
        }
    }

    /// A producer sends again what is in the log: that is said to him, whoever has its values now.
    fn repeat(&mut self, life: &Life) {
        let Some((batch, at)) = &self.producer.last else { return };
        let appended = life.node.append(&life.table.partition, batch);
        assert!(
            matches!(appended, Ok(Append::Duplicate { base_offset, .. }) if base_offset == *at),
            "{appended:?} for a repeat of what is at {at}"
        );
    }
}
