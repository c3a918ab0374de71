//! `like`, `between`, and paths through lists.

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;
use crate::{Column, Index, KeyFields, Order, SearchTerms};

const ROW: &str = r#"{"name":"Åsa 5%","age":18,"like":"x","between":2,"tags":["vip",7],"none":[],
    "items":[{"sku":"a","qty":0,"tags":["red"],"parts":[{"n":1},{"n":2}]},{"sku":"b c","qty":5},{"size":{"cm":3}}]}"#;

fn parse(text: &str) -> Condition {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn check(matching: &[&str], others: &[&str]) {
    for (texts, expected) in [(matching, true), (others, false)] {
        for text in texts {
            let condition = parse(text);
            assert_eq!(condition.to_string(), *text);
            let filter = Filter::new(&condition);
            assert_eq!(filter.holds(ROW.as_bytes()), Ok(expected), "{text}");
            assert_eq!(filter.matches_valid_json(ROW.as_bytes()), Ok(expected), "{text}");
        }
    }
}

#[test]
fn evaluates_like_and_between() {
    check(
        &[
            "name like '_sa%'",
            r"name like '%5\%'",
            "name not like 'åsa%'",
            "gone not like '%' and gone not between 1 and 2",
            "age between 18 and 18 and name between 'A' and 'Ø'",
            "age not between 19 and 30",
            "like like 'x' and between between 1 and 2 and like = 'x'",
        ],
        &[
            "name like 'Åsa'",
            "age like '18' or tags like '%' or gone like '%'",
            "age between 30 and 1",
            "age between 1 and 'z' or age between null and 20",
        ],
    );
    let condition = parse("name like 'a%' or age between 1 and 2");
    assert!(!condition.has_text_search() && SearchTerms::all(&condition).is_empty());
}

#[test]
fn a_list_path_matches_if_any_element_does() {
    check(
        &[
            "items[].sku = 'a'",
            "items[].sku = 'a' and items[].qty = 5",
            "items[].sku != 'z'",
            "items[].sku is null",
            "items[].sku like 'b%' and items[].sku in ('a', 'z')",
            "items[].qty >= 1 and items[].qty <= 4",
            "items[].tags has 'red' and items[].tags[] = 'red'",
            "items[].parts[].n = 2 and items[].size.cm between 3 and 4",
            "items[].sku matches 'c a'",
            "tags[] starts with 'v' and tags[] > 6",
            "items.sku is null",
        ],
        &[
            "items[].sku != 'a'",
            "items[].qty between 1 and 4",
            "items[].sku has 'a' or items[].tags = 'red'",
            "none[] is null or gone[].sku is null or age[] = 18 or name[] like '%'",
            "items.sku = 'a'",
        ],
    );
    let repeated = br#"{"a":{"l":[1]},"a":{},"l":[1],"l":1}"#;
    assert_eq!(parse("a.l[] = 1 or l[] = 1").holds(repeated), Ok(false));
}

#[test]
fn syntax_errors_explain_the_problem() {
    let long = format!("a like '{0}' or a like '{0}'", "x".repeat(5000));
    for (text, reason) in [
        (r"a like 'x\'", "cannot end with a backslash"),
        ("a like 1", "expected a string in single quotes"),
        ("a between 1 or 2", "expected 'and' and an upper bound"),
        ("a[0].b = 1", "expected [] for any element"),
        ("a[][] = 1", "expected one of"),
        (&long, "exceed 8192 bytes"),
    ] {
        let error = text.parse::<Condition>().unwrap_err().to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }
    for error in [
        Order::parse("a[].b").unwrap_err(),
        Column::parse("a[].b").unwrap_err(),
        "a[]".parse::<KeyFields>().unwrap_err(),
        "a[].b".parse::<FieldPath>().unwrap_err(),
    ] {
        assert!(error.to_string().contains("only in conditions and indexes"), "{error}");
    }
}

#[test]
fn indexes_serve_ranges_prefixes_and_list_paths() {
    let ranges = |index: &str, condition: &str| {
        let lookup = index.parse::<Index>().unwrap().lookup(&parse(condition));
        lookup.map(|lookup| lookup.ranges)
    };
    for (new, old) in [
        ("a between 1 and 5", "a >= 1 and a <= 5"),
        (r"a like 'x\_y_z%'", "a starts with 'x_y'"),
    ] {
        assert_eq!(ranges("a", new).unwrap(), ranges("a", old).unwrap());
    }
    assert_eq!(ranges("a[].b", "a[].b = 1").unwrap(), ranges("a", "a = 1").unwrap());
    for (index, condition) in [
        ("a", "a like '%x'"),
        ("a", "a not between 1 and 2"),
        ("a.b", "a[].b = 1"),
        ("a[].b", "a.b is null"),
    ] {
        assert_eq!(ranges(index, condition), None, "{condition}");
    }
    let list = r#"items[].sku:unique a[]+"b[]" items[].name:text"#;
    assert_eq!(Index::text(&Index::list(list).unwrap()), list);
}

#[test]
fn unique_index_covers_each_element_of_list_path() {
    let index: Index = "l[].a:unique".parse().unwrap();
    let values = |row: &str| index.values(&index.picker().pick(row.as_bytes()).unwrap()).unwrap();
    let claimed = values(r#"{"l":[{"a":1},{"a":2}]}"#);
    assert_eq!(claimed.len(), 2);
    assert_eq!(values(r#"{"l":[{"a":[2,null,1]},{},{"a":1},{"a":[]}]}"#), claimed);
    assert!(values(r#"{"l":[{},{"a":[null]}]}"#).is_empty());
}

const PATHS: [&str; 6] = ["l[]", "l[].a", "l[].b", "l[].a[]", "l[].a[].b", "n"];

fn row() -> impl Strategy<Value = Json> {
    let scalar = prop_oneof![
        Just(Json::Null),
        (0..4).prop_map(Json::from),
        "[ab]{0,2}".prop_map(Json::from)
    ];
    let value = scalar.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Json::from),
            (inner.clone(), inner).prop_map(|(a, b)| json!({ "a": a, "b": b })),
        ]
    });
    let item = (value.clone(), value.clone()).prop_map(|(a, b)| json!({ "a": a, "b": b }));
    let items = prop::collection::vec(prop_oneof![4 => item, 1 => value.clone()], 0..4).prop_map(Json::from);
    (prop_oneof![9 => items, 1 => value.clone()], value).prop_map(|(l, n)| json!({ "l": l, "n": n }))
}

fn test() -> impl Strategy<Value = String> {
    prop_oneof![
        "(=|<|<=|>|>=|has) ([0-3]|'[ab]{0,2}'|null)",
        r"in \([0-3], '[ab]'\)",
        "between [0-3] and [0-3]",
        "(like|starts with|contains) '[ab%_]{0,3}'",
        "is null",
    ]
}

/// Reference evaluation of a path on parsed JSON.
fn values_at<'j>(row: &'j Json, path: &str) -> Vec<&'j Json> {
    path.split('.').fold(vec![row], |values, step| {
        let inner = |value: &'j Json| match step.strip_suffix("[]") {
            Some(name) => value[name].as_array().into_iter().flatten().collect(),
            None => vec![&value[step]],
        };
        values.into_iter().flat_map(inner).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn filter_and_index_agree_with_reference_evaluation(
        row in row(),
        tests in prop::collection::vec((0..2_usize, test()), 1..3),
        paths in prop::array::uniform2(prop::sample::select(&PATHS[..])),
    ) {
        let expected = tests.iter().all(|(field, test)| {
            let passes = |value| parse(&format!("v {test}")).holds(json!({ "v": value }).to_string().as_bytes()).unwrap();
            values_at(&row, paths[*field]).into_iter().any(passes)
        });
        let texts: Vec<_> = tests.iter().map(|(field, test)| format!("{} {test}", paths[*field])).collect();
        let (condition, row) = (parse(&texts.join(" and ")), row.to_string());
        let filter = Filter::new(&condition);
        prop_assert_eq!(filter.holds(row.as_bytes()), Ok(expected));
        prop_assert_eq!(filter.matches_valid_json(row.as_bytes()), Ok(expected));

        let index: Index = paths.join("+").parse().unwrap();
        if expected && let Some(lookup) = index.lookup(&condition) {
            let entries = index.entries(&index.picker().pick(row.as_bytes()).unwrap()).unwrap();
            prop_assert!(entries.iter().any(|entry| lookup.ranges.iter().any(|range| range.contains(entry))));
        }
    }
}
