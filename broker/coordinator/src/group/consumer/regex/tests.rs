//! The differential test `consumer.regex_syntax` compares each kind of expression with Kafka's RE2/J.

use proptest::prelude::*;

use super::{SyntaxError, check_syntax, compile};

#[test]
fn regex_must_match_whole_topic_name() {
    for (regex, matching, other) in [
        ("orders", "orders", "orders-2"),
        ("a|b", "b", "ab"),
        (r"\Qa.b\E.", "a.bc", "axbc"),
        ("(?i:a)b", "Ab", "AB"),
        ("[^a-c]{2}", "d_", "da"),
        (r"\pL+\b-\d", "ab-1", "a1-1"),
    ] {
        let compiled = compile(regex).unwrap();
        assert!(compiled.is_match(matching) && !compiled.is_match(other), "{regex}");
    }
}

#[test]
fn rejects_oversized_or_deeply_nested_regex() {
    let nested = |depth: usize| "(a|b".repeat(depth) + &")*".repeat(depth);
    for large in ["(.{1000}){1000}".to_owned(), nested(51)] {
        assert_eq!(check_syntax(&large), Err(SyntaxError::TooLarge));
    }
    for largest in ["(.{1,999}){40}".to_owned(), nested(50)] {
        assert!(compile(&largest).unwrap().is_match(&"a".repeat(40)), "{largest}");
    }
}

proptest! {
    #[test]
    fn accepted_regex_always_compiles(regex in r"([abipQEx0-2é(){}\[\]|*+?^$.,:<>\\-]|\(\?|\{1\}){0,10}") {
        prop_assert_eq!(check_syntax(&regex).is_ok(), compile(&regex).is_ok());
    }
}
