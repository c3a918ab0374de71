//! librdkafka sends admin calls and look-ups of offsets once, whatever the broker. They are made again after a kill.

use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::RDKafkaErrorCode as Code;

use crate::checks::{patience, with_kills};

/// The broker is gone, or the lead is on its way to another.
const OF_KILLS: [Code; 9] = [
    Code::BrokerTransportFailure,
    Code::AllBrokersDown,
    Code::WaitingForCoordinator,
    Code::LeaderNotAvailable,
    Code::NotLeaderForPartition,
    Code::OffsetNotAvailable,
    Code::NotCoordinator,
    Code::CoordinatorNotAvailable,
    Code::CoordinatorLoadInProgress,
];

/// Makes the call; where leaders are killed, until no dead one explains its outcome.
pub fn again<T>(mut call: impl FnMut() -> KafkaResult<T>) -> KafkaResult<T> {
    let end = Instant::now() + patience();
    loop {
        match call() {
            Err(error) if with_kills() && is_of_kill(&error) && Instant::now() < end => {
                eprintln!("again after {error}")
            }
            outcome => return outcome,
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Whether a dead leader explains this.
pub fn is_of_kill(error: &KafkaError) -> bool {
    match error {
        KafkaError::AdminOp(code) => OF_KILLS.contains(code),
        other => other.rdkafka_error_code().is_some_and(|code| OF_KILLS.contains(&code)),
    }
}
