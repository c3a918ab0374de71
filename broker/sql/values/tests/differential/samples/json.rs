//! JSON and arrays. Keys and scalars come from small sets, so that lookups and comparisons often match.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use values::Type;

use super::pick;

#[rustfmt::skip]
const KEYS: &[&str] = &["a", "a", "a", "a", "b", "b", "b", "aa", "0", "1", "-1", "", "é", "B", r"\u0061", r"\n", r#"\""#];
#[rustfmt::skip]
const RARE_SCALARS: &[&str] = &[
    "-0", "-0.00", "0.0", "10", "10.0", "1e1", "1E+2", "1.50e-3", "-0e5", "-0.5", "2.5", "32768", "2147483647.5", "1e39", "1e400",
    "1e-400", "1e200000", "123456789012345678901234567890.10", r#""""#, r#""null""#, r#""1.0""#, r#""é😀""#, r#""\u00e9""#,
    r#""\ud83d\ude00""#, r#""\ud83d""#, r#""\ude00\ud83d""#, r#""\ud83dx""#, r#""\u0000""#, r#""\\u0000""#, r#""\u001F\u007f""#,
    r#""\b\f\n\r\t\/\\\"""#, r#""{[, ]}: ""#,
];
#[rustfmt::skip]
const STEPS: &[&str] = &[
    "a", "a", "a", "a", "b", "b", "0", "0", "0", "1", "1", "-1", "-1", "-2", "2", "9", "-9", "aa", "", "é", "\n", "\"", " 1", "1 ",
    "+0", "-0", "2147483648", "-2147483648",
];
#[rustfmt::skip]
const ARRAY_PARTS: &[&str] = &["a", "1", "1", ",", ",", " ", " ", "\"", "\"b\"", "\\", "\\ ", "NULL", "null", "\x0b", "é", "}", "{"];

pub(super) fn input(of: Type, random: &mut StdRng) -> String {
    let Some(element) = of.element() else {
        let json = document(random, 3);
        return match random.random_bool(0.15) {
            true => mutate(json, random),
            false => json,
        };
    };
    if random.random_bool(if element.category() == 'S' { 0.5 } else { 0.1 }) {
        let start = pick(
            random,
            &[
                "{", "{", "{", "{", "{", " {", "[1:2]={", "[1] = {", "[0:0]={", "[1:0]={", "",
            ],
        );
        let parts: String = (0..random.random_range(0..6))
            .map(|_| pick(random, ARRAY_PARTS))
            .collect();
        return start + &parts + &pick(random, &["}", "}", "}", "}", "} ", "}x", ""]);
    }
    array(random, 4, |random| super::input(element, random))
}

pub(super) fn argument(function: &str, types: &[Type], at: usize, random: &mut StdRng) -> Option<String> {
    let is_json = matches!(types[0], Type::Json | Type::Jsonb);
    let is_array = types[0].element().is_some();
    let is_search = function.starts_with("array_pos") || function.starts_with("array_re");
    let is_containment = matches!(function, "@>" | "<@" | "&&" | "<") || function.starts_with("jsonb_contain");
    Some(match types[at] {
        Type::Jsonb if is_containment && random.random_bool(0.7) => small_document(random, 2),
        Type::Text if is_json && at > 0 => pick(random, STEPS),
        Type::Array(Type::Text) if is_json || function.ends_with("_object") => array(random, 4, |it| pick(it, STEPS)),
        Type::Array(Type::Int4) if function == "array_fill" => {
            array(random, 2, |it| pick(it, &["1", "1", "3", "0", "-1"]))
        }
        Type::Array(of) if is_search || is_containment => {
            let longest = if random.random_bool(0.1) { 60 } else { 3 };
            array(random, longest, |random| recurring(*of, random))
        }
        of if is_search && at > 0 && Some(of) == types[0].element() && (at == 1 || of != Type::Int4) => {
            recurring(of, random)
        }
        Type::Int4 if (is_json || is_array) && at > 0 => pick(
            random,
            &[
                "0",
                "1",
                "1",
                "1",
                "2",
                "3",
                "-1",
                "-2",
                "5",
                "-2147483648",
                "2147483647",
            ],
        ),
        _ => return None,
    })
}

/// Picks from five fixed samples of a type, so that values recur.
fn recurring(of: Type, random: &mut StdRng) -> String {
    super::input(of, &mut rand::SeedableRng::seed_from_u64(random.random_range(0..5)))
}

fn array(random: &mut StdRng, longest: usize, mut element: impl FnMut(&mut StdRng) -> String) -> String {
    let elements = (0..random.random_range(0..=longest)).map(|_| match random.random_bool(0.08) {
        true => "NULL".to_owned(),
        false => format!("\"{}\"", element(random).replace('\\', "\\\\").replace('"', "\\\"")),
    });
    format!("{{{}}}", elements.collect::<Vec<_>>().join(","))
}

fn document(random: &mut StdRng, depth: usize) -> String {
    let count = random.random_range(0..5);
    let json = match random.random_range(if depth == 0 { 0..3 } else { 0..4 + 3 * depth }) {
        0 if random.random_bool(0.7) => pick(random, RARE_SCALARS),
        0..3 => small_document(random, 0),
        kind if kind % 2 == 0 => format!("[{}]", list(count, || document(random, depth - 1))),
        _ => {
            let member = || format!("\"{}\":{}", pick(random, KEYS), document(random, depth - 1));
            format!("{{{}}}", list(count, member))
        }
    };
    let spaces = ["", "", "", "", " ", "\n\t"];
    pick(random, &spaces) + &json + &pick(random, &spaces)
}

fn small_document(random: &mut StdRng, depth: usize) -> String {
    let count = random.random_range(0..3);
    match random.random_range(0..=2 * depth) {
        0 => pick(
            random,
            &[
                "1", "1", "1.0", "2", "null", "null", "true", "false", "\"a\"", "\"a\"", "\"b\"",
            ],
        ),
        kind if kind % 2 == 0 => format!("[{}]", list(count, || small_document(random, depth - 1))),
        _ => {
            let member = || {
                format!(
                    "\"{}\":{}",
                    pick(random, &["a", "b", "aa"]),
                    small_document(random, depth - 1)
                )
            };
            format!("{{{}}}", list(count, member))
        }
    }
}

fn list(count: usize, item: impl FnMut() -> String) -> String {
    std::iter::repeat_with(item).take(count).collect::<Vec<_>>().join(",")
}

/// Inserts or replaces one character.
fn mutate(json: String, random: &mut StdRng) -> String {
    let mut letters: Vec<_> = json.chars().collect();
    let (at, replaced) = (random.random_range(0..letters.len()), random.random_range(0..2));
    let letter = b",:\"\\[]{}0.-+eu \t\x0c\x01x".choose(random).map(|it| char::from(*it));
    letters.splice(at..at + replaced, letter);
    letters.into_iter().collect()
}
