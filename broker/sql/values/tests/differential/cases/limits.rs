//! Inputs that are too deep, too large or truncated get an error. These tests do not need PostgreSQL.

use values::Type::{Array, Int4, Json, Jsonb, Numeric, Text};
use values::{Call, Objects, Result, Session, Type, Value};

use super::Generator;

fn call(name: &str, arguments: &[(Type, &str)]) -> Result<Value> {
    call_in(Generator::new().session, name, arguments)
}

fn call_in(mut session: Session, name: &str, arguments: &[(Type, &str)]) -> Result<Value> {
    session.max_value_bytes = 4 << 20;
    let types: Vec<_> = arguments.iter().map(|it| it.0).collect();
    let function = values::functions().find(|it| it.name == name && it.signature.arguments == types);
    let arguments = arguments
        .iter()
        .map(|(of, text)| values::from_text(*of, text, &session));
    let call = Call {
        types: &types,
        returns: function.unwrap().signature.returns,
        session: &session,
    };
    (function.unwrap().body)(&arguments.collect::<Result<Vec<_>>>()?, &call)
}

fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

#[test]
fn json_depth_is_bounded() {
    let (deepest, too_deep) = (nested(256), nested(100_000));
    assert_eq!(call("@>", &[(Jsonb, &deepest), (Jsonb, &deepest)]), Ok(true.into()));
    assert_eq!(call("json_array_length", &[(Json, &too_deep)]), Ok(1.into()));
    let path = format!("{{{}-1}}", "0,".repeat(300));
    for result in [
        call("jsonb_typeof", &[(Jsonb, &nested(257))]),
        call("jsonb_set", &[(Jsonb, "[]"), (Array(&Text), "{0}"), (Jsonb, &deepest)]),
        call("json_strip_nulls", &[(Json, &nested(1000))]),
        call("#>", &[(Json, &nested(1000)), (Array(&Text), &path)]),
    ] {
        assert_eq!(result.unwrap_err().code, "0A000");
    }
}

#[test]
fn json_growth_is_bounded() {
    let numbers = format!("[{}1]", "1e-16000,".repeat(20));
    let indented = "[".repeat(200) + &"1,".repeat(10_000) + "1" + &"]".repeat(200);
    assert_eq!(call("jsonb_typeof", &[(Jsonb, &numbers)]).unwrap_err().code, "0A000");
    assert_eq!(call("jsonb_pretty", &[(Jsonb, &indented)]).unwrap_err().code, "53200");
}

#[test]
fn malformed_binary_arrays_are_rejected() {
    let session = Generator::new().session;
    let bytes = |words: &[i32]| words.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<_>>();
    let read = |bytes: &[u8]| values::from_binary(Array(&Int4), bytes, &session).map_err(|it| it.code);
    let valid = bytes(&[1, 1, 23, 2, 1, 4, 7, -1]);
    assert_eq!(read(&valid), Ok(vec![7.into(), Value::Null].into()));
    for length in 0..valid.len() {
        assert_eq!(read(&valid[..length]), Err("22P03"));
    }
    assert_eq!(read(&bytes(&[1, 0, 23, i32::MAX, 1, 4, 7])), Err("22P03"));
    assert_eq!(read(&bytes(&[0, 0, 23, 0])), Err("22P03"));
    assert_eq!(read(&bytes(&[0, 0, 25])), Err("42804"));
    assert_eq!(read(&bytes(&[1, 0, 23, 1, 0, 4, 7])), Err("0A000"));
    assert_eq!(read(&bytes(&[2, 0, 23, 1, 1, 1, 1, 4, 7])), Err("0A000"));
}

#[test]
fn pattern_complexity_is_bounded() {
    let is_match = |text: &str, pattern: &str| call("~", &[(Text, text), (Text, pattern)]).map_err(|it| it.code);
    let parentheses = |depth| "(".repeat(depth) + "a" + &")".repeat(depth);
    assert_eq!(is_match(&"a".repeat(10_000), "^(a*)*b"), Ok(false.into()));
    assert_eq!(is_match("a", &parentheses(50)), Ok(true.into()));
    assert_eq!(is_match("a", &parentheses(10_000)), Err("0A000"));
    assert_eq!(is_match("a", "(((){255}){255}){255}"), Err("0A000"));
    assert_eq!(is_match("a", &"[\u{80}-\u{10ffff}]".repeat(1000)), Ok(false.into()));
    assert_eq!(
        is_match("a", &("(?i)".to_owned() + &"[\u{80}-\u{10ffff}]".repeat(1000))),
        Err("0A000")
    );
    let (text, pattern) = ("a".repeat(100_000), format!("%{}b", "a".repeat(10_000)));
    assert_eq!(
        call("~~", &[(Text, &text), (Text, &pattern)]).unwrap_err().code,
        "0A000"
    );
}

#[test]
fn text_growth_is_bounded() {
    let long = "a".repeat(10_000);
    for result in [
        call("repeat", &[(Text, &long), (Int4, "2147483647")]),
        call("lpad", &[(Text, "a"), (Int4, "100000000")]),
        call("replace", &[(Text, &long), (Text, "a"), (Text, &long)]),
        call(
            "regexp_replace",
            &[(Text, &long), (Text, ""), (Text, &long), (Text, "g")],
        ),
    ] {
        assert_eq!(result.unwrap_err().code, "53200");
    }
}

#[test]
fn oversized_numeric_results_are_rejected() {
    let compute = |name, x, y| call(name, &[(Numeric, x), (Numeric, y)]).map_err(|it| it.code);
    assert_eq!(compute("*", "1e131071", "10"), Err("22003"));
    assert_eq!(compute("^", "10", "2147483647"), Err("22003"));
    assert_eq!(compute("^", "1.5", "1e100"), Err("22003"));
    assert_eq!(
        compute("^", "0.5", "2147483647"),
        Ok(values::Numeric::new(0, 16).into())
    );
    assert_eq!(compute("^", "1.00001", "1e9"), Err("0A000"));
}

#[test]
fn pattern_matching_stops_after_a_cancellation() {
    struct Canceled;
    impl Objects for Canceled {
        fn oid(&self, _: Type, _: &str) -> Result<i64> {
            Ok(0)
        }

        fn name(&self, _: Type, _: i64) -> Option<String> {
            None
        }

        fn is_canceled(&self) -> bool {
            true
        }
    }
    let session = Session {
        objects: std::sync::Arc::new(Canceled),
        ..Generator::new().session
    };
    for (operator, pattern) in [("~~", "%____b"), ("~~*", "%____b"), ("~", "a+b")] {
        let result = call_in(
            session.clone(),
            operator,
            &[(Text, &"a".repeat(10_000)), (Text, pattern)],
        );
        assert_eq!(result.unwrap_err().code, "57014", "{pattern}");
    }
}
