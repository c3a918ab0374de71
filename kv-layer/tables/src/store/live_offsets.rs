//! The offsets of a table's rows, for reading them in log order. It takes at most 8 bytes per row, however far apart they are.

/// A set of offsets: a bitmap for the newest, where most rows are, and a list for older ones.
#[derive(Debug)]
pub(crate) struct LiveOffsets {
    /// The offsets below `base`, in descending order after [`LiveOffsets::sorted`].
    older: Vec<i64>,
    base: i64,
    bits: Vec<u64>,
    /// The words of `bits` before this one are empty.
    first_word: usize,
}

impl LiveOffsets {
    /// An empty set for about `rows` offsets, few of which are at or above `end`.
    pub(crate) fn new(rows: usize, end: i64) -> Self {
        let base = (end - 64 * rows as i64).max(0);
        LiveOffsets {
            older: Vec::new(),
            base,
            bits: vec![0; (end - base) as usize / 64 + 1],
            first_word: 0,
        }
    }

    #[inline]
    pub(crate) fn insert(&mut self, offset: i64) {
        let Ok(bit) = usize::try_from(offset - self.base) else {
            return self.older.push(offset);
        };
        if bit / 64 >= self.bits.len() {
            self.bits.resize(bit / 64 + 1, 0);
        }
        self.bits[bit / 64] |= 1 << (bit % 64);
    }

    /// Prepares the set for iteration. Call it after the last insertion.
    pub(crate) fn sorted(mut self) -> Self {
        self.older.sort_unstable_by(|one, other| other.cmp(one));
        self
    }
}

/// Removes the offsets in ascending order.
impl Iterator for LiveOffsets {
    type Item = i64;

    #[inline]
    fn next(&mut self) -> Option<i64> {
        if let Some(offset) = self.older.pop() {
            return Some(offset);
        }
        loop {
            let word = self.bits.get_mut(self.first_word)?;
            if *word != 0 {
                let bit = self.first_word * 64 + word.trailing_zeros() as usize;
                *word &= *word - 1;
                return Some(self.base + bit as i64);
            }
            self.first_word += 1;
        }
    }
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn offsets_come_out_in_order(
        offsets in proptest::collection::hash_set(0..2_000_i64, 0..100),
        rows in 0..40_usize,
        end in 0..2_000_i64,
    ) {
        let mut live = LiveOffsets::new(rows, end);
        offsets.iter().for_each(|offset| live.insert(*offset));
        let mut expected = Vec::from_iter(offsets);
        expected.sort_unstable();
        proptest::prop_assert_eq!(Vec::from_iter(live.sorted()), expected);
    }
}
