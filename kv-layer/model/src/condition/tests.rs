use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::Error;

fn parse(text: &str) -> Condition {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn parse_error(text: &str) -> String {
    match text.parse::<Condition>() {
        Err(Error::Invalid { reason, .. }) => reason,
        other => panic!("{text}: {other:?}"),
    }
}

fn field(name: &str, test: Test) -> Condition {
    Condition::test(FieldPath::named(name), test)
}

const ROW: &str = r#"{"city":"Oslo","age":18,"tags":["vip",7,null,["x"]],"address":{"zip":"0150","floor":2.5},
    "active":true,"left":null,"big":9007199254740993,"first name":"It's","none":[],"é\n":"a\"b\\\u00e5"}"#;

fn holds(text: &str) -> bool {
    parse(text).holds(ROW.as_bytes()).unwrap()
}

#[test]
fn parses_example_from_manual() {
    let condition = parse("city = 'Oslo' and (age >= 18 or tags has 'vip')");
    let expected = Condition::And(vec![
        field("city", Test::Eq("Oslo".into())),
        Condition::Or(vec![
            field("age", Test::Gte(18_i64.into())),
            field("tags", Test::Has("vip".into())),
        ]),
    ]);
    assert_eq!(condition, expected);
    assert_eq!(condition.to_string(), "city = 'Oslo' and (age >= 18 or tags has 'vip')");
    assert_eq!(condition.fields().len(), 3);
}

#[test]
fn formats_conditions_in_canonical_form() {
    for (text, written) in [
        ("", "true"),
        (" FALSE ", "false"),
        ("a=1or b=2and(c=3)", ""),
        ("a=1 or b=2 and (c=3)", "a = 1 or b = 2 and c = 3"),
        ("(a=1 AND b=2) And c=3", "(a = 1 and b = 2) and c = 3"),
        ("not (a=1 or b=2)", "not (a = 1 or b = 2)"),
        ("not a<>1.50", "not a != 1.5"),
        ("not a > -1e3", "not a > -1000"),
        (
            "a IS NOT NULL and not b is null and c is null",
            "a is not null and b is not null and c is null",
        ),
        ("a NOT IN('x',null , true)", "a not in ('x', null, true)"),
        ("a in ()", "a in ()"),
        (
            "a Starts  With 'x''y' or a not contains ''",
            "a starts with 'x''y' or a not contains ''",
        ),
        ("\"first name\".\"x\"\"y\".Z='\n'", "\"first name\".\"x\"\"y\".Z = '\n'"),
        (
            "in in (1) and has has 1 and starts starts with 'a' and is is null",
            "in in (1) and has has 1 and starts starts with 'a' and is is null",
        ),
        ("and() or or(a = 1 and b = 2)", "and() or or(a = 1 and b = 2)"),
    ] {
        if written.is_empty() {
            assert_eq!(
                parse_error(text),
                "expected a number at character 3 of the condition, found '1or b=2and(c=3)'"
            );
            continue;
        }
        assert_eq!(parse(text).to_string(), written);
    }
}

#[test]
fn evaluates_each_operator_and_its_negation() {
    for text in [
        "city = 'Oslo'",
        "city != 'Bergen'",
        "city < 'P' and city >= 'Oslo'",
        "city starts with 'Os'",
        "city contains 'sl'",
        "age = 18.0",
        "age in (1, 18, 'x')",
        "age not in (1, 2)",
        "active = true",
        "active > false",
        "tags has 'vip'",
        "tags contains 'vip'",
        "tags not contains 'vi' and tags not contains '7' and tags not contains 'x' and none not contains ''",
        "tags has 7",
        "tags has null",
        "tags not has 'x'",
        "tags is not null",
        "none is not null",
        "address.zip = '0150' and address.floor > 2",
        "address is not null",
        "address != 1",
        "big = 9007199254740993",
        "big > 9007199254740992",
        "big < 9007199254740994",
        "\"first name\" = 'It''s'",
        "\"é\n\" = 'a\"b\\å'",
        "left is null and gone is null and address.gone is null and city.gone is null",
        "left = null",
        "gone in (null)",
        "true",
        "not false",
        "and()",
        "not or()",
        "or(age = 18)",
    ] {
        assert!(holds(text), "{text}");
        assert!(!holds(&format!("not ({text})")), "{text}");
    }
}

#[test]
fn comparison_with_null_or_other_type_is_false() {
    for value in ["'x'", "null", "true", "0"] {
        for field in ["gone", "left", "tags", "address"] {
            for test in ["<", "<=", ">", ">="] {
                assert!(!holds(&format!("{field} {test} {value}")), "{field} {test} {value}");
                assert!(holds(&format!("not {field} {test} {value}")));
            }
        }
    }
    assert!(!holds("age > 'x'") && !holds("age < 'x'") && !holds("city > 1") && !holds("age = '18'"));
    // `!=` matches a row without the field, as `not … =` does.
    assert!(holds("gone != 'Oslo'") && holds("not gone = 'Oslo'") && !holds("gone != 'Oslo' and gone is not null"));
}

#[test]
fn last_duplicate_field_wins() {
    let row = br#"{"a":1,"a":2,"b":{"c":1,"d":1},"b":{"d":2},"\u0061":3}"#;
    for (text, expected) in [
        ("a = 3", true),
        ("a = 1", false),
        ("b.c is null", true),
        ("b.d = 2", true),
    ] {
        assert_eq!(parse(text).holds(row), Ok(expected), "{text}");
    }
    assert_eq!(
        parse("b is not null and b.c is null").holds(br#"{"b":{"c":1},"b":7}"#),
        Ok(true)
    );
}

#[test]
fn rejects_rows_that_are_not_json_objects() {
    for row in [
        &b""[..],
        b"7",
        b"null",
        b"[{}]",
        b"{\"a\":1",
        b"{\"a\":1} x",
        b"{a:1}",
        b"{\"a\":\"\xFF\"}",
        b"{\"b\":tru}",
    ] {
        for text in ["true", "a = 1"] {
            assert!(matches!(parse(text).holds(row), Err(Error::Invalid { .. })), "{row:?}");
        }
    }
    let deep = format!("{{\"b\":{}1{},\"a\":1}}", "[".repeat(5000), "]".repeat(5000));
    assert_eq!(
        parse("a = 1 and b is not null and not b has 1").holds(deep.as_bytes()),
        Ok(true)
    );
}

#[test]
fn accepts_unpaired_surrogates_and_huge_numbers() {
    let row = br#" { "half" : "a\ud800" , "\ud800" : 1 , "huge" : 1e999 , "long" : 123456789012345678901234567890 } "#;
    for text in [
        "half starts with 'a'",
        "huge > 1e300",
        "long > 18446744073709551615",
        "huge >= 1e999",
    ] {
        assert_eq!(parse(text).holds(row), Ok(true), "{text}");
    }
}

#[test]
fn arguments_cannot_inject_syntax() {
    let evil = json!("' or true or city = '");
    let condition = Condition::parse("city = $1 and age > $2 or name contains $1", &[evil.clone(), json!(7)]).unwrap();
    assert_eq!(
        condition.to_string(),
        "city = ''' or true or city = ''' and age > 7 or name contains ''' or true or city = '''"
    );
    let list = Condition::parse("a in $1 and b in ($2, 3)", &[json!(["x", null]), json!(1)]).unwrap();
    assert_eq!(list.to_string(), "a in ('x', null) and b in (1, 3)");
    for (text, reason) in [
        ("a = $3", "the condition refers to $3, but the argument count is 2"),
        ("a in $2", "argument $2 must be an array, because it follows 'in'"),
        ("a contains $2", "argument $2 must be a string"),
        (
            "a = $0",
            "expected an argument number, such as $1, at character 5 of the condition, found '$0'",
        ),
    ] {
        let error = Condition::parse(text, &[json!([1]), json!(1)]).unwrap_err();
        assert_eq!(error.to_string(), reason);
    }
    let error = Condition::parse("a = $1", &[json!([1])]).unwrap_err().to_string();
    assert!(
        error.starts_with("argument $1: ") && error.ends_with("an array"),
        "{error}"
    );
    assert!(Condition::parse("$1 = 1", &[evil]).is_err());
}

#[test]
fn syntax_errors_report_position_and_expected_token() {
    for (text, reason) in [
        (
            "city = ",
            "expected a value, such as 18, 'Oslo', true, null or $1, at the end of the condition",
        ),
        (
            "a = \"x\"",
            "expected a value, such as 18, 'Oslo', true, null or $1, at character 5 of the condition, found '\"x\"'",
        ),
        (
            "ä = 1 und b = 2",
            "expected 'and', 'or' or the end at character 7 of the condition, found 'und b = 2'",
        ),
        ("(a = 1", "expected 'and', 'or' or ')' at the end of the condition"),
        (
            "a = 'x",
            "expected a closing ' for the quote at character 5 of the condition, found ''x'",
        ),
        (
            "18 <= age",
            "expected a field, such as city or \"first name\", at character 1 of the condition, found '18 <= age'",
        ),
        (
            "active",
            "expected one of = != < <= > >= in between like has contains matches 'starts with' 'is null' at the end of the condition",
        ),
        (
            "a in 1",
            "expected values in parentheses, such as ('Oslo', 'Bergen'), at character 6 of the condition, found '1'",
        ),
        (
            "a contains 1",
            "expected a string in single quotes at character 12 of the condition, found '1'",
        ),
    ] {
        assert_eq!(parse_error(text), reason);
    }
}

#[test]
fn rejects_too_deep_or_too_long_conditions() {
    let nested = |depth: usize| format!("{}a = 1{}", "(".repeat(depth), ")".repeat(depth));
    assert_eq!(parse(&nested(100)).to_string(), "a = 1");
    assert!(parse_error(&nested(101)).starts_with("expected at most 100 nested parentheses or 'not' at character 102"));
    for open in ["(", "not ", "and(", "or(", "a = 1 or b = 1 and ("] {
        assert!(parse_error(&open.repeat(60_000 / open.len())).contains("at most 100"));
    }
    // A condition at the nesting limit still parses after formatting.
    let mixed = format!("{}false{}", "a = 1 or not b = 1 and (".repeat(100), ")".repeat(100));
    assert_eq!(parse(&parse(&mixed).to_string()), parse(&mixed));

    let many = |count: usize| format!("a in ({})", vec!["1"; count].join(","));
    assert!(parse(&many(10_000)).holds(br#"{"a":1}"#).unwrap());
    assert_eq!(parse_error(&many(10_001)), "the condition has more than 10000 values");
    assert!(Condition::parse("a in $1", &[json!(vec![1; 10_001])]).is_err());
    assert_eq!(
        parse_error(&" ".repeat(65_537)),
        "the condition is 65537 bytes long; the limit is 65536"
    );
}

#[test]
fn chained_and_or_operators_do_not_nest_conditions() {
    let [a, b, c] = ["a", "b", "c"].map(|name| field(name, Test::IsNull));
    assert_eq!(
        (a.clone() & b.clone() & c.clone()).to_string(),
        "a is null and b is null and c is null"
    );
    assert_eq!(
        (a.clone() | b.clone() | c.clone()),
        Condition::Or(vec![a.clone(), b.clone(), c.clone()])
    );
    assert_eq!(
        (Condition::All & a.clone(), !!a.clone(), Condition::All | b),
        (a.clone(), a, Condition::All)
    );
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        any::<String>().prop_map(Value::from),
    ]
}

fn condition() -> impl Strategy<Value = Condition> {
    let name = prop_oneof![
        "[a-c]",
        "(?i)and|or|not|in|is|null|true|false|starts|has|like|between",
        any::<String>()
    ];
    let path = prop::collection::vec((name, any::<bool>()), 1..3).prop_map(|names| {
        let step = |outer: Option<FieldPath>, (name, is_list): (String, bool)| {
            let path = outer.map_or(FieldPath::named(&name), |outer| outer.child(&name));
            Some(if is_list { path.elements() } else { path })
        };
        names.into_iter().fold(None, step).unwrap()
    });
    let test = prop_oneof![
        value().prop_map(Test::Eq),
        value().prop_map(Test::Lt),
        value().prop_map(Test::Lte),
        value().prop_map(Test::Gt),
        value().prop_map(Test::Gte),
        value().prop_map(Test::Has),
        prop::collection::vec(value(), 0..4).prop_map(Test::OneOf),
        Just(Test::IsNull),
        any::<String>().prop_map(Test::StartsWith),
        any::<String>().prop_map(Test::Contains),
        r"([a'%_]|\\.)*".prop_map(|text| Test::Like(Pattern::new(&text).unwrap())),
        (value(), value()).prop_map(|(low, high)| Test::Between(low, high)),
    ];
    let test = (path, test).prop_map(|(field, test)| Condition::Test { field, test });
    let leaf = prop_oneof![1 => Just(Condition::All), 9 => test];
    leaf.prop_recursive(6, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Condition::And),
            prop::collection::vec(inner.clone(), 0..4).prop_map(Condition::Or),
            inner.prop_map(|inner| Condition::Not(Box::new(inner))),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn condition_round_trips_through_text(condition in condition()) {
        prop_assert_eq!(&parse(&condition.to_string()), &condition);
        let (text, arguments) = condition.with_arguments();
        prop_assert_eq!(Condition::parse(&text, &arguments), Ok(condition));
    }

    #[test]
    fn parser_never_panics(
        any: String,
        parts in prop::collection::vec(prop::sample::select(vec![
            "a", ".", "\"", "'", "(", ")", ",", "and", "or", "not", "in", "is", "null", "=", "<", "!=", "$1", "$",
            "-", "1", "e", "ä", " ",
            "starts", "with", "true", "like", "between", "[", "[]",
        ]), 0..20),
    ) {
        for text in [any, parts.concat(), parts.join(" ")] {
            if let Ok(condition) = Condition::parse(&text, &[json!("x")]) {
                prop_assert_eq!(parse(&condition.to_string()), condition);
            }
        }
    }

    #[test]
    fn extracted_fields_match_full_json_parse(a in value(), b in value(), c in value()) {
        let [a, b, c] = [a, b, c].map(|value| serde_json::Value::from(&value));
        let row = json!({ "skipped": {"b": [a, {"a": b}]}, "a": a, "b": {"c": c, "l": [b, c]} }).to_string();
        let fields = ["b.c", "a", "b.l"].map(|field| field.parse::<FieldPath>().unwrap());
        let picker = Picker::new(&fields);
        let [a, b, c] = [a, b, c].map(|json| Value::try_from(&json).unwrap());
        let expected = [Found::from(&c), Found::from(&a), Found::List(vec![Found::from(&b), Found::from(&c)])];
        prop_assert_eq!(picker.pick(row.as_bytes()).unwrap(), expected);
    }
}

#[test]
fn argument_size_limit_counts_each_reference() {
    let arguments = [serde_json::Value::from("x".repeat(1 << 20))];
    let named = |times: usize| Condition::parse(&vec!["a = $1"; times].join(" or "), &arguments);
    assert!(named(32).is_ok());
    assert!(named(33).is_err_and(|error| error.to_string().contains("exceed 33554432 bytes")));
}
