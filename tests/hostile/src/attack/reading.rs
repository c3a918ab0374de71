//! Clients that send requests but do not read the responses.

use std::io;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use super::Target;
use crate::raw::{RawClient, array, frame, text};
use crate::well_behaved::TOPIC;

const CONNECTIONS_PER_THREAD: usize = 30;
const PAUSE: Duration = Duration::from_millis(20);

/// A Fetch v4 request for the whole topic.
fn fetch() -> Vec<u8> {
    let partition = |index: i32| {
        let numbers = [&index.to_be_bytes()[..], &0_i64.to_be_bytes(), &i32::MAX.to_be_bytes()];
        numbers.concat()
    };
    let topic = [text(TOPIC), array([partition(0), partition(1)])].concat();
    let head = [-1_i32, 0, 0, i32::MAX].map(i32::to_be_bytes).concat();
    frame(ApiKey::Fetch, 4, &[head, vec![0], array([topic])].concat())
}

/// Requests large fetches and reads the responses one byte at a time.
pub(super) fn slow_fetches(target: &Target<'_>) -> io::Result<()> {
    let mut held: Vec<RawClient> = Vec::new();
    let fetch = fetch();
    while target.is_running() {
        if held.len() < CONNECTIONS_PER_THREAD {
            let mut client = target.open()?;
            for _ in 0..20 {
                client.send(&fetch)?;
            }
            held.push(client);
            continue;
        }
        for client in &mut held {
            client.read_a_byte();
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Keeps sending requests with large responses, and reads none.
pub(super) fn never_read(target: &Target<'_>) -> io::Result<()> {
    let mut held: Vec<RawClient> = Vec::new();
    // Request all broker configs, with synonyms and documentation.
    let one = [&[4][..], &text("1"), &(-1_i32).to_be_bytes()].concat();
    let describe = frame(ApiKey::DescribeConfigs, 3, &[array(vec![one; 50]), vec![1, 1]].concat());
    let all = frame(ApiKey::Metadata, 1, &(-1_i32).to_be_bytes());
    let requests = [describe, all, fetch()].concat().repeat(20);
    while target.is_running() {
        if held.len() < CONNECTIONS_PER_THREAD {
            held.push(target.open()?);
        }
        for client in &mut held {
            client.send_nonblocking(&requests);
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}
