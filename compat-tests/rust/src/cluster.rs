//! Clients and helpers for the cluster under test. Names are unique per run, so a broker can be reused.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{Header, Message, OwnedHeaders, Timestamp};
use rdkafka::metadata::Metadata;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use crate::checks::{Outcome, Problem, equal, eventually, holds, patience, with_kills};
use crate::known::partitions_known;
use crate::persistent::{administer, again, look_up, next};
use crate::record::{Record, by_partition, now_ms, same};

/// A client-side handle on the cluster under test.
pub struct Cluster {
    pub bootstrap: String,
    /// The replication factor of every topic: the number of brokers, all of which are in `bootstrap`.
    pub replicas: i32,
    pub admin: AdminClient<DefaultClientContext>,
    run: String,
}

/// The function that implements a check.
pub type Body = fn(&Cluster) -> Outcome;

/// Names and values of a client's settings.
pub type Settings<'a> = &'a [(&'a str, &'a str)];

impl Cluster {
    pub fn new(bootstrap: &str) -> Self {
        let admin = config(bootstrap, &[]).create().expect("the settings are valid");
        let run = format!("{:x}-{:x}", now_ms() & 0xFF_FFFF, std::process::id());
        Self {
            bootstrap: bootstrap.to_owned(),
            replicas: bootstrap.split(',').count() as i32,
            admin,
            run,
        }
    }

    /// A name that no other run uses.
    pub fn name(&self, what: &str) -> String {
        format!("rust-{what}-{}", self.run)
    }

    /// Creates a topic, waits until its partitions have leaders, and returns its name.
    pub fn topic(&self, what: &str, partitions: i32, configs: Settings<'_>) -> Result<String, Problem> {
        let name = self.name(what);
        let mut topic = NewTopic::new(&name, partitions, TopicReplication::Fixed(self.replicas));
        for (key, value) in configs {
            topic = topic.set(key, value);
        }
        self.create(&topic, &AdminOptions::new())
            .map_err(|code| format!("creating {name}: {code}"))?;
        self.await_partitions(&name, partitions)?;
        Ok(name)
    }

    /// Creates a topic. Returns the broker's error code on failure.
    pub fn create(&self, topic: &NewTopic<'_>, options: &AdminOptions) -> Result<(), RDKafkaErrorCode> {
        administer(|| self.admin.create_topics([topic], options))
    }

    /// Fetches the metadata of one topic or of all.
    pub fn metadata(&self, topic: Option<&str>) -> KafkaResult<Metadata> {
        again(|| self.admin.inner().fetch_metadata(topic, patience()))
    }

    /// How many partitions the topic has.
    pub fn partitions(&self, topic: &str) -> KafkaResult<i32> {
        let metadata = self.metadata(Some(topic))?;
        Ok(metadata
            .topics()
            .first()
            .map_or(0, |topic| topic.partitions().len() as i32))
    }

    /// Waits until all brokers are in the metadata, and returns their ids.
    pub fn nodes(&self) -> Result<Vec<i32>, Problem> {
        let mut nodes = Vec::new();
        eventually("all brokers", || {
            nodes = self
                .metadata(None)?
                .brokers()
                .iter()
                .map(|broker| broker.id())
                .collect();
            Ok(nodes.len() == self.replicas as usize)
        })?;
        nodes.sort_unstable();
        Ok(nodes)
    }

    /// Waits until every broker of a cluster reports this partition count. Skips a killed broker, which catches up
    /// before it serves again.
    pub fn await_known(&self, topic: &str, partitions: i32) -> Result<(), Problem> {
        use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
        let gone = [BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof];
        for address in self.bootstrap.split(',').filter(|_| self.replicas > 1) {
            let knows = || match partitions_known(address, topic) {
                Err(error) if with_kills() && gone.contains(&error.kind()) => Ok(true),
                known => Ok(known? == partitions),
            };
            eventually(format_args!("{address} knows {topic}"), knows)?;
        }
        Ok(())
    }

    /// Waits until all partitions have leaders. Kafka responds to CreateTopics earlier, and acks=0 records would be
    /// lost.
    pub fn await_partitions(&self, topic: &str, partitions: i32) -> Result<(), Problem> {
        self.await_known(topic, partitions)?;
        let consumer = self.consumer(&[])?;
        eventually(format_args!("{topic} leads"), || {
            // Refresh librdkafka's cached metadata, which may predate the partitions.
            let known = consumer.fetch_metadata(Some(topic), patience()).is_ok();
            Ok(known && (0..partitions).all(|number| consumer.fetch_watermarks(topic, number, patience()).is_ok()))
        })
    }

    pub fn consumer(&self, settings: Settings<'_>) -> Result<BaseConsumer, Problem> {
        let group = self.name("unused");
        let defaults = [
            ("group.id", group.as_str()),
            ("enable.auto.commit", "false"),
            ("auto.offset.reset", "error"),
        ];
        Ok(config(&self.bootstrap, &[&defaults, settings].concat()).create()?)
    }

    pub fn producer(&self, settings: Settings<'_>) -> Result<Sender, Problem> {
        let answers = Answers::default();
        let mut config = config(&self.bootstrap, &[&[("linger.ms", "5")], settings].concat());
        if with_kills() && config.get("acks").is_none_or(|acks| acks == "all") {
            // A non-idempotent producer may duplicate and reorder records on retry, on Apache Kafka too.
            config.set("enable.idempotence", "true");
        }
        let raw = config.create_with_context(answers.clone())?;
        Ok(Sender { raw, answers, sent: 0 })
    }

    /// Produces to empty partitions and checks the acknowledged offsets. Returns the expected records, sorted by
    /// partition.
    pub fn send(&self, topic: &str, records: &[Record], settings: Settings<'_>) -> Result<Vec<Record>, Problem> {
        let mut sender = self.producer(settings)?;
        for record in records {
            sender.send(topic, record, Some(record.partition))?;
        }
        let answers = sender.close()?;
        let mut ends = BTreeMap::<i32, i64>::new();
        let mut expected = Vec::new();
        for (index, (record, answer)) in records.iter().zip(answers).enumerate() {
            let end = ends.entry(record.partition).or_default();
            let answer = answer.map_err(|error| format!("record {index} failed: {error}"))?;
            if !settings.contains(&("acks", "0")) {
                equal(*end, answer.offset, format_args!("offset of record {index}"))?;
            }
            expected.push(record.at(*end));
            *end += 1;
        }
        Ok(by_partition(expected))
    }

    /// Produces to an empty topic, reads everything back and compares.
    pub fn round_trip(&self, topic: &str, records: &[Record], settings: Settings<'_>) -> Result<String, Problem> {
        let expected = self.send(topic, records, settings)?;
        if settings
            .iter()
            .any(|setting| [("acks", "0"), ("acks", "1")].contains(setting))
        {
            // With acks=0 or acks=1, delivery does not mean that the records are committed and readable.
            let consumer = self.consumer(&[])?;
            eventually("all records are committed", || {
                Ok(self.count(&consumer, topic)? >= records.len())
            })?;
        }
        same(&expected, &self.read(topic, &[])?)
    }

    /// How many records of the topic can be read.
    fn count(&self, consumer: &BaseConsumer, topic: &str) -> KafkaResult<usize> {
        (0..self.partitions(topic)?)
            .map(|number| Ok(ends(consumer, topic, number)?.1 as usize))
            .sum()
    }

    /// Every record of the topic, by partition and offset.
    pub fn read(&self, topic: &str, settings: Settings<'_>) -> Result<Vec<Record>, Problem> {
        let consumer = self.consumer(settings)?;
        let count = self.count(&consumer, topic)?;
        let mut parts = TopicPartitionList::new();
        for number in 0..self.partitions(topic)? {
            parts.add_partition_offset(topic, number, Offset::Beginning)?;
        }
        consumer.assign(&parts)?;
        Ok(by_partition(poll(&consumer, count)?))
    }

    /// The group's committed offset for each partition, or -1 for none.
    pub fn committed(&self, group: &str, topic: &str, partitions: i32) -> Result<Vec<i64>, Problem> {
        let consumer = self.consumer(&[("group.id", group)])?;
        committed(&consumer, topic, partitions)
    }
}

/// The partition's low and high watermarks.
pub fn ends(consumer: &BaseConsumer, topic: &str, partition: i32) -> KafkaResult<(i64, i64)> {
    look_up(consumer, topic, partition, || {
        consumer.fetch_watermarks(topic, partition, patience())
    })
}

/// The committed offset of the consumer's group for each partition, or -1 for none.
pub fn committed(consumer: &BaseConsumer, topic: &str, partitions: i32) -> Result<Vec<i64>, Problem> {
    let mut parts = TopicPartitionList::new();
    parts.add_partition_range(topic, 0, partitions - 1);
    let found = again(|| consumer.committed_offsets(parts.clone(), patience()))?;
    let offset = |offset| {
        if let Offset::Offset(number) = offset {
            number
        } else {
            -1
        }
    };
    Ok(found.elements().iter().map(|part| offset(part.offset())).collect())
}

/// Reads exactly `count` records.
pub fn poll(consumer: &BaseConsumer, count: usize) -> Result<Vec<Record>, Problem> {
    let end = Instant::now() + patience();
    let mut records = Vec::new();
    while records.len() < count {
        holds(
            Instant::now() < end,
            format_args!("received {} of {count} records", records.len()),
        )?;
        if let Some(record) = next(consumer, std::time::Duration::from_millis(200)) {
            records.push(record?);
        }
    }
    Ok(records)
}

pub fn config(bootstrap: &str, settings: Settings<'_>) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set_log_level(RDKafkaLogLevel::Error);
    for (name, value) in settings {
        config.set(*name, *value);
    }
    config
}

/// A record's delivery report.
#[derive(Clone)]
pub struct Answer {
    pub partition: i32,
    pub offset: i64,
    /// Whether `timestamp` is a LogAppendTime.
    pub appended: bool,
    pub timestamp: i64,
}

/// Delivery reports, in send order.
#[derive(Clone, Default)]
pub struct Answers(Arc<Mutex<BTreeMap<usize, Result<Answer, KafkaError>>>>);

impl ClientContext for Answers {}

impl ProducerContext for Answers {
    type DeliveryOpaque = Box<usize>;

    fn delivery(&self, result: &DeliveryResult<'_>, index: Self::DeliveryOpaque) {
        let answer = match result {
            Ok(message) => Ok(Answer {
                partition: message.partition(),
                offset: message.offset(),
                appended: matches!(message.timestamp(), Timestamp::LogAppendTime(_)),
                timestamp: message.timestamp().to_millis().unwrap_or(-1),
            }),
            Err((error, _)) => Err(error.clone()),
        };
        if let Ok(mut answers) = self.0.lock() {
            answers.insert(*index, answer);
        }
    }
}

/// A producer that collects delivery reports.
pub struct Sender {
    raw: ThreadedProducer<Answers>,
    answers: Answers,
    sent: usize,
}

impl Sender {
    /// Enqueues a record. If `partition` is `None`, the client's partitioner chooses.
    pub fn send(&mut self, topic: &str, record: &Record, partition: Option<i32>) -> Result<(), Problem> {
        let mut made: BaseRecord<'_, [u8], [u8], _> =
            BaseRecord::with_opaque_to(topic, Box::new(self.sent)).timestamp(record.timestamp);
        made.partition = partition;
        made.key = record.key.as_deref();
        made.payload = record.value.as_deref();
        if !record.headers.is_empty() {
            let mut headers = OwnedHeaders::new();
            for (name, value) in &record.headers {
                headers = headers.insert(Header {
                    key: name,
                    value: value.as_ref(),
                });
            }
            made.headers = Some(headers);
        }
        self.raw.send(made).map_err(|(error, _)| error)?;
        self.sent += 1;
        Ok(())
    }

    /// Waits for all delivery reports.
    pub fn flush(&self) -> Result<Vec<Result<Answer, KafkaError>>, Problem> {
        self.raw.flush(patience())?;
        let answers = self.answers.0.lock().map_err(|_| "the delivery reports are lost")?;
        equal(self.sent, answers.len(), "answers")?;
        Ok(answers.values().cloned().collect())
    }

    /// The underlying rdkafka producer, for transaction calls.
    pub fn library(&self) -> &ThreadedProducer<Answers> {
        &self.raw
    }

    pub fn close(self) -> Result<Vec<Result<Answer, KafkaError>>, Problem> {
        self.flush()
    }
}
