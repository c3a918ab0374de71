//! Inputs that are too deep, too large or truncated get an error. These tests do not need PostgreSQL.

use values::Type::{Array, Int4, Json, Jsonb, Text};
use values::{Call, Result, Type, Value};

use super::Generator;

fn call(name: &str, arguments: &[(Type, &str)]) -> Result<Value> {
    let mut session = Generator::new().session;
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
    let numbers = format!("[{}1]", "1e100000,".repeat(100));
    let indented = "[".repeat(200) + &"1,".repeat(10_000) + "1" + &"]".repeat(200);
    assert_eq!(call("jsonb_typeof", &[(Jsonb, &numbers)]).unwrap_err().code, "53200");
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
