//! Where the partitions of a topic are, as a broker tells it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Problem;
use super::admin::{Admin, PATIENCE};
use super::plan::Leader;
use super::request::begin_request;
use crate::wire::{Malformed, Put as _, Reader};

/// The first version in which asking for a topic need not create it.
const METADATA: (i16, i16) = (3, 4);
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(20);

/// The brokers, and what each has of one topic.
#[derive(Debug)]
pub(super) struct Layout {
    /// Their addresses, by their ids.
    pub(super) brokers: BTreeMap<i32, String>,
    /// None while the topic is unknown.
    pub(super) partitions: BTreeMap<i32, Placed>,
}

/// The brokers of one partition.
#[derive(Debug)]
pub(super) struct Placed {
    /// −1: none.
    pub(super) leader: i32,
    pub(super) replicas: Vec<i32>,
    pub(super) in_sync: Vec<i32>,
}

impl Layout {
    /// As it is now.
    pub(super) fn ask(admin: &mut Admin, topic: &str) -> Result<Self, Problem> {
        let mut request = begin_request(METADATA);
        request.count(1).string(topic.as_bytes()).i8(0);
        Ok(Self::read(Reader::new(&mut admin.call(request)?))?)
    }

    /// Once it is as wanted; `otherwise` is said where it never is.
    pub(super) fn once(
        admin: &mut Admin,
        topic: &str,
        otherwise: &'static str,
        is_wanted: impl Fn(&Layout) -> bool,
    ) -> Result<Self, Problem> {
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            let layout = Self::ask(admin, topic)?;
            if is_wanted(&layout) {
                return Ok(layout);
            }
            // An answer about thousands of partitions keeps the broker from making them.
            std::thread::sleep(PAUSE * (1 + layout.partitions.len() as u32 / 200));
        }
        Err(Problem::Unexpected(otherwise))
    }

    /// Once so many partitions have a leader, and all their replicas in sync.
    pub(super) fn once_whole(admin: &mut Admin, topic: &str, partitions: i32) -> Result<Self, Problem> {
        Self::once(admin, topic, "the topic's replicas do not come in sync", |layout| {
            let mut placed = layout.partitions.values();
            layout.leaders(partitions).is_ok() && placed.all(|it| it.in_sync.len() == it.replicas.len())
        })
    }

    /// The address of a partition's leader.
    pub(super) fn leader_of(&self, partition: i32) -> Result<&str, Problem> {
        let placed = self.partitions.get(&partition);
        let server = placed.and_then(|placed| self.brokers.get(&placed.leader));
        Ok(server.ok_or(Problem::Unexpected("a partition has no leader"))?)
    }

    /// Who leads the first so many partitions. Their ends are not known, and given as 0.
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

    fn read(mut answer: Reader<'_>) -> Result<Self, Malformed> {
        let (_correlation, _throttle) = (answer.i32()?, answer.i32()?);
        let mut brokers = BTreeMap::new();
        for _ in 0..answer.array()? {
            let (id, host, port, _rack) = (
                answer.i32()?,
                answer.string()?,
                answer.i32()?,
                answer.nullable_string()?,
            );
            brokers.insert(id, format!("{}:{port}", String::from_utf8_lossy(host)));
        }
        let (_cluster, _controller, _topics) = (answer.nullable_string()?, answer.i32()?, answer.array()?);
        let (_error, _name, _is_internal) = (answer.i16()?, answer.string()?, answer.i8()?);
        let mut partitions = BTreeMap::new();
        for _ in 0..answer.array()? {
            let (_error, partition, leader) = (answer.i16()?, answer.i32()?, answer.i32()?);
            let (replicas, in_sync) = (ids(&mut answer)?, ids(&mut answer)?);
            partitions.insert(
                partition,
                Placed {
                    leader,
                    replicas,
                    in_sync,
                },
            );
        }
        Ok(Layout { brokers, partitions })
    }
}

fn ids(answer: &mut Reader<'_>) -> Result<Vec<i32>, Malformed> {
    (0..answer.array()?).map(|_| answer.i32()).collect()
}
