//! Sends Metadata to a specific broker. Changes reach the brokers at different times, and librdkafka picks the broker
//! itself.

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;

use crate::checks::patience;

const METADATA: i16 = 3;

/// How many partitions of the topic this broker lists.
pub fn partitions_known(address: &str, topic: &str) -> Result<i32> {
    let name = [&(topic.len() as i16).to_be_bytes(), topic.as_bytes()].concat();
    // Key, version 0 and correlation id 0, no client id, one topic.
    let request = [&METADATA.to_be_bytes()[..], &[0; 6], &[0xFF; 2], &[0, 0, 0, 1], &name].concat();
    let mut connection = TcpStream::connect(address)?;
    connection.set_read_timeout(Some(patience()))?;
    connection.write_all(&[&(request.len() as u32).to_be_bytes()[..], &request].concat())?;
    let mut length = [0; 4];
    connection.read_exact(&mut length)?;
    let mut answer = vec![0; u32::from_be_bytes(length) as usize];
    connection.read_exact(&mut answer)?;
    // The partition count follows the topic name.
    let mut places = answer.windows(name.len() + 4);
    let count = places.find_map(|place| place.strip_prefix(&name[..])?.try_into().ok());
    count
        .map(i32::from_be_bytes)
        .ok_or_else(|| Error::new(ErrorKind::InvalidData, "the response omits the topic"))
}
