//! Simulated table writers and Kafka producers.

use bytes::Bytes;
use consensus::{Append, AppendError};
use node::Clock;
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::{KEYS, PendingAck, Producer, World};
use crate::tests::fixture::{TestEnv, wait};
use crate::{OnlyIf, Outcome, Write};

pub(super) fn producer_batch(batch: &BatchBuilder) -> ProducedBatch {
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    ProducedBatch::new(header, bytes)
}

impl World {
    pub(super) fn write(&mut self, env: &TestEnv) {
        let key = self.random.random_range(0..KEYS);
        let end = env.table.reader.end_offset();
        let newest = self.rows(end).get(&key).map(|(offset, _)| *offset);
        let (value, only_if) = match self.random.random_range(0..7) {
            0 => (None, OnlyIf::Always),
            1 | 2 => (Some(self.value()), OnlyIf::Absent),
            4 => (Some(self.value()), OnlyIf::Present),
            3 => (Some(self.value()), OnlyIf::At(newest.unwrap_or(0))),
            _ => (Some(self.value()), OnlyIf::Always),
        };
        let ends_ms = self.random_expiry();
        self.write_row(env, key, value, only_if, ends_ms);
    }

    pub(super) fn write_row(
        &mut self,
        env: &TestEnv,
        key: u8,
        value: Option<Bytes>,
        only_if: OnlyIf,
        ends_ms: Option<i64>,
    ) {
        let end = env.table.reader.end_offset();
        let newest = self.rows(end).get(&key).map(|(offset, _)| *offset);
        let write = Write {
            key: Bytes::copy_from_slice(&[key]),
            value: value.clone(),
            only_if,
            ends_ms,
        };
        let decided = wait(&env.node, env.table.decide(write)).unwrap();
        self.trace(|| format!("{key} {only_if:?} deletes: {}: {:?}", value.is_none(), decided.outcome));
        let holds = match only_if {
            OnlyIf::Always => true,
            OnlyIf::Absent => newest.is_none(),
            OnlyIf::Present => newest.is_some(),
            OnlyIf::At(offset) | OnlyIf::Ended(offset) => newest == Some(offset),
        };
        let verdict = self.predict_unique(env, &[(key, value.clone())]);
        let expected = match (holds, value.is_none() && newest.is_none()) {
            (false, _) => Outcome::Refused(newest),
            (true, true) => Outcome::Unneeded,
            (true, false) if verdict.taken.is_some() => Outcome::Taken("u".into()),
            (true, false) => Outcome::Written(self.delete_expired(&verdict, end)),
        };
        assert_eq!(decided.outcome, expected, "key {key} at {newest:?}, {only_if:?}");
        if let Outcome::Written(offset) = decided.outcome {
            self.log.insert(offset, (key, value, ends_ms));
        }
        let last_of_key = self.log.iter().rfind(|(_, (of, ..))| *of == key);
        let mut depends_on = last_of_key.map_or(0, |(offset, _)| offset + 1);
        if matches!(decided.outcome, Outcome::Taken(_)) {
            depends_on = depends_on.max(verdict.taken.unwrap_or_default());
        }
        self.waiting.push(PendingAck { decided, depends_on });
    }

    /// Writes several rows atomically, with random preconditions.
    pub(super) fn write_atomic(&mut self, env: &TestEnv) {
        let end = env.table.reader.end_offset();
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
                ends_ms: self.random_expiry(),
            });
        }
        let rows: Vec<_> = writes.iter().map(|write| (write.key[0], write.value.clone())).collect();
        let verdict = self.predict_unique(env, &rows);
        let decided = wait(&env.node, env.table.decide_together(reads, writes.clone())).unwrap();
        let outcomes: Vec<_> = decided.iter().map(|decided| decided.outcome.clone()).collect();
        self.trace(|| format!("together from {first} on: {outcomes:?}"));
        let is_refused = outcomes
            .iter()
            .any(|outcome| matches!(outcome, Outcome::Refused(_) | Outcome::Taken(_)));
        let is_allowed = all_hold && verdict.taken.is_none();
        assert_eq!(is_refused, !is_allowed, "{outcomes:?} {all_hold} {verdict:?}");
        if is_allowed {
            self.delete_expired(&verdict, end);
        }
        for (write, outcome) in writes.into_iter().zip(&outcomes[1..]) {
            if let Outcome::Written(offset) = outcome {
                assert!(!is_refused, "one is written, and another refused: {outcomes:?}");
                self.log.insert(*offset, (write.key[0], write.value, write.ends_ms));
            }
        }
        let depends_on = self.log.last_key_value().map_or(0, |(offset, _)| offset + 1);
        let last = decided.into_iter().next_back().expect("each write has an outcome");
        if !is_refused {
            self.waiting.push(PendingAck {
                decided: last,
                depends_on,
            });
        }
    }

    /// An expiry time close to now, for a fifth of the rows.
    fn random_expiry(&mut self) -> Option<i64> {
        let soon = self.random.random_range(-500..5_000);
        self.random.random_bool(0.2).then(|| self.clock.wall_ms() + soon)
    }

    /// Deletes the expired rows.
    pub(super) fn expire_rows(&mut self, env: &TestEnv) {
        let end = env.table.reader.end_offset();
        let ended = env.table.end_rows();
        self.trace(|| format!("ended: {ended:?}"));
        let deletions = ended.iter().map(|key| (key[0], None, None));
        self.log.extend((end..).zip(deletions));
    }

    /// Appends a batch as a Kafka producer.
    pub(super) fn produce(&mut self, env: &TestEnv) {
        if self.random.random_bool(0.2) {
            return self.retry_batch(env);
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
                2 if self.skips_invalid => Some(Bytes::from_static(b"[1]")),
                _ => Some(self.value()),
            };
            let ends = self.random_expiry();
            let text = ends.map(|ends| ends.to_string());
            let headers: Vec<_> = text.iter().map(|text| ("expires", Some(text.as_bytes()))).collect();
            batch.push(7, Some(&[key]), value.as_deref(), &headers);
            records.push((key, value, ends));
        }
        let batch = producer_batch(&batch);
        let rows: Vec<_> = records.iter().map(|(key, value, _)| (*key, value.clone())).collect();
        let verdict = self.predict_unique(env, &rows);
        let end = env.table.reader.end_offset();
        let appended = env.node.append_awaited(&env.table.partition, &batch);
        self.trace(|| format!("produced: {records:?}: {appended:?}"));
        match (appended, verdict.taken) {
            (Ok(Append::Written(written)), None) => {
                assert_eq!(written.start.offset, self.delete_expired(&verdict, end));
                let count = records.len() as i32;
                self.log.extend((written.start.offset..).zip(records));
                self.producer = Producer {
                    id,
                    sequence: sequence + count,
                    last: Some((batch, written.start.offset)),
                };
            }
            // The rejection must wait for the commit of the records that it depends on.
            (Err(AppendError::Record { rests_on, .. }), Some(taken)) => {
                let committed = env.table.reader.high_watermark().offset;
                assert!(taken <= rests_on.map_or(committed, |end| end.offset));
            }
            (appended, _) => panic!("{appended:?} {verdict:?}"),
        }
    }

    /// A retried batch must be acknowledged as a duplicate, even if other rows have its unique values by now.
    fn retry_batch(&mut self, env: &TestEnv) {
        let Some((batch, at)) = &self.producer.last else { return };
        let appended = env.node.append_awaited(&env.table.partition, batch);
        assert!(
            matches!(appended, Ok(Append::Duplicate { base_offset, .. }) if base_offset == *at),
            "{appended:?} for a retry of the batch at {at}"
        );
    }
}
