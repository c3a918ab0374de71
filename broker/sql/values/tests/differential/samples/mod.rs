//! Random input texts, valid or not, for each type and for arguments with a syntax of their own.

mod json;
mod number;
mod text;
pub(crate) mod time;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use values::{Function, Type};

fn pick(random: &mut StdRng, texts: &[&str]) -> String {
    (*texts.choose(random).unwrap()).to_owned()
}

pub(crate) fn input(of: Type, random: &mut StdRng) -> String {
    match of.category() {
        _ if matches!(of, Type::Json | Type::Jsonb | Type::Array(_)) => json::input(of, random),
        'N' | 'B' => number::input(of, random),
        'D' | 'T' => time::input(of, random),
        _ => text::input(of, random),
    }
}

/// Returns random input for argument `at` of `function`.
pub(crate) fn argument(function: &str, types: &[Type], at: usize, random: &mut StdRng) -> String {
    let special = [number::argument, text::argument, time::argument, json::argument];
    let special = special.iter().find_map(|sample| sample(function, types, at, random));
    special.unwrap_or_else(|| input(types[at], random))
}

pub(crate) fn modifiers(of: Type, random: &mut StdRng) -> Vec<i64> {
    match of {
        _ if random.random_bool(0.5) => Vec::new(),
        Type::Numeric => vec![random.random_range(1..20), random.random_range(-2..8)],
        Type::Bpchar | Type::Varchar => vec![random.random_range(1..9)],
        Type::Time | Type::Timestamp | Type::TimestampTz | Type::Interval => vec![random.random_range(0..7)],
        _ => Vec::new(),
    }
}

pub(crate) fn depends_on_clock(function: &Function) -> bool {
    let arguments = function.signature.arguments.len();
    (arguments == 0 && function.name != "pi") || (arguments == 1 && function.name == "age")
}
