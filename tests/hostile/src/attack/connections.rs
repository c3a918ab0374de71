//! Connection floods.

use std::io;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use super::Target;

const CONNECTIONS_PER_THREAD: usize = 1_500;
const PAUSE: Duration = Duration::from_millis(20);

/// Opens connections and closes them immediately, half of them with a request in flight.
pub(super) fn open_and_close(target: &Target<'_>) -> io::Result<()> {
    for number in 0..100 {
        let mut client = target.open()?;
        if number % 2 == 0 {
            client.request(ApiKey::ApiVersions, 0, &[])?;
        }
        if !target.is_running() {
            break;
        }
    }
    Ok(())
}

/// Opens connections and leaves them idle.
pub(super) fn idle(target: &Target<'_>) -> io::Result<()> {
    let mut held = Vec::new();
    while target.is_running() {
        if held.len() < CONNECTIONS_PER_THREAD {
            held.push(target.open()?);
        } else {
            std::thread::sleep(PAUSE);
        }
    }
    Ok(())
}
