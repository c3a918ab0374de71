//! Derives random choices from a fuzz input.

/// Yields the input's bytes as choices, followed by pseudo-random bytes seeded from the input.
#[derive(Debug)]
pub struct Choices<'a> {
    left: &'a [u8],
    state: u64,
}

impl<'a> Choices<'a> {
    pub fn new(input: &'a [u8]) -> Self {
        let hash = (input.iter()).fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        Choices {
            left: input,
            state: hash | 1,
        }
    }

    /// Whether all input bytes have been consumed.
    pub fn is_over(&self) -> bool {
        self.left.is_empty()
    }

    pub fn byte(&mut self) -> u8 {
        match self.left.split_first() {
            Some((byte, left)) => {
                self.left = left;
                *byte
            }
            None => {
                self.state ^= self.state << 13;
                self.state ^= self.state >> 7;
                self.state ^= self.state << 17;
                (self.state >> 24) as u8
            }
        }
    }

    pub fn number(&mut self) -> i64 {
        i64::from_be_bytes(std::array::from_fn(|_| self.byte()))
    }

    /// A number in `0..end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: usize) -> usize {
        let number = match end {
            0..=0x100 => usize::from(self.byte()),
            0x101..=0x1_0000 => usize::from(self.byte()) << 8 | usize::from(self.byte()),
            _ => (0..4).fold(0, |number, _| number << 8 | usize::from(self.byte())),
        };
        number % end.max(1)
    }

    /// Returns true with the given probability.
    pub fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// Picks an element of a non-empty slice.
    pub fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    /// Up to `max_len` bytes.
    pub fn bytes(&mut self, max_len: usize) -> Vec<u8> {
        (0..self.below(max_len + 1)).map(|_| self.byte()).collect()
    }

    /// Takes the rest of the input.
    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.left)
    }
}
