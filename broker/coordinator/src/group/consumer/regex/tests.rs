//! What RE2/J makes of each kind of expression is compared with Kafka by the sequence `consumer.regex_syntax`.

use proptest::prelude::*;

use super::{SyntaxError, check, compile};

#[test]
fn a_name_matches_as_a_whole() {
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
fn what_would_take_much_memory_is_refused() {
    let nested = |depth: usize| "(a|b".repeat(depth) + &")*".repeat(depth);
    for large in ["(.{1000}){1000}".to_owned(), nested(51)] {
        assert_eq!(check(&large), Err(SyntaxError::TooLarge));
    }
    for largest in ["(.{1,999}){40}".to_owned(), nested(50)] {
        assert!(compile(&largest).unwrap().is_match(&"a".repeat(40)), "{largest}");
    }
}

proptest! {
    #[test]
    fn what_is_taken_can_be_compiled(regex in r"([abipQEx0-2é(){}\[\]|*+?^$.,:<>\\-]|\(\?|\{1\}){0,10}") {
        prop_assert_eq!(check(&regex).is_ok(), compile(&regex).is_ok());
    }
}
