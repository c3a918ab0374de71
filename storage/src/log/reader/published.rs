//! Log positions that one thread sets and many read: a sequence lock, whose readers write no memory.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, fence};

use super::LogPosition;

/// Only the owner of the [`Log`](crate::log::Log) may set it.
#[derive(Debug)]
pub(in crate::log) struct Published<const N: usize> {
    /// Odd during a change.
    version: AtomicU64,
    positions: [[AtomicU64; 3]; N],
}

impl<const N: usize> Published<N> {
    pub(in crate::log) fn new(positions: [LogPosition; N]) -> Self {
        Published {
            version: AtomicU64::new(0),
            positions: positions.map(|it| fields_of(it).map(AtomicU64::new)),
        }
    }

    #[inline]
    pub(in crate::log) fn get(&self) -> [LogPosition; N] {
        loop {
            let version = self.version.load(Acquire);
            let positions = self
                .positions
                .each_ref()
                .map(|[offset, segment_base, position]| LogPosition {
                    offset: offset.load(Relaxed).cast_signed(),
                    segment_base: segment_base.load(Relaxed).cast_signed(),
                    position: position.load(Relaxed),
                });
            fence(Acquire);
            if version.is_multiple_of(2) && self.version.load(Relaxed) == version {
                return positions;
            }
            // The writer may have been preempted.
            std::thread::yield_now();
        }
    }

    #[inline]
    pub(in crate::log) fn set(&self, positions: [LogPosition; N]) {
        let version = self.version.load(Relaxed);
        self.version.store(version + 1, Relaxed);
        fence(Release);
        for (stored, position) in self.positions.iter().zip(positions) {
            for (stored, field) in stored.iter().zip(fields_of(position)) {
                stored.store(field, Relaxed);
            }
        }
        self.version.store(version + 2, Release);
    }
}

fn fields_of(it: LogPosition) -> [u64; 3] {
    [it.offset.cast_unsigned(), it.segment_base.cast_unsigned(), it.position]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_never_sees_part_of_a_change() {
        const LAST: i64 = 200_000;
        let at = |offset: i64| LogPosition {
            offset,
            segment_base: -offset,
            position: offset as u64,
        };
        let published = Published::new([at(0); 2]);
        std::thread::scope(|scope| {
            scope.spawn(|| (1..=LAST).for_each(|offset| published.set([at(offset); 2])));
            let mut seen = 0;
            while seen < LAST {
                let positions = published.get();
                assert!(positions[0].offset >= seen && positions == [at(positions[0].offset); 2]);
                seen = positions[0].offset;
            }
        });
    }
}
