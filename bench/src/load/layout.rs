//! A topic's leaders and replicas, from a Metadata response.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Problem;
use super::admin::{ADMIN_TIMEOUT, Admin};
use super::plan::Leader;
use super::request::begin_request;
use crate::wire::{Malformed, Put as _, Reader};

/// v4 is the first version that can disable topic auto-creation.
const METADATA: (i16, i16) = (3, 4);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The brokers and one topic's partition assignment.
#[derive(Debug)]
pub(super) struct Layout {
    /// Broker addresses by id.
    pub(super) brokers: BTreeMap<i32, String>,
    /// Empty if the topic is unknown.
    pub(super) partitions: BTreeMap<i32, PartitionInfo>,
}

/// A partition's leader, replicas and ISR.
#[derive(Debug)]
pub(super) struct PartitionInfo {
    /// -1 if there is no leader.
    pub(super) leader: i32,
    pub(super) replicas: Vec<i32>,
    pub(super) in_sync: Vec<i32>,
}

impl Layout {
    /// Sends one Metadata request.
    pub(super) fn fetch(admin: &mut Admin, topic: &str) -> Result<Self, Problem> {
        let mut request = begin_request(METADATA);
        request.count(1).string(topic.as_bytes()).i8(0);
        Ok(Self::read(Reader::new(&mut admin.call(request)?))?)
    }

    /// Polls until `condition` holds. Fails with `timeout_error` otherwise.
    pub(super) fn wait_until(
        admin: &mut Admin,
        topic: &str,
        timeout_error: &'static str,
        condition: impl Fn(&Layout) -> bool,
    ) -> Result<Self, Problem> {
        let began = Instant::now();
        while began.elapsed() < ADMIN_TIMEOUT {
            let layout = Self::fetch(admin, topic)?;
            if condition(&layout) {
                return Ok(layout);
            }
            // Poll large topics less often, because the responses slow down partition creation.
            std::thread::sleep(POLL_INTERVAL * (1 + layout.partitions.len() as u32 / 200));
        }
        Err(Problem::Unexpected(timeout_error))
    }

    /// Waits until partitions `0..partitions` have leaders and all replicas are in sync.
    pub(super) fn await_in_sync(admin: &mut Admin, topic: &str, partitions: i32) -> Result<Self, Problem> {
        Self::wait_until(admin, topic, "the topic's replicas did not join the ISR", |layout| {
            let mut info = layout.partitions.values();
            layout.leaders(partitions).is_ok() && info.all(|it| it.in_sync.len() == it.replicas.len())
        })
    }

    /// Whether each partition is led by its first replica.
    pub(super) fn has_preferred_leaders(&self) -> bool {
        self.partitions
            .values()
            .all(|info| info.replicas.first() == Some(&info.leader))
    }

    /// The address of a partition's leader.
    pub(super) fn leader_of(&self, partition: i32) -> Result<&str, Problem> {
        let info = self.partitions.get(&partition);
        let server = info.and_then(|info| self.brokers.get(&info.leader));
        Ok(server.ok_or(Problem::Unexpected("a partition has no leader"))?)
    }

    /// Groups partitions `0..partitions` by leader. Their end offsets are unknown and set to 0.
    pub(super) fn leaders(&self, partitions: i32) -> Result<Vec<Leader>, Problem> {
        let mut led: BTreeMap<&str, Vec<(i32, i64)>> = BTreeMap::new();
        for partition in 0..partitions {
            led.entry(self.leader_of(partition)?).or_default().push((partition, 0));
        }
        let leaders = led.into_iter().map(|(server, partitions)| Leader {
            server: server.to_owned(),
            partitions,
        });
        Ok(leaders.collect())
    }

    fn read(mut reader: Reader<'_>) -> Result<Self, Malformed> {
        let (_correlation, _throttle) = (reader.i32()?, reader.i32()?);
        let mut brokers = BTreeMap::new();
        for _ in 0..reader.array()? {
            let (id, host, port, _rack) = (
                reader.i32()?,
                reader.string()?,
                reader.i32()?,
                reader.nullable_string()?,
            );
            brokers.insert(id, format!("{}:{port}", String::from_utf8_lossy(host)));
        }
        let (_cluster, _controller, _topics) = (reader.nullable_string()?, reader.i32()?, reader.array()?);
        let (_error, _name, _is_internal) = (reader.i16()?, reader.string()?, reader.i8()?);
        let mut partitions = BTreeMap::new();
        for _ in 0..reader.array()? {
            let (_error, partition, leader) = (reader.i16()?, reader.i32()?, reader.i32()?);
            let (replicas, in_sync) = (read_broker_ids(&mut reader)?, read_broker_ids(&mut reader)?);
            partitions.insert(
                partition,
                PartitionInfo {
                    leader,
                    replicas,
                    in_sync,
                },
            );
        }
        Ok(Layout { brokers, partitions })
    }
}

fn read_broker_ids(reader: &mut Reader<'_>) -> Result<Vec<i32>, Malformed> {
    (0..reader.array()?).map(|_| reader.i32()).collect()
}
