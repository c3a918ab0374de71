//! Classifies 64 bytes of JSON into bit masks, with SSE2 where it exists.

/// Bytes per mask.
pub(super) const BLOCK_BYTES: usize = 64;

/// One bit per byte, the first byte lowest.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Masks {
    pub(super) quotes: u64,
    pub(super) colons: u64,
    pub(super) braces: u64,
    /// Whether the block contains a backslash. May also be true for a backslash before the block.
    pub(super) has_backslash: bool,
}

impl Masks {
    /// Classifies up to 64 bytes from `start`, which must be inside `text`.
    #[inline(always)]
    pub(super) fn classify_at(text: &[u8], start: usize) -> Self {
        let rest = &text[start..];
        let mut padded;
        let (block, overlap) = match (rest.first_chunk(), text.last_chunk()) {
            (Some(block), _) => (block, 0),
            // Use the last full block of `text`: classifying some bytes twice is cheaper than copying `rest` into a
            // padded block.
            (None, Some(last)) => (last, BLOCK_BYTES - rest.len()),
            (None, None) => {
                padded = [b' '; BLOCK_BYTES];
                padded[..rest.len()].copy_from_slice(rest);
                (&padded, 0)
            }
        };
        let masks = classify(block);
        Masks {
            quotes: masks.quotes >> overlap,
            colons: masks.colons >> overlap,
            braces: masks.braces >> overlap,
            ..masks
        }
    }
}

#[cfg(not(target_feature = "sse2"))]
use classify_portable as classify;

#[cfg(target_feature = "sse2")]
#[inline(always)]
fn classify(block: &[u8; BLOCK_BYTES]) -> Masks {
    use safe_arch::{cmp_eq_mask_i8_m128i, load_unaligned_m128i, m128i, move_mask_i8_m128i, set_splat_i8_m128i};

    let (mut masks, mut backslashes) = (Masks::default(), m128i::default());
    for (number, bytes) in block.as_chunks().0.iter().enumerate() {
        let bytes = load_unaligned_m128i(bytes);
        let equal = |byte: u8| cmp_eq_mask_i8_m128i(bytes, set_splat_i8_m128i(byte.cast_signed()));
        let bits = |flags: m128i| u64::from(move_mask_i8_m128i(flags).cast_unsigned()) << (16 * number);
        masks.quotes |= bits(equal(b'"'));
        masks.colons |= bits(equal(b':'));
        masks.braces |= bits(equal(b'{') | equal(b'}'));
        backslashes |= equal(b'\\');
    }
    masks.has_backslash = move_mask_i8_m128i(backslashes) != 0;
    masks
}

#[cfg(any(test, not(target_feature = "sse2")))]
#[inline(always)]
fn classify_portable(block: &[u8; BLOCK_BYTES]) -> Masks {
    /// The comparisons are vectorized, and the multiplication collects the lowest bits of 8 bytes in the highest byte.
    #[inline(always)]
    fn bits(block: &[u8; BLOCK_BYTES], is_wanted: impl Fn(u8) -> bool) -> u64 {
        let flags = block.map(|byte| u8::from(is_wanted(byte)));
        let collect = |word: &[u8; 8]| u64::from_le_bytes(*word).wrapping_mul(0x0102_0408_1020_4080) >> 56;
        let words = flags.as_chunks().0.iter().rev();
        words.fold(0, |mask, word| mask << 8 | collect(word))
    }
    Masks {
        quotes: bits(block, |byte| byte == b'"'),
        colons: bits(block, |byte| byte == b':'),
        braces: bits(block, |byte| (byte == b'{') | (byte == b'}')),
        has_backslash: block.iter().fold(false, |found, byte| found | (*byte == b'\\')),
    }
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn simd_and_portable_classifiers_agree(text in r#"[":{}\[\]a\\]{64}|[":{}a]{64}"#) {
        let block = text.as_bytes().first_chunk().unwrap();
        proptest::prop_assert_eq!(classify(block), classify_portable(block));
    }
}
