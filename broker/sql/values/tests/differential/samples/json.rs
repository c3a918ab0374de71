//! JSON and arrays.

use rand::rngs::StdRng;
use values::Type;

use super::pick;

pub(super) fn input(_of: Type, random: &mut StdRng) -> String {
    pick(random, &["1"])
}

pub(super) fn argument(_function: &str, _types: &[Type], _at: usize, _random: &mut StdRng) -> Option<String> {
    None
}
