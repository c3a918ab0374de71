//! Producers, a consumer and an offset committer that continue through errors and record all acknowledgements.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crash_tests::client::{Acks, ClientError, Committed, Connection, NewTopic};
use crash_tests::payload;
use parking_lot::Mutex;
use storage::compression::Codec;

const TOPIC: &str = "steady";
const GROUP: &str = "steady";
const PARTITIONS: i32 = 3;
const BATCH_LEN: u32 = 20;
const TIME_MS: i64 = 1_700_000_000_000;
const PAUSE: Duration = Duration::from_millis(5);

/// The workload's acknowledgements and errors.
#[derive(Debug, Default)]
pub struct History {
    /// By partition: the base offset of each batch, and the sequence of its first record.
    acknowledged: BTreeMap<i32, Vec<(i64, u64)>>,
    /// The last offset whose commit was acknowledged.
    committed: i64,
    /// Produce errors by code, since the last `take_counts`.
    pub produce_errors: BTreeMap<i16, u64>,
    /// Acknowledged batches since the last `take_counts`.
    pub produced: u64,
    /// Acknowledged commits since the last `take_counts`.
    pub commits: u64,
    /// Records read since the last `take_counts`.
    pub read: u64,
    /// Fetch errors, which fail the test.
    pub problems: Vec<String>,
}

impl History {
    /// Returns and resets the counters.
    pub fn take_counts(&mut self) -> (u64, u64, u64, BTreeMap<i16, u64>) {
        (
            std::mem::take(&mut self.produced),
            std::mem::take(&mut self.commits),
            std::mem::take(&mut self.read),
            std::mem::take(&mut self.produce_errors),
        )
    }
}

/// Client threads that run until stopped.
#[derive(Debug)]
pub struct SteadyLoad {
    history: Arc<Mutex<History>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl SteadyLoad {
    /// Creates the topic and starts the clients.
    pub fn start(address: SocketAddr) -> Result<Self, String> {
        let topic = NewTopic {
            name: TOPIC,
            partitions: PARTITIONS,
            configs: &[],
        };
        let made = Connection::open(address).and_then(|mut client| {
            client.create_topic(&topic)?;
            client.find_coordinator(GROUP)
        });
        made.map_err(|problem| problem.to_string())?;
        let mut load = SteadyLoad {
            history: Arc::default(),
            stop: Arc::default(),
            threads: Vec::new(),
        };
        for partition in 0..PARTITIONS {
            let mut next = 0;
            load.spawn(address, move |client, history| {
                write(client, history, partition, &mut next)
            });
        }
        let (mut positions, mut offset) = (BTreeMap::new(), 0);
        load.spawn(address, move |client, history| read(client, history, &mut positions));
        load.spawn(address, move |client, history| commit(client, history, &mut offset));
        Ok(load)
    }

    fn spawn(
        &mut self,
        address: SocketAddr,
        mut step: impl FnMut(&mut Connection, &Mutex<History>) -> Result<(), ClientError> + Send + 'static,
    ) {
        let (history, stop) = (self.history.clone(), self.stop.clone());
        self.threads.push(std::thread::spawn(move || {
            let mut client = None;
            while !stop.load(Ordering::Relaxed) {
                let connection = match client.take() {
                    Some(connection) => Ok(connection),
                    None => Connection::open(address),
                };
                if let Ok(mut connection) = connection
                    && step(&mut connection, &history).is_ok()
                {
                    client = Some(connection);
                }
                std::thread::sleep(PAUSE);
            }
        }));
    }

    pub fn history(&self) -> parking_lot::MutexGuard<'_, History> {
        self.history.lock()
    }

    pub fn stop(mut self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        std::mem::take(&mut *self.history.lock())
    }
}

fn write(client: &mut Connection, history: &Mutex<History>, partition: i32, next: &mut u64) -> Result<(), ClientError> {
    let first = *next;
    *next += u64::from(BATCH_LEN);
    let batch = payload::batch(partition as u32, first, BATCH_LEN, None, Codec::None, TIME_MS);
    match client.produce(TOPIC, partition, batch, Acks::All) {
        Ok(offset) => {
            let mut history = history.lock();
            history.produced += 1;
            history.acknowledged.entry(partition).or_default().push((offset, first));
            Ok(())
        }
        Err(ClientError::Refused { code, .. }) => {
            *history.lock().produce_errors.entry(code).or_default() += 1;
            Ok(())
        }
        Err(problem) => Err(problem),
    }
}

fn read(
    client: &mut Connection,
    history: &Mutex<History>,
    positions: &mut BTreeMap<i32, i64>,
) -> Result<(), ClientError> {
    for partition in 0..PARTITIONS {
        let place = positions.entry(partition).or_default();
        let fetched = client.fetch(TOPIC, partition, *place, 0).inspect_err(|problem| {
            history.lock().problems.push(problem.to_string());
        })?;
        for record in fetched.batches.iter().flat_map(|batch| &batch.records) {
            if record.offset >= *place {
                *place = record.offset + 1;
                history.lock().read += 1;
            }
        }
        // Restart from offset 0 at the log end, so that old data is read too.
        if *place >= fetched.high_watermark {
            *place = 0;
        }
    }
    Ok(())
}

fn commit(client: &mut Connection, history: &Mutex<History>, offset: &mut i64) -> Result<(), ClientError> {
    *offset += 1;
    let committed = Committed {
        offset: *offset,
        metadata: String::new(),
    };
    match client.commit(GROUP, TOPIC, &[0], &committed) {
        Ok(()) => {
            let mut history = history.lock();
            history.committed = *offset;
            history.commits += 1;
            Ok(())
        }
        Err(ClientError::Refused { .. }) => Ok(()),
        Err(problem) => Err(problem),
    }
}

/// Checks that all acknowledged records and the last commit are present. Returns the number of those records.
pub fn verify(address: SocketAddr, history: &History) -> Result<u64, String> {
    let mut client = Connection::open(address).map_err(|problem| problem.to_string())?;
    let mut kept = 0;
    for (partition, batches) in &history.acknowledged {
        let mut found = BTreeMap::new();
        let mut next = 0;
        let end = client.list_offset(TOPIC, *partition, crash_tests::client::LATEST);
        let end = end.map_err(|problem| problem.to_string())?;
        while next < end {
            let fetched = client
                .fetch(TOPIC, *partition, next, 0)
                .map_err(|problem| problem.to_string())?;
            for record in fetched.batches.iter().flat_map(|batch| &batch.records) {
                found.insert(record.offset, payload::identify(record)?);
                next = next.max(record.offset + 1);
            }
        }
        for (offset, first) in batches {
            for place in 0..u64::from(BATCH_LEN) {
                let expected = (*partition as u32, first + place);
                match found.get(&(offset + place as i64)) {
                    Some(record) if *record == expected => kept += 1,
                    other => {
                        return Err(format!(
                            "{TOPIC}-{partition} at {}: {expected:?} was acknowledged, found {other:?}",
                            offset + place as i64
                        ));
                    }
                }
            }
        }
    }
    client.find_coordinator(GROUP).map_err(|problem| problem.to_string())?;
    let committed = client
        .committed(GROUP, TOPIC, &[0])
        .map_err(|problem| problem.to_string())?;
    match committed[0].offset >= history.committed {
        true => Ok(kept),
        false => Err(format!("{} was committed, found {committed:?}", history.committed)),
    }
}
