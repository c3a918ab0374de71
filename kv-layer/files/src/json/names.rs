//! The names of fields that objects have had. Rows mostly have them in one order, so the next is guessed and only compared.

use std::collections::HashMap;

use super::{Scanner, Text, push_text};

/// Names, each with a number: the order in which they came.
#[derive(Debug, Clone, Default)]
pub(crate) struct Names {
    names: Vec<Name>,
    numbers: HashMap<String, usize>,
}

#[derive(Debug, Clone)]
struct Name {
    said: String,
    /// As JSON has it, with its colon.
    written: Vec<u8>,
    /// The same as one number, and which of its bits count; none for one that is too long.
    bits: u128,
    mask: u128,
}

/// A name that was read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Named<'a> {
    Known(usize),
    Other(Text<'a>),
}

impl Names {
    /// Reads the name of a field, which is likely to have this number.
    #[inline(always)]
    pub(crate) fn read<'a>(&self, scanner: &mut Scanner<'a>, likely: usize, is_outermost: bool) -> Option<Named<'a>> {
        let is_likely = self.names.get(likely).and_then(|name| {
            let at_once = (name.mask != 0).then(|| scanner.bits(name.bits, name.mask, name.written.len()));
            at_once.flatten().or_else(|| scanner.word(&name.written))
        });
        match is_likely {
            Some(()) => Some(Named::Known(likely)),
            None => self.look_up(scanner, is_outermost),
        }
    }

    fn look_up<'a>(&self, scanner: &mut Scanner<'a>, is_outermost: bool) -> Option<Named<'a>> {
        let name = scanner.name(is_outermost)?;
        let number = name.to_str().and_then(|name| self.numbers.get(&*name).copied());
        Some(number.map_or(Named::Other(name), Named::Known))
    }

    /// Gives a new name the next number.
    pub(crate) fn add(&mut self, name: &str) -> usize {
        let mut written = Vec::new();
        push_text(name, &mut written);
        written.push(b':');
        self.numbers.insert(name.to_owned(), self.names.len());
        let short = if written.len() <= size_of::<u128>() {
            &written[..]
        } else {
            &[]
        };
        let (bits, mask) = short.iter().rev().fold((0, 0), |(bits, mask): (u128, u128), byte| {
            (bits << 8 | u128::from(*byte), mask << 8 | 0xff)
        });
        let said = name.to_owned();
        self.names.push(Name {
            said,
            written,
            bits,
            mask,
        });
        self.names.len() - 1
    }

    /// Forgets all but the first ones.
    pub(crate) fn truncate(&mut self, count: usize) {
        for name in self.names.drain(count..) {
            self.numbers.remove(&name.said);
        }
    }

    pub(crate) fn get(&self, number: usize) -> &str {
        &self.names[number].said
    }
}
