use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::columns::BigDecimal;
use crate::{Column, Groups, Index, KeyFormat, Measure, Order, Ranking, Summary};

/// For each type, values in ascending order. Spellings of the same value are separated by `|`.
const LADDERS: &[(&str, &[&str])] = &[
    ("boolean", &["false|'f'|0", "true|'true'|1.0"]),
    (
        "bigint",
        &[
            "-1|'-1'",
            "9|9.0|'9'",
            "'10'",
            "9007199254740992",
            "9007199254740993|'9007199254740993'",
            "20000000000000000000",
            "20000000000000000001",
        ],
    ),
    // Compared as without a declaration.
    (
        "text",
        &[
            "-1e400",
            "0.09999999999999999999",
            "0.1|1e-1",
            "20000000000000000000|2e19",
            "20000000000000000001",
        ],
    ),
    (
        "text",
        &[
            "'2026-03-01T12:30:00+01:00'",
            "'2026-03-01 12:00'",
            "'2026-03-01T12:00:00.5Z'",
        ],
    ),
    (
        "float8",
        &[
            "'-Infinity'",
            "0|'-0'",
            "0.1|0.10000000000000001",
            "0.5|'.5'",
            "'Infinity'",
            "'NaN'",
        ],
    ),
    (
        "numeric",
        &[
            "'-Infinity'",
            "-10|'-1e1'",
            "-1.25",
            "-1.2|'-1.20'",
            "0|-0.0|'0e5'",
            "0.1",
            "0.10000000000000000001|'0.10000000000000000001'",
            "12345678901234567.88",
            "12345678901234567.89",
            "1e400",
            "'Infinity'",
            "'NaN'",
        ],
    ),
    (
        "date",
        &["'-infinity'", "1|'1970-01-02'", "'1970-01-02 12:00'", "'10000-01-01'"],
    ),
    ("time", &["1000|'00:00:01'", "'09:30'|'09:30:00.0'"]),
    (
        "timestamptz",
        &[
            "1000|1e3|'1970-01-01T00:00:01Z'",
            "'2026-03-01 12:00'|'2026-03-01T14:00:00+02:00'",
            "'2026-03-01T12:00:00.5Z'",
            "'2026-03-01T08:00:00-05'",
            "'infinity'",
        ],
    ),
    (
        "timestamp(9)",
        &[
            "-1|'1969-12-31T23:59:59.999999999Z'",
            "1",
            "20|'1970-01-01T01:00:00.00000002+01'",
            "'2026-03-01'",
        ],
    ),
    (
        "interval",
        &["'-1 days'", "1000000|'PT1S'", "'P1M'|'30 days'", "'1 year'"],
    ),
    (
        "uuid",
        &[
            "'0a000000-0000-0000-0000-000000000000'",
            "'0B000000000000000000000000000000'|'0b000000-0000-0000-0000-000000000000'",
        ],
    ),
];

fn row(literal: &str) -> String {
    format!("{{\"a\":{}}}", literal.replace('\'', "\""))
}

/// Evaluates a condition as another node receives it, and asserts that no index would lose the row.
fn holds(ty: &str, literal: &str, condition: &str) -> bool {
    let (columns, row): (Columns, _) = (format!("a {ty} primary key").parse().unwrap(), row(literal));
    let (text, arguments) = Condition::parse(condition, &[]).unwrap().with_arguments();
    let typed = Condition::parse(&text, &arguments).unwrap().typed(&columns);
    let holds = typed.holds(row.as_bytes()).unwrap();
    let filter = crate::Filter::new(&typed);
    assert_eq!(
        filter.matches_valid_json(row.as_bytes()),
        filter.matches(row.as_bytes())
    );
    let (plain, key) = (
        Index::over([typed.fields()[0].untyped()]),
        literal.trim_matches('\'').as_bytes(),
    );
    for index in [plain.typed(&columns), plain, Index::primary_key(&columns).unwrap()] {
        let Some(lookup) = index.lookup(&typed).filter(|_| holds) else {
            continue;
        };
        let found = index.picker().pick(row.as_bytes()).unwrap();
        let is_covered = |entry| lookup.ranges.iter().any(|range| range.contains(&entry));
        let is_read = match index.omits(key, &found) {
            true => index.record_keys(&typed).unwrap().contains(&key.to_vec()),
            false => index.entries(&found).is_none_or(|it| it.into_iter().any(is_covered)),
        };
        assert!(is_read, "{index:?} loses {row} for {condition}");
    }
    holds
}

#[test]
fn conditions_orders_and_cursors_compare_by_value() {
    for (ty, ladder) in LADDERS {
        let mut find = Find::all(Condition::All);
        find.order = Order::parse("a").unwrap();
        let ranking = Ranking::new(
            find.typed(&format!("a {ty}").parse().unwrap()).order,
            KeyFormat::default(),
        );
        let rank = |literal| ranking.rank(&Bytes::new(), row(literal).as_bytes()).unwrap();
        let values = || {
            (0..)
                .zip(*ladder)
                .flat_map(|(step, it)| it.split('|').map(move |it| (step, it)))
        };
        for ((i, one), (j, other)) in values().flat_map(|one| values().map(move |other| (one, other))) {
            for (test, expected) in [
                ("= X", i == j),
                ("< X", i < j),
                (">= X", i >= j),
                ("in ('?', X)", i == j),
                ("between X and X", i == j),
            ] {
                let condition = format!("a {}", test.replace('X', other));
                assert_eq!(holds(ty, one, &condition), expected, "{ty} {one}: {condition}");
            }
            let (array, list) = (format!("{ty}[]"), format!("[null,{one}]"));
            assert_eq!(holds(&array, &list, &format!("a has {other}")), i == j);
            assert_eq!(holds(&array, &list, &format!("a[] > {other}")), i > j);
            let cursor = ranking.behind(&rank(other)).to_string().parse().unwrap();
            let compared = ranking.compare(&rank(one), &ranking.rank_of(&cursor).unwrap());
            assert_eq!(compared, i32::cmp(&i, &j), "{ty} {one} {other}");
        }
    }
}

#[test]
fn text_tests_and_unfit_values_are_compared_as_stored() {
    for condition in [
        "a >= '2026-03'",
        "a starts with '2026-03'",
        "a like '2026%Z'",
        "a contains 'T12'",
        "a > '2026-03-01 11:00' and a < '2026-04'",
    ] {
        assert!(holds("timestamptz", "'2026-03-01T12:00:00Z'", condition), "{condition}");
    }
    for literal in ["'soon'", "1.5", "true", "{}", "['soon']", "null"] {
        for condition in [
            "a = 'soon'",
            "a > '2026-03-01'",
            "a < 2",
            "a is null",
            "a in (null, true)",
            "a has 'soon'",
        ] {
            assert_eq!(
                holds("timestamptz", literal, condition),
                holds("text", literal, condition),
                "{literal} {condition}"
            );
        }
    }
}

/// Aggregates each value on its own node, and again all on one in reverse order.
fn summarize(ty: &str, is_grouped: bool, measures: &[Measure], literals: &[&str]) -> crate::Result<String> {
    let (mut summary, columns) = (Summary::default(), format!("a {ty}").parse()?);
    summary
        .group
        .extend(Column::parse("a")?.into_iter().filter(|_| is_grouped));
    for measure in measures {
        *summary.measured_mut(*measure) = Column::parse("a")?;
    }
    let new = || Groups::typed(&summary, &Condition::All, &columns);
    let (mut merged, mut whole) = (new(), new());
    for (literal, reversed) in literals.iter().zip(literals.iter().rev()) {
        let mut part = new();
        part.add_valid([(&b"k"[..], row(literal).as_bytes())])?;
        merged.merge(&part.into_partial())?;
        whole.add_valid([(&b"k"[..], row(reversed).as_bytes())])?;
    }
    let result = merged.into_json()?;
    assert_eq!(whole.into_json()?, result);
    Ok(result.replace('"', "'"))
}

#[test]
fn aggregates_are_exact_and_return_values_as_stored() {
    let all = |ty, literals| summarize(ty, false, &Measure::ALL, literals);
    assert_eq!(
        all("numeric", &["0.1", "'9.7'", "'10.20'", "null"]).unwrap(),
        "[[4,20,6.66666666666666666667,0.1,'10.20']]"
    );
    assert_eq!(all("numeric", &["null"]).unwrap(), "[[1,0,null,null,null]]");
    assert_eq!(all("bigint", &["'9'", "10"]).unwrap(), "[[2,19,9.5,'9',10]]");
    assert!(all("numeric", &["'NaN'"]).is_err() && all("float8", &["'NaN'"]).is_err());
    assert!(summarize("bigint", false, &[Measure::Max], &["1", "'n/a'"]).is_err());
    let times = ["'1970-01-01T01:00+01'", "0", "'soon'", "-5", "null"];
    assert_eq!(
        summarize("timestamptz", true, &[], &times).unwrap(),
        "[[null,1],[-5,1],['1970-01-01T01:00+01',2],['soon',1]]"
    );
}

#[test]
fn strict_rows_must_agree_with_their_key() {
    let columns: Columns = "strict (a text, n numeric, primary key (a, n))".parse().unwrap();
    let accepts = |key: &str, row: &str| columns.check_write(key.as_bytes(), row.as_bytes()).is_ok();
    assert!(accepts("x%2Fy/1", r#"{"a":"x/y","n":"1.0","more":1}"#));
    assert!(!accepts("x/2", r#"{"a":"x","n":1}"#) && !accepts("x/1", r#"{"a":"x"}"#));
    assert!(!accepts("x", r#"{"a":"x","n":1}"#) && !accepts("x/y", r#"{"a":"x","n":"y"}"#));
}

#[test]
fn two_keys_cannot_spell_the_same_primary_key() {
    let uuid = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let (upper, bare) = (uuid.to_uppercase(), uuid.replace('-', ""));
    for (ty, key, others) in [("bigint", "7", ["07", "7.0"]), ("uuid", uuid, [&*upper, &*bare])] {
        let accepts = |mode: &str, key: &str| {
            let columns: Columns = format!("{mode} (id {ty} primary key)").parse().unwrap();
            columns
                .check_write(key.as_bytes(), format!(r#"{{"id":"{key}"}}"#).as_bytes())
                .is_ok()
        };
        assert!(accepts("", key));
        assert!(
            others
                .iter()
                .all(|other| !accepts("", other) && accepts("lenient", other))
        );
    }
}

const DECIMAL: &str = "-?(0|[19][019]{0,24})(\\.[019]{1,24})?(e-?[0-9])?";

proptest! {
    #[test]
    fn decimals_compare_and_add_as_big_decimals(one in DECIMAL, other in DECIMAL) {
        let [a, b] = [&one, &other].map(|text| text.parse::<BigDecimal>().unwrap());
        prop_assert_eq!(holds("numeric", &one, &format!("a <= {other}")), a <= b);
        let sum = summarize("numeric", false, &[Measure::Sum], &[&one, &other]).unwrap();
        prop_assert_eq!(sum[4..sum.len() - 2].parse::<BigDecimal>().unwrap(), a + b);
    }
}
