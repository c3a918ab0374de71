//! Oversized, incomplete, slow and malformed frames.

use std::io;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use super::Target;
use crate::raw::{RawClient, frame};

const CONNECTIONS_PER_THREAD: usize = 60;
const PAUSE: Duration = Duration::from_millis(20);

fn frame_header(size: i32, key: ApiKey, version: i16) -> Vec<u8> {
    let mut bytes = frame(key, version, &[]);
    bytes[..4].copy_from_slice(&size.to_be_bytes());
    bytes
}

/// Declares large frame sizes, within and beyond the limits, and never sends the body.
pub(super) fn declared(target: &Target<'_>) -> io::Result<()> {
    const SIZES: [(i32, ApiKey, i16); 6] = [
        (100 << 20, ApiKey::Produce, 9),
        (90 << 20, ApiKey::Produce, 9),
        (i32::MAX, ApiKey::Produce, 9),
        (-1, ApiKey::Produce, 9),
        (8 << 20, ApiKey::Metadata, 9),
        ((8 << 20) + 1, ApiKey::Metadata, 9),
    ];
    let mut held = Vec::new();
    for _ in 0..CONNECTIONS_PER_THREAD {
        let (size, key, version) = SIZES[(target.next_id() % 6) as usize];
        let mut client = target.open()?;
        client.send(&frame_header(size, key, version))?;
        held.push(client);
        if !target.is_running() {
            break;
        }
    }
    std::thread::sleep(PAUSE);
    Ok(())
}

/// Sends the start of a large frame, then stalls.
pub(super) fn partial_frames(target: &Target<'_>) -> io::Result<()> {
    let mut held: Vec<RawClient> = Vec::new();
    let mut bytes = frame_header(20 << 20, ApiKey::Produce, 9);
    bytes.resize(1 << 20, 7);
    while target.is_running() && held.len() < CONNECTIONS_PER_THREAD {
        let mut client = target.open()?;
        let _ = client.send(&bytes);
        held.push(client);
    }
    while target.is_running() {
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Sends frames one byte at a time.
pub(super) fn slow(target: &Target<'_>) -> io::Result<()> {
    let mut held: Vec<RawClient> = Vec::new();
    let bytes = frame_header(1 << 20, ApiKey::Produce, 9);
    for _ in 0..4 * CONNECTIONS_PER_THREAD {
        let mut client = target.open()?;
        client.send(&bytes[..3])?;
        held.push(client);
    }
    for byte in bytes[3..].iter().chain(std::iter::repeat(&7)) {
        for client in &mut held {
            let _ = client.send(&[*byte]);
        }
        if !target.is_running() {
            return Ok(());
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Sends garbage as fast as possible.
pub(super) fn malformed(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    let number = target.next_id();
    let body: Vec<u8> = (0..number % 40)
        .map(|at| (number.wrapping_mul(at + 3) >> 5) as u8)
        .collect();
    match number % 4 {
        0 => client.send(&body),
        1 => client.request(ApiKey::Fetch, 12, &body),
        2 => client.request(ApiKey::JoinGroup, 9, &body),
        _ => client.request(ApiKey::Produce, 9, &body),
    }?;
    let _ = client.read_response();
    Ok(())
}
