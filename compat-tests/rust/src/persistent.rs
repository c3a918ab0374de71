//! Retry wrappers for runs that kill leaders. librdkafka gives up quickly on admin calls, commits and offset lookups,
//! with any broker. Produce, fetch and rebalance retries are left to the library.

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::RDKafkaErrorCode as Code;

use crate::checks::{patience, with_kills};
use crate::record::Record;

/// Errors caused by a broker being down.
const GONE: [Code; 2] = [Code::BrokerTransportFailure, Code::AllBrokersDown];

/// Errors caused by a leader or coordinator change.
const LEAD_MOVES: [Code; 10] = [
    Code::WaitingForCoordinator,
    Code::LeaderNotAvailable,
    Code::NotLeaderForPartition,
    Code::OffsetNotAvailable,
    Code::NotCoordinator,
    Code::CoordinatorNotAvailable,
    Code::CoordinatorLoadInProgress,
    Code::NoEnt,
    Code::FencedLeaderEpoch,
    Code::UnknownLeaderEpoch,
];

/// Extracts the error code.
pub fn code(error: &KafkaError) -> Code {
    match error {
        KafkaError::AdminOp(code) => *code,
        other => other.rdkafka_error_code().unwrap_or(Code::Unknown),
    }
}

/// Retries a call while a killed leader explains its error.
pub fn again<T>(call: impl FnMut() -> KafkaResult<T>) -> KafkaResult<T> {
    again_also(|_| false, call)
}

/// Like [`again`], for offset lookups. If a partition had no leader at the last metadata refresh, librdkafka reports it
/// as unknown until the application refreshes the metadata.
pub fn look_up<T>(
    consumer: &BaseConsumer,
    topic: &str,
    partition: i32,
    call: impl FnMut() -> KafkaResult<T>,
) -> KafkaResult<T> {
    let is_listed = || {
        let metadata = again(|| consumer.fetch_metadata(Some(topic), patience()));
        metadata.is_ok_and(|found| {
            found
                .topics()
                .iter()
                .any(|topic| (partition as usize) < topic.partitions().len())
        })
    };
    again_also(|code| is_listed() && code == Code::UnknownPartition, call)
}

fn again_also<T>(explained: impl Fn(Code) -> bool, mut call: impl FnMut() -> KafkaResult<T>) -> KafkaResult<T> {
    let is_of_kill = |code| explained(code) || GONE.contains(&code) || LEAD_MOVES.contains(&code);
    let end = Instant::now() + patience();
    loop {
        match call() {
            Err(error) if with_kills() && is_of_kill(code(&error)) && Instant::now() < end => {
                eprintln!("retrying after {error}");
                std::thread::sleep(Duration::from_millis(100));
            }
            answer => return answer,
        }
    }
}

/// Runs an admin call on a single resource, with retries, and returns that resource's result.
pub fn administer<T, N, F>(call: impl Fn() -> F) -> Result<(), Code>
where
    F: Future<Output = KafkaResult<Vec<Result<T, (N, Code)>>>>,
{
    again(|| match futures_executor::block_on(call())?.pop() {
        Some(Ok(_)) => Ok(()),
        Some(Err((_, code))) => Err(KafkaError::AdminOp(code)),
        None => Err(KafkaError::AdminOp(Code::BadMessage)),
    })
    .map_err(|error| code(&error))
}

/// Polls for the next record or error. Ignores the errors about a killed broker, from which the consumer recovers
/// automatically.
pub fn next<C: ConsumerContext>(consumer: &BaseConsumer<C>, wait: Duration) -> Option<KafkaResult<Record>> {
    match consumer.poll(wait)? {
        Err(error) if with_kills() && GONE.contains(&code(&error)) => None,
        found => Some(found.map(|message| Record::read(&message))),
    }
}
