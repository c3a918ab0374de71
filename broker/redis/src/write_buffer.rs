//! The writes of a command, script or transaction before they enter its batch. Only the last write of each key is kept.

use std::collections::HashMap;

use bytes::Bytes;

/// The table's per-record overhead in a batch. It also covers a record's memory in this buffer.
const RECORD_OVERHEAD: usize = 128;

/// A record to be written, or deleted if it has no value.
#[derive(Debug, Clone)]
pub(crate) struct BufferedWrite {
    pub(crate) value: Option<Bytes>,
    pub(crate) expires_ms: Option<i64>,
    sequence: u64,
}

impl BufferedWrite {
    pub(crate) fn size(&self, key: &[u8]) -> usize {
        Self::size_of(key, self.value.as_deref().unwrap_or_default())
    }

    pub(crate) fn size_of(key: &[u8], value: &[u8]) -> usize {
        key.len() + value.len() + RECORD_OVERHEAD
    }
}

/// Writes under nested savepoints.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffer {
    /// One for each open savepoint, the innermost last.
    layers: Vec<HashMap<Bytes, BufferedWrite>>,
    sequence: u64,
    bytes: usize,
}

impl WriteBuffer {
    /// The number of open savepoints.
    pub(crate) fn savepoint_depth(&self) -> usize {
        self.layers.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn begin_savepoint(&mut self) {
        self.layers.push(HashMap::new());
    }

    /// Closes the innermost savepoint and discards its writes.
    pub(crate) fn roll_back(&mut self) {
        let layer = self.layers.pop().expect("a savepoint is open");
        self.bytes -= layer.iter().map(|(key, write)| write.size(key)).sum::<usize>();
    }

    /// Closes the innermost savepoint and leaves its writes to the enclosing one.
    pub(crate) fn release_savepoint(&mut self) {
        let layer = self.layers.pop().expect("a savepoint is open");
        let outer = self.layers.last_mut().expect("the outermost savepoint is drained");
        for (key, write) in layer {
            self.bytes -= outer.insert(key.clone(), write).map_or(0, |old| old.size(&key));
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&BufferedWrite> {
        self.layers.iter().rev().find_map(|layer| layer.get(key))
    }

    pub(crate) fn put(&mut self, key: &Bytes, value: Option<Bytes>, expires_ms: Option<i64>) {
        self.sequence += 1;
        let sequence = self.sequence;
        let write = BufferedWrite {
            value,
            expires_ms,
            sequence,
        };
        self.bytes += write.size(key);
        let layer = self.layers.last_mut().expect("a savepoint is open");
        self.bytes -= layer.insert(key.clone(), write).map_or(0, |old| old.size(key));
    }

    /// The current write of each key, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &BufferedWrite)> {
        self.layers.iter().enumerate().flat_map(|(depth, layer)| {
            let inner = &self.layers[depth + 1..];
            layer
                .iter()
                .filter(|(key, _)| !inner.iter().any(|layer| layer.contains_key(*key)))
        })
    }

    /// Takes the writes of the outermost savepoint, in the order in which they were made. The savepoint stays open.
    pub(crate) fn drain(&mut self) -> Vec<(Bytes, BufferedWrite)> {
        assert_eq!(self.savepoint_depth(), 1, "inner savepoints are closed");
        let mut writes: Vec<_> = self.layers[0].drain().collect();
        writes.sort_unstable_by_key(|(_, write)| write.sequence);
        self.bytes = 0;
        writes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_write_of_a_released_savepoint_wins() {
        let (mut buffer, [a, b]) = (WriteBuffer::default(), ["a", "b"].map(Bytes::from));
        buffer.begin_savepoint();
        buffer.put(&a, Some("1".into()), None);
        buffer.put(&b, Some("1".into()), None);
        buffer.begin_savepoint();
        buffer.put(&a, Some("22".into()), None);
        assert_eq!(buffer.iter().count(), 2);
        buffer.release_savepoint();
        buffer.begin_savepoint();
        buffer.put(&b, None, None);
        assert_eq!(buffer.get(&b).unwrap().value, None);
        buffer.roll_back();
        assert_eq!(buffer.bytes(), 5 + 2 * RECORD_OVERHEAD);
        let writes = buffer
            .drain()
            .into_iter()
            .map(|(key, write)| (key, write.value.unwrap()));
        assert_eq!(writes.collect::<Vec<_>>(), [(b, "1".into()), (a, "22".into())]);
    }
}
