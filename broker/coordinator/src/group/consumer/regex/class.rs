//! Regex character classes. Topic names are ASCII, so only the ASCII part of a class is kept.

use std::fmt::Write;

/// The Unicode scripts and categories of RE2/J that contain no character allowed in topic names.
const NEVER_MATCHING_UNICODE_CLASSES: &str = "Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese \
    Buhid C Canadian_Aboriginal Carian Cc Cf Cham Cherokee Co Coptic Cs Cuneiform Cypriot Cyrillic Deseret Devanagari \
    Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana \
    Imperial_Aramaic Inherited Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi \
    Khmer Lao Lepcha Limbu Linear_B Lisu Lm Lo Lt Lycian Lydian M Malayalam Mandaic Mc Me Meetei_Mayek Mn Mongolian Myanmar \
    New_Tai_Lue Nko Nl No Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya Pe Pf Phags_Pa \
    Phoenician Pi Ps Rejang Runic S Samaritan Saurashtra Sc Shavian Sinhala Sk Sm So Sundanese Syloti_Nagri Syriac Tagalog \
    Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Unknown Vai Yi Z Zl Zp Zs";

const DIGITS: Class = Class::ascii_range(b'0', b'9');
const UPPER: Class = Class::ascii_range(b'A', b'Z');
const LOWER: Class = Class::ascii_range(b'a', b'z');
const LETTERS: Class = UPPER.or(LOWER);
const DASH: Class = Class::ascii_range(b'-', b'-');
const DOT: Class = Class::ascii_range(b'.', b'.');
const UNDERSCORE: Class = Class::ascii_range(b'_', b'_');
const PUNCTUATION: Class = DASH.or(DOT).or(UNDERSCORE);
const WORD: Class = LETTERS.or(DIGITS).or(UNDERSCORE);

/// One bit per ASCII character. Exact only for the characters allowed in topic names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Class(u128);

impl Class {
    pub(super) const NONE: Self = Self(0);
    pub(super) const ANY: Self = WORD.or(PUNCTUATION);

    const fn ascii_range(first: u8, last: u8) -> Self {
        Self((u128::MAX << first) & (u128::MAX >> (127 - last)))
    }

    /// The code points from `first` to `last`, plus their case variants if `ignores_case`.
    pub(super) fn range(first: u32, last: u32, ignores_case: bool) -> Self {
        let mut class = match first {
            ..128 => Self::ascii_range(first as u8, last.min(127) as u8),
            _ => Self::NONE,
        };
        // The Kelvin sign and the long s case-fold to ASCII letters.
        for (other, letter) in [(0x212A, b'k'), (0x17F, b's')] {
            if ignores_case && (first..=last).contains(&other) {
                class = class.or(Self::ascii_range(letter, letter));
            }
        }
        class.case_folded_if(ignores_case)
    }

    /// `\d`, `\s`, `\w`, by the letter in lower case.
    pub(super) fn from_perl_escape(letter: char) -> Option<Self> {
        match letter {
            'd' => Some(DIGITS),
            's' => Some(Self::NONE),
            'w' => Some(WORD),
            _ => None,
        }
    }

    /// `[:name:]`
    pub(super) fn from_posix_name(name: &str) -> Option<Self> {
        Some(match name {
            "alnum" => LETTERS.or(DIGITS),
            "alpha" => LETTERS,
            "ascii" | "graph" | "print" => Self::ANY,
            "blank" | "cntrl" | "space" => Self::NONE,
            "digit" => DIGITS,
            "lower" => LOWER,
            "punct" => PUNCTUATION,
            "upper" => UPPER,
            "word" => WORD,
            "xdigit" => DIGITS.or(Self::ascii_range(b'a', b'f')).case_folded_if(true),
            _ => return None,
        })
    }

    /// `\p{name}`
    pub(super) fn from_unicode_name(name: &str) -> Option<Self> {
        Some(match name {
            "Any" => Self::ANY,
            "L" | "Latin" => LETTERS,
            "Ll" => LOWER,
            "Lu" => UPPER,
            "N" | "Nd" => DIGITS,
            "P" => PUNCTUATION,
            "Pc" => UNDERSCORE,
            "Pd" => DASH,
            "Po" => DOT,
            "Common" => DIGITS.or(PUNCTUATION),
            _ if NEVER_MATCHING_UNICODE_CLASSES.split(' ').any(|other| other == name) => Self::NONE,
            _ => return None,
        })
    }

    pub(super) const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self(!self.0) } else { self }
    }

    /// Adds the other case of each letter if `ignores_case`.
    pub(super) fn case_folded_if(self, ignores_case: bool) -> Self {
        let others = ((self.0 & UPPER.0) << 32) | ((self.0 & LOWER.0) >> 32);
        if ignores_case { Self(self.0 | others) } else { self }
    }

    /// Writes the class in the syntax of the `regex` crate.
    pub(super) fn write(self, out: &mut String) {
        let mut left = self.0 & Self::ANY.0;
        if left == 0 {
            // No topic name contains `!`, so this matches nothing.
            return out.push('!');
        }
        out.push('[');
        while left != 0 {
            let first = left.trailing_zeros();
            let last = first + (left >> first).trailing_ones() - 1;
            write!(out, r"\x{first:02x}-\x{last:02x}").expect("writing to a String cannot fail");
            left &= u128::MAX << (last + 1);
        }
        out.push(']');
    }
}
