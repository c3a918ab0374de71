//! Numbers and booleans.

use rand::RngExt;
use rand::rngs::StdRng;
use values::Type;

use super::pick;

#[rustfmt::skip]
const INTEGERS: &[&str] = &[
    "0", "-0", "+1", "-1", " 7 ", "32767", "-32768", "32768", "2147483647", "-2147483648", "2147483648", "4294967295", "4294967296",
    "9223372036854775807", "-9223372036854775808", "9223372036854775808", "007", "", "-", "1 2", "1.0", "1e2", "0x1f", "1_000", "+-1",
];
#[rustfmt::skip]
const FRACTIONS: &[&str] = &[
    "NaN", "nan", "+NaN", "Infinity", "-inf", "+INF", "infinit", "0.0", "-0.00", ".5", "-.5", "2.5", "5.", ".", "1e", "1e+", "1e 2", "1.2.3",
    "1.000", "0.1", "0.9", "1.1", "10", "100", "0.01", "9999", "10000", "0.0001", "0.99999999", "1.00000001", "1e23", "1e15", "1e-5",
    "999999.5", "2097152.25", "1125899906842624.25", "9007199254740993", "2147483647.5", "1e308", "5e-324", "1e-400", "1e400", "3.5e38",
    "1e-45", "0e999999", "1e-16384", "1e131072", "170141183460469231731687303715884105727", "-170141183460469231731687303715884105728",
];
#[rustfmt::skip]
const TEMPLATES: &[&str] = &[
    "999", "0000", "9,999,999.99", "FM999,990.00", "FM9990.999", "999G999D99", "990.0%", "$9,999.00", "L999D9", "S999.9", "999.99S", "999MI",
    "9999PR", "FM999th", "9.99EEEE", "99V99", "FM00", ".999", "SG000", "",
];
#[rustfmt::skip]
const PATTERNS: &[&str] = &[
    "9", "9", "99", "999", "0", "00", ".", ".9", ".00", ",", "D", "G", "FM", "S", "MI", "PL", "SG", "PR", "L", "TH", "V", " ", "é", "\"a9\\\"\"",
    "fm", "Fm", "s", "B", "\\",
];

fn digits(random: &mut StdRng, max: usize) -> String {
    let alphabet = pick(random, &["0123456789", "0123456789", "0123456789", "09", "05"]).into_bytes();
    let each = (0..random.random_range(1..=max)).map(|_| char::from(alphabet[random.random_range(0..alphabet.len())]));
    each.collect()
}

pub(super) fn input(of: Type, random: &mut StdRng) -> String {
    let sign = pick(random, &["", "", "-"]);
    let is_whole = of.is_integer() || of.is_oid();
    match random.random_range(0..12) {
        _ if of == Type::Bool => pick(
            random,
            &[
                "t", "f", "TRUE", " fal ", "y", "no", "on", "of", "o", "1", "0", "", "10", "truer",
            ],
        ),
        0 => pick(random, INTEGERS),
        1..4 => sign + &digits(random, 2),
        4 if is_whole => sign + &digits(random, 19),
        5 | 6 if is_whole => sign + &digits(random, 8),
        _ if is_whole => random.random_range(-3..12).to_string(),
        4 | 5 => pick(random, FRACTIONS),
        6 => format!("{sign}{}.{}", digits(random, 30), digits(random, 30)),
        7 => format!("{sign}{}e{}", digits(random, 9), random.random_range(-30..30)),
        8 if of == Type::Float4 => format!("{:e}", f32::from_bits(random.random())),
        8 if of == Type::Float8 => format!("{:e}", f64::from_bits(random.random())),
        8 | 9 => format!("{sign}0.{}", digits(random, 6)),
        _ => format!("{sign}{}.{}", digits(random, 5), digits(random, 4)),
    }
}

pub(super) fn argument(function: &str, types: &[Type], at: usize, random: &mut StdRng) -> Option<String> {
    let fraction = |random: &mut StdRng| pick(random, &["0", "1", "0.5", "0.25", "0.9", "0.333"]);
    let is_template = at == 1 && (function == "to_number" || (function == "to_char" && types[0].category() == 'N'));
    Some(match (function, at) {
        _ if is_template && random.random_bool(0.4) => pick(random, TEMPLATES),
        _ if is_template => (0..random.random_range(1..7)).map(|_| pick(random, PATTERNS)).collect(),
        ("to_number", 0) => {
            let parts = [
                "1", "23", "456", "0", ",", ".", ".5", "-", "+", " ", "<", "$", "€", "th",
            ];
            (0..random.random_range(1..6)).map(|_| pick(random, &parts)).collect()
        }
        ("percentile_cont" | "percentile_disc", 0) if types[0] == Type::Float8 => fraction(random),
        ("percentile_cont" | "percentile_disc", 0) => format!("{{{},NULL,{}}}", fraction(random), fraction(random)),
        ("factorial", _) => random.random_range(-1..60).to_string(),
        _ => return None,
    })
}
