//! The names of fields that objects have had. Rows mostly have them in one order, so the next is guessed and only compared.

use std::collections::HashMap;

use super::{Scanner, Text, push_text};

/// Names, each with a number: the order in which they came.
#[derive(Debug, Clone, Default)]
pub(crate) struct Names {
    /// Each also as JSON has it, with its colon.
    names: Vec<(String, Vec<u8>)>,
    numbers: HashMap<String, usize>,
}

/// A name that was read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Named<'a> {
    Known(usize),
    Other(Text<'a>),
}

impl Names {
    /// Reads the name of a field, which is likely to have this number.
    #[inline]
    pub(crate) fn read<'a>(&self, scanner: &mut Scanner<'a>, likely: usize, is_outermost: bool) -> Option<Named<'a>> {
        let is_likely = self.names.get(likely).and_then(|(_, written)| scanner.word(written));
        if is_likely.is_some() {
            return Some(Named::Known(likely));
        }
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
        self.names.push((name.to_owned(), written));
        self.names.len() - 1
    }

    /// Forgets all but the first ones.
    pub(crate) fn truncate(&mut self, count: usize) {
        for (name, _) in self.names.drain(count..) {
            self.numbers.remove(&name);
        }
    }

    pub(crate) fn get(&self, number: usize) -> &str {
        &self.names[number].0
    }
}
