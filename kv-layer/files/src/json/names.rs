//! Interns field names. Rows usually have their fields in the same order, so the next name is predicted and compared
//! without a hash lookup.

use std::collections::HashMap;

use super::{Scanner, Text, push_text};

/// Field names, numbered in order of first appearance.
#[derive(Debug, Clone, Default)]
pub(crate) struct FieldNameTable {
    names: Vec<Name>,
    numbers: HashMap<String, usize>,
}

#[derive(Debug, Clone)]
struct Name {
    text: String,
    /// The name as a JSON string, followed by a colon.
    encoded: Vec<u8>,
    /// `encoded` packed into an integer, and the mask of its valid bits. Both are zero if it exceeds 16 bytes.
    bits: u128,
    mask: u128,
}

/// The result of reading a field name.
#[derive(Debug, Clone, Copy)]
pub(crate) enum FieldName<'a> {
    Known(usize),
    Other(Text<'a>),
}

impl FieldNameTable {
    /// Reads a field name, trying the name with number `likely` first.
    #[inline(always)]
    pub(crate) fn read<'a>(
        &self,
        scanner: &mut Scanner<'a>,
        likely: usize,
        is_outermost: bool,
    ) -> Option<FieldName<'a>> {
        let is_likely = self.names.get(likely).and_then(|name| {
            let at_once = (name.mask != 0).then(|| scanner.bits(name.bits, name.mask, name.encoded.len()));
            at_once.flatten().or_else(|| scanner.word(&name.encoded))
        });
        match is_likely {
            Some(()) => Some(FieldName::Known(likely)),
            None => self.look_up(scanner, is_outermost),
        }
    }

    fn look_up<'a>(&self, scanner: &mut Scanner<'a>, is_outermost: bool) -> Option<FieldName<'a>> {
        let name = scanner.name(is_outermost)?;
        let number = name.to_str().and_then(|name| self.number(&name));
        Some(number.map_or(FieldName::Other(name), FieldName::Known))
    }

    /// Gives a new name the next number.
    pub(crate) fn add(&mut self, name: &str) -> usize {
        let mut encoded = Vec::new();
        push_text(name, &mut encoded);
        encoded.push(b':');
        self.numbers.insert(name.to_owned(), self.names.len());
        let short = if encoded.len() <= size_of::<u128>() {
            &encoded[..]
        } else {
            &[]
        };
        let (bits, mask) = short.iter().rev().fold((0, 0), |(bits, mask): (u128, u128), byte| {
            (bits << 8 | u128::from(*byte), mask << 8 | 0xff)
        });
        let text = name.to_owned();
        self.names.push(Name {
            text,
            encoded,
            bits,
            mask,
        });
        self.names.len() - 1
    }

    /// Keeps only the first `count` names.
    pub(crate) fn truncate(&mut self, count: usize) {
        for name in self.names.drain(count..) {
            self.numbers.remove(&name.text);
        }
    }

    pub(crate) fn number(&self, name: &str) -> Option<usize> {
        self.numbers.get(name).copied()
    }

    pub(crate) fn get(&self, number: usize) -> &str {
        &self.names[number].text
    }
}
