//! Strings, bytes and UUIDs.

use rand::RngExt;
use rand::rngs::StdRng;
use values::Type;

use super::pick;

#[rustfmt::skip]
const PIECES: &[&str] = &[
    "a", "a", "b", "ab", "aa", "A", "B", "c", " ", " ", ",", "1", "é", "É", "ß", "İ", "ǅ", "ᾳ", "Σ", "日本", "😀", "٣", "²", "\u{a0}", "\n", "\t",
    "'", "\"", "\\", "%", "_", ".", "-", "select", "\\303", "abcdefghijklmnopqrstuvwxyzäöü0123",
];
const BYTES: &[&str] = &[
    "61",
    "61",
    "62",
    "00",
    "fF",
    "5c",
    "25",
    "5f",
    "c3a9",
    " 0a",
    "000102030405060708090a0b0c0d0e0f101112",
];
#[rustfmt::skip]
const ATOMS: &[&str] = &[
    "\\d", "\\w", "\\s", "\\W", "\\S", "\\D", "[ab]", "[^a]", "[a-c1]", "[]a-]", "[^\\W]", "[\\d,]", "[[:alpha:]]", "[[:upper:]]", "[[:lower:]]",
    "[[:punct:]]", "[[:print:]]", "[à-ÿ]", "é", "A", " ", "\\.", "\\n", "\\x61", "\\u00e9", "\\é", "\\040",
];
const CONSTRAINTS: &[&str] = &["^", "$", "\\m", "\\M", "\\y", "\\Y", "\\A", "\\Z", "[[:<:]]"];
const QUANTIFIERS: &[&str] = &[
    "*", "*", "+", "+", "?", "*?", "+?", "??", "{2}", "{1,2}", "{0,2}?", "{2,}", "{0}", "{1,1}?", "{1}?",
];
#[rustfmt::skip]
const SYNTAX: &[&str] = &[
    "a", "b", "(", ")", "[", "]", "^", "-", "{", "}", "1", ",", "*", "?", "|", "\\", "\\b", "\\q", "(?i)", "(?x)", "(?#", "***=", "#", " ", "[:", ":]",
];

fn compose(random: &mut StdRng, pieces: &[&str], max: usize) -> String {
    (0..random.random_range(0..=max))
        .map(|_| pick(random, pieces))
        .collect()
}

pub(super) fn input(of: Type, random: &mut StdRng) -> String {
    match of {
        Type::Uuid if random.random_bool(0.7) => format!("{:032X}", random.random::<u128>()),
        Type::Uuid => {
            let groups: String = (0..8)
                .map(|_| pick(random, &["a0ee", "BC99", "a0ee", "9c0b-"]))
                .collect();
            pick(random, &["@", "@", "{@}", "{@", " @", "-@", "@0"]).replace('@', &groups)
        }
        Type::Bytea if random.random_bool(0.7) => format!("\\x{}", compose(random, BYTES, 9)),
        Type::Bytea => compose(random, &["a", "é", "\\\\", "\\001", "\\400", "\\", "\\x", "6"], 4),
        _ if random.random_bool(0.3) => compose(random, &["a", "b", " "], 3),
        _ => compose(random, PIECES, 7),
    }
}

fn regex(random: &mut StdRng, depth: u32) -> String {
    let mut pattern = String::new();
    for _ in 0..random.random_range(1..4) {
        let (atom, can_repeat) = match random.random_range(0..20) {
            0..6 if depth > 0 => (format!("({})", regex(random, depth - 1)), true),
            6 if depth > 0 => (format!("(?:{})", regex(random, depth - 1)), true),
            7 if depth > 0 => (
                format!(
                    "(?{}{})",
                    pick(random, &["=", "!", "<=", "<!"]),
                    regex(random, depth - 1)
                ),
                false,
            ),
            8 => (pick(random, CONSTRAINTS), false),
            9 | 10 => ("|".to_owned(), false),
            11..14 => (pick(random, ATOMS), true),
            _ => (pick(random, &["a", "b", "."]), true),
        };
        pattern += &atom;
        if can_repeat && random.random_bool(0.55) {
            pattern += &pick(random, QUANTIFIERS);
        }
    }
    pattern
}

pub(super) fn argument(function: &str, types: &[Type], at: usize, random: &mut StdRng) -> Option<String> {
    let is_text = types[at].category() == 'S';
    let is_similar = function == "similar_to_escape" || (function == "substring" && types == [Type::Text; 3]);
    let is_regex = function.starts_with("regexp_")
        || matches!(function, "~" | "~*" | "!~" | "!~*")
        || (function == "substring" && types == [Type::Text; 2]);
    let is_like = function.contains("~~") || function == "like_escape";
    let similar = [
        "a", "b", "%", "%", "_", "#\"", "#\"%#\"", "(a|b)", "*", "[ab]", "[^]%]", "[", "]", ".", "\\", "#", "é",
    ];
    Some(match (function, at) {
        _ if is_regex && types[at] == Type::Int4 && types.len() > 2 => {
            pick(random, &["1", "1", "1", "1", "2", "3", "0", "9"])
        }
        ("like_escape" | "similar_to_escape", 1) | ("substring", 2) if is_text => {
            pick(random, &["#", "#", "#", "\\", "", "é", "ab"])
        }
        ("similar_to_escape", 0) | ("substring", 1) if is_similar => compose(random, &similar, 5),
        ("like_escape", 0) | (_, 1) if is_like && is_text => {
            compose(random, &["%", "%", "%", "_", "a", "B", "é", "\\", "#"], 4)
        }
        (_, 0) if is_text && (is_regex || is_like || is_similar) && random.random_bool(0.7) => {
            compose(random, &["a", "b", "ab"], 6)
        }
        (_, 1) if is_regex && random.random_bool(0.15) => compose(random, SYNTAX, 6),
        (_, 1) if is_regex => regex(random, 2),
        ("regexp_replace", 2) => compose(random, &["x", "<\\1>", "[\\2]", "\\&", "\\\\", "\\", "é"], 3),
        ("regexp_replace" | "regexp_matches", 2..) => compose(random, &["g", "g", "i", "n"], 2),
        (_, 2..) if is_regex => pick(random, &["", "i", "i", "n", "p", "w", "x", "ic", "q", "qn", "g", "z"]),
        ("split_part" | "replace" | "strpos" | "position" | "string_to_array" | "string_to_table", 1) if is_text => {
            pick(random, &["a", "aa", " ", ",", "é", ""])
        }
        ("encode" | "decode", 1) => pick(random, &["hex", "base64", "BASE64", "escape", "other"]),
        ("decode", 0) => compose(
            random,
            &["YWJj", "YQ==", "YWJ=", "6162", "0", "\n", "\\\\", "\\141", "="],
            3,
        ),
        ("convert_from" | "convert_to", 1) => pick(random, &["UTF8", "utf-8", "LATIN1", "SQL_ASCII"]),
        ("format", 0) => compose(
            random,
            &[
                "%s", "%s", "%I", "%L", "%%", "é", "%1$s", "%2$-9L", "%12s", "%*s", "%-*1$s", "%0$s", "%",
            ],
            3,
        ),
        ("parse_ident", 0) => compose(random, &["a", "Bé", "a.b", ".", "\"X.\"", "\"", " ", "1", "$", "()"], 4),
        _ => return None,
    })
}
