//! A blocking client for admin requests, such as creating and deleting topics.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use super::Problem;
use super::request::begin_request;
use super::workload::Request;
use crate::wire::{Put as _, Reader, end_frame};

const CREATE_TOPICS: (i16, i16) = (19, 2);
const DELETE_TOPICS: (i16, i16) = (20, 1);
const LIST_OFFSETS: (i16, i16) = (2, 1);
const API_VERSIONS: (i16, i16) = (18, 0);
const ALTER_PARTITION_REASSIGNMENTS: (i16, i16) = (45, 0);
const LATEST: i64 = -1;
const ALREADY_EXISTS: i16 = 36;
/// Maximum wait for a response, or for a topic to become available.
pub(super) const ADMIN_TIMEOUT: Duration = Duration::from_secs(120);
const PARTITIONS_PER_REQUEST: usize = 1000;

#[derive(Debug)]
pub(super) struct Admin {
    stream: TcpStream,
}

impl Admin {
    pub(super) fn connect(server: &str) -> Result<Self, Problem> {
        Self::connect_within(server, ADMIN_TIMEOUT)
    }

    /// Tries each address of `server` for at most `timeout`.
    pub(super) fn connect_within(server: &str, timeout: Duration) -> Result<Self, Problem> {
        let failed = |error| Problem::Connect(server.to_owned(), error);
        let mut connected = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in server.to_socket_addrs().map_err(failed)? {
            connected = connected.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }
        let stream = connected.map_err(failed)?;
        stream.set_read_timeout(Some(ADMIN_TIMEOUT))?;
        stream.set_nodelay(true)?;
        Ok(Admin { stream })
    }

    /// Fills in a request's size, sends it, and returns the response.
    pub(super) fn call(&mut self, mut request: Vec<u8>) -> Result<Vec<u8>, Problem> {
        end_frame(&mut request, 0, 0);
        self.stream.write_all(&request)?;
        self.receive()
    }

    pub(super) fn send(&mut self, request: &Request) -> Result<(), Problem> {
        self.stream
            .write_all(&[request.head(), &request.payload[..]].concat())?;
        Ok(())
    }

    /// Reads the next response, without its size prefix.
    pub(super) fn receive(&mut self) -> Result<Vec<u8>, Problem> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let mut reply = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut reply)?;
        Ok(reply)
    }

    /// Sends ApiVersions and ignores the response's content.
    pub(super) fn api_versions(&mut self) -> Result<(), Problem> {
        self.call(begin_request(API_VERSIONS)).map(drop)
    }

    /// Creates a topic, unless it already exists.
    pub(super) fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: i16,
        configs: &[(String, String)],
    ) -> Result<(), Problem> {
        let mut request = begin_request(CREATE_TOPICS);
        request
            .i32(1)
            .string(name.as_bytes())
            .i32(partitions)
            .i16(replicas)
            .i32(0);
        request.i32(configs.len() as i32);
        for (key, value) in configs {
            request.string(key.as_bytes()).string(value.as_bytes());
        }
        request.i32(ADMIN_TIMEOUT.as_millis() as i32).i8(0);
        let mut bytes = self.call(request)?;
        let mut reply = Reader::new(&mut bytes);
        let (_correlation, _throttle, _topics) = (reply.i32()?, reply.i32()?, reply.i32()?);
        let (_name, code, message) = (reply.string()?, reply.i16()?, reply.nullable_string()?);
        match code {
            0 | ALREADY_EXISTS => Ok(()),
            code => {
                let message = String::from_utf8_lossy(message.unwrap_or_default());
                Err(Problem::Refused(format!("creation of {name}: {message}"), code))
            }
        }
    }

    pub(super) fn delete_topic(&mut self, name: &str) -> Result<(), Problem> {
        let mut request = begin_request(DELETE_TOPICS);
        request
            .i32(1)
            .string(name.as_bytes())
            .i32(ADMIN_TIMEOUT.as_millis() as i32);
        let mut bytes = self.call(request)?;
        let mut reply = Reader::new(&mut bytes);
        let (_correlation, _throttle, _topics) = (reply.i32()?, reply.i32()?, reply.i32()?);
        let (_name, code) = (reply.string()?, reply.i16()?);
        match code {
            0 => Ok(()),
            code => Err(Problem::Refused(format!("deletion of {name}"), code)),
        }
    }

    /// Sends AlterPartitionReassignments. All its versions are flexible: each structure ends with tagged fields, and a
    /// length is encoded as length + 1, in one byte below 128.
    pub(super) fn reassign(&mut self, name: &str, partition: i32, replicas: &[i32]) -> Result<(), Problem> {
        const NO_TAGS: i8 = 0;
        let length = |len: usize| i8::try_from(len + 1).map_err(|_| Problem::Unexpected("a reassignment is too long"));
        let mut request = begin_request(ALTER_PARTITION_REASSIGNMENTS);
        request.i8(NO_TAGS).i32(ADMIN_TIMEOUT.as_millis() as i32);
        request.i8(length(1)?).i8(length(name.len())?).raw(name.as_bytes());
        request.i8(length(1)?).i32(partition).i8(length(replicas.len())?);
        for replica in replicas {
            request.i32(*replica);
        }
        request.i8(NO_TAGS).i8(NO_TAGS).i8(NO_TAGS);
        let mut bytes = self.call(request)?;
        let mut reply = Reader::new(&mut bytes);
        let check = |code| match code {
            0 => Ok(()),
            code => Err(Problem::Refused(format!("reassignment of {name}"), code)),
        };
        let (_correlation, _tags, _throttle) = (reply.i32()?, reply.i8()?, reply.i32()?);
        check(reply.i16()?)?;
        let (_no_message, _topics, _name) = (reply.i8()?, reply.i8()?, reply.take(1 + name.len())?);
        let (_partitions, _partition) = (reply.i8()?, reply.i32()?);
        check(reply.i16()?)
    }

    /// Sends one ListOffsets request.
    fn list_offsets(&mut self, name: &str, partitions: &[i32]) -> Result<Vec<i64>, Problem> {
        let mut request = begin_request(LIST_OFFSETS);
        let requested = partitions.len();
        request.i32(-1).i32(1).string(name.as_bytes()).i32(requested as i32);
        for partition in partitions {
            request.i32(*partition).i64(LATEST);
        }
        let mut bytes = self.call(request)?;
        let mut reply = Reader::new(&mut bytes);
        let (_correlation, _topics, _name, count) = (reply.i32()?, reply.i32()?, reply.string()?, reply.i32()?);
        let mut ends = vec![0; requested];
        for _ in 0..count {
            let (partition, code, _time, offset) = (reply.i32()?, reply.i16()?, reply.i64()?, reply.i64()?);
            if code != 0 {
                return Err(Problem::Refused(format!("end offsets of {name}"), code));
            }
            let end = partitions
                .binary_search(&partition)
                .ok()
                .and_then(|index| ends.get_mut(index));
            *end.ok_or(Problem::Unexpected("received an offset for an unrequested partition"))? = offset;
        }
        Ok(ends)
    }

    /// Returns the end offsets of a sorted list of partitions, or the first partition error.
    pub(super) fn end_offsets(&mut self, name: &str, partitions: &[i32]) -> Result<Vec<i64>, Problem> {
        let mut all = Vec::new();
        for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
            all.extend(self.list_offsets(name, chunk)?);
        }
        Ok(all)
    }

    /// Returns the end offsets of partitions `0..partitions`, retrying until all are available.
    pub(super) fn await_end_offsets(&mut self, name: &str, partitions: i32) -> Result<Vec<i64>, Problem> {
        retry_refused(|| self.end_offsets(name, &Vec::from_iter(0..partitions)))
    }
}

/// Repeats `attempt` while a broker refuses it, for at most `ADMIN_TIMEOUT`.
pub(super) fn retry_refused<T>(mut attempt: impl FnMut() -> Result<T, Problem>) -> Result<T, Problem> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(Problem::Refused(..)) if began.elapsed() < ADMIN_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(20));
            }
            outcome => return outcome,
        }
    }
}
