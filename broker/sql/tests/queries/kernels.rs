//! Kernels and typed accumulators must agree with the interpreter, in values, scales and errors.

use std::sync::Arc;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::{Map, Value};

use super::pushdown::first_seeds;
use super::{LIMITS, Memory, run};
use sql::Engine;

/// A column's name and type, its ordinary values, and its extreme ones.
const COLUMNS: [(char, &str, &str, &str); 7] = [
    ('s', "int2", "1,-2,7", "0,32767,-32768"),
    ('i', "int4", "1,-1,3,40", "0,2147483647,-2147483648"),
    ('l', "int8", "2,-1,5,1000", "0,9223372036854775807,-9223372036854775808"),
    (
        'f',
        "float8",
        "0.1,-2.5,3,1e10",
        "0,-0,NaN,Infinity,-Infinity,1.7e308,5e-324,1e-200,1e200",
    ),
    (
        'n',
        "numeric",
        "1,1.0,1.00,-0.05,12345.678,3",
        "0,0.000,NaN,Infinity,-Infinity,9223372036854775808,-92233720368547758.08,1.7e38,1e60,1e-254,1e-255",
    ),
    ('c', "bpchar", "a,a  ,ab ,b,ba", ", ,a\t,é "),
    ('t', "text", "a,a ,ab,bab,aab", ",%,a\nb,aéb"),
];

/// Expressions by type. `$x` is an expression, and `#x` a constant, of the type of column `x`; `$b` is a condition.
fn forms(of: char) -> &'static str {
    match of {
        'b' => {
            "$n < $n;$n = #n;$n >= $l;$f <= $f;$f = #f;$f > $i;$l <> $s;$c = #c;$c < $c;$c = $t;$t > $t;$n between $n and $n;\
             $n in (#n, #n);$c not in (#c, #c, #c);$f in (#f, #f);$l not in (#l, #l);$b and $b;$b or $b;not $b;$n is null;\
             $f is not null;$t like '%b';$c like 'a%';$c not like '% ';$t like '%a%b';$t not like 'a_b%';$t like '_'"
        }
        'c' | 't' => "case when $b then $_ end;coalesce($_, $_)",
        'f' | 'n' => {
            "$_ + $_;$_ - $_;$_ * $_;$_ / $_;$_ * $l;abs($_);case when $b then $_ when $b then $_ else $_ end;coalesce($_, $_)"
        }
        _ => "$_ + $_;$_ - $s;$_ * $_;$_ / $_;$_ % $_;case when $b then $_ else $_ end",
    }
}

fn pick(rng: &mut StdRng, list: &'static str, separator: char) -> &'static str {
    list.split(separator).collect::<Vec<_>>().choose(rng).unwrap()
}

fn value(rng: &mut StdRng, of: char, extreme_share: f64) -> Option<&'static str> {
    let (_, _, ordinary, extreme) = COLUMNS.iter().find(|it| it.0 == of).unwrap();
    let values = if rng.random_bool(extreme_share) {
        extreme
    } else {
        ordinary
    };
    rng.random_bool(0.9).then(|| pick(rng, values, ','))
}

fn expand(rng: &mut StdRng, form: &str, own: char, depth: i32) -> String {
    let (mut text, mut letters) = (String::new(), form.chars());
    while let Some(letter) = letters.next() {
        if !matches!(letter, '$' | '#') {
            text.push(letter);
            continue;
        }
        let of = letters.next().filter(|of| *of != '_').unwrap_or(own);
        if letter == '#' {
            let literal = value(rng, of, 0.2).map_or("null".to_owned(), |it| format!("'{it}'"));
            text += &format!("{literal}::{}", COLUMNS.iter().find(|it| it.0 == of).unwrap().1);
        } else if of == 'b' || (depth > 0 && rng.random_bool(0.5)) {
            let form = pick(rng, forms(of), ';');
            text += &expand(rng, form, of, depth - 1);
        } else {
            text += &format!("{of}{}", rng.random_range(0..2));
        }
    }
    format!("({text})")
}

/// Runs `query` over a random table `r` twice, with each of `forms` in place of `?`. Returns whether it succeeded.
async fn compare(engine: &Engine, seed: u64, rng: &mut StdRng, query: &str, forms: [&str; 2]) -> bool {
    let columns = COLUMNS
        .iter()
        .flat_map(|it| [0, 1].map(|at| (format!("{}{at}", it.0), it)));
    let columns: Vec<_> = columns.filter(|(name, _)| forms[0].contains(name)).collect();
    let share = *[0.02, 0.2, 0.5].choose(rng).unwrap();
    let rows = (0..12).map(|row| {
        let fields = columns
            .iter()
            .map(|(name, it)| (name.clone(), value(rng, it.0, share).into()));
        Value::Object(Map::from_iter(fields.chain([("g".to_owned(), (row % 3).into())])))
    });
    let source = Arc::new(Memory::default().table("t", "", rows));
    let casts: String = columns.iter().map(|(name, it)| format!(", {name}::{}", it.1)).collect();
    let mut results = Vec::new();
    for form in forms {
        let query = format!("with r as (select g{casts} from t) {}", query.replace('?', form));
        results.push(run(engine, &source, &query).await);
    }
    assert_eq!(results[0], results[1], "seed {seed}: {}", forms[0]);
    results[0].is_ok()
}

#[tokio::test]
async fn kernels_agree_with_the_interpreter() {
    let engine = Engine::new(LIMITS);
    for (seed, mut rng) in first_seeds(2) {
        let mut outcomes = [0, 0];
        for of in "bsilfnc".chars() {
            for form in forms(of).split(';') {
                let expression = expand(&mut rng, form, of, seed as i32 % 3);
                // `greatest` has no kernel, so all of its argument is interpreted.
                let forms = [&*expression, &format!("greatest({expression}, null)")];
                let query = "select v::text from (select ? as v from r) q";
                outcomes[usize::from(compare(&engine, seed, &mut rng, query, forms).await)] += 1;
            }
        }
        assert!(
            outcomes[0] > 0 && outcomes[0] < outcomes[1],
            "seed {seed}: {outcomes:?}"
        );
    }
}

#[tokio::test]
async fn typed_accumulators_agree_with_the_interpreter() {
    let engine = Engine::new(LIMITS);
    for (seed, mut rng) in first_seeds(2) {
        for call in "sum(i0 sum(l0 avg(l0 sum(n0 avg(n0 min(n0 max(n0 sum(f0 avg(f0 min(f0 max(f0".split(' ') {
            let filter = pick(&mut rng, ";;filter (where g > 0)", ';');
            // Only row-wise aggregates sort their input.
            let forms = [
                &*format!("{call}) {filter}"),
                &format!("{call} order by g * 0) {filter}"),
            ];
            let query = [
                "select (?)::text v from r group by g order by g",
                "select (?)::text v from r",
            ][seed as usize % 2];
            assert!(
                compare(&engine, seed, &mut rng, query, forms).await || call.ends_with("f0"),
                "seed {seed}: {call}"
            );
        }
    }
}
