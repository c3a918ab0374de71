//! A partition with known contents: one idempotent producer's records, with offsets equal to their sequence numbers.

use bytes::Bytes;
use crash_tests::client::{Acks, Brokers, ClientError, Connection, LATEST, ProducerIdentity};
use crash_tests::payload;
use storage::compression::Codec;

pub(crate) const CONFIGS: [(&str, &str); 3] = [
    ("segment.ms", "10000"),
    ("index.interval.bytes", "64"),
    ("retention.ms", "-1"),
];
const RECORDS_PER_BATCH: i64 = 4;
/// The batches' timestamps span three segments.
const BATCHES: i64 = 30;
const END_OFFSET: i64 = BATCHES * RECORDS_PER_BATCH;

pub(crate) struct Records {
    pub(crate) topic: String,
    pub(crate) index: i32,
    pub(crate) identity: ProducerIdentity,
}

impl Records {
    /// The partition's directory name.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    pub(crate) fn write(&self, brokers: &mut Brokers) {
        (0..BATCHES).for_each(|number| brokers.call(|it| self.produce(it, number)).unwrap());
    }

    /// Fetches from each batch's offset and describes every response with corrupt data. Ignores error responses.
    pub(crate) fn corrupt_responses(&self, broker: &mut Connection) -> Vec<String> {
        let spoiled = |number| match self.fetch(broker, number * RECORDS_PER_BATCH) {
            Err(ClientError::Protocol(problem)) => Some(problem),
            _ => None,
        };
        (0..BATCHES).filter_map(spoiled).collect()
    }

    /// Verifies the leader's log, indexes and producer snapshot through the Kafka protocol.
    pub(crate) fn verify(&self, leader: &mut Connection) -> Result<(), ClientError> {
        // The producer state is intact: a retry of the last batch is deduplicated.
        self.produce(leader, BATCHES - 1)?;
        assert_eq!(leader.list_offset(&self.topic, self.index, LATEST)?, END_OFFSET);
        for number in 0..BATCHES {
            let offset = number * RECORDS_PER_BATCH;
            assert!(self.fetch(leader, offset)? > 0, "nothing at {offset}");
            assert_eq!(leader.list_offset(&self.topic, self.index, timestamp(number))?, offset);
        }
        Ok(())
    }

    fn fetch(&self, broker: &mut Connection, from: i64) -> Result<usize, ClientError> {
        let fetched = broker.fetch(&self.topic, self.index, from, 0)?;
        for (record, due) in fetched.batches.iter().flat_map(|batch| &batch.records).zip(from..) {
            let found = (record.offset, payload::identify(record));
            if found != (due, Ok((0, due as u64))) {
                return Err(ClientError::Protocol(format!("found {found:?}, expected {due}")));
            }
        }
        Ok(fetched.batches.len())
    }

    fn produce(&self, broker: &mut Connection, number: i64) -> Result<(), ClientError> {
        let offset = broker.produce(&self.topic, self.index, self.batch(number), Acks::All)?;
        assert_eq!(offset, number * RECORDS_PER_BATCH);
        Ok(())
    }

    fn batch(&self, number: i64) -> Bytes {
        let first = number * RECORDS_PER_BATCH;
        let producer = Some((self.identity, first as i32));
        payload::batch(
            0,
            first as u64,
            RECORDS_PER_BATCH as u32,
            producer,
            Codec::None,
            timestamp(number),
        )
    }
}

fn timestamp(number: i64) -> i64 {
    static FIRST: std::sync::LazyLock<i64> = std::sync::LazyLock::new(crash_tests::load::now_ms);
    *FIRST + number * 1_000
}
