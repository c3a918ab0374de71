use proptest::prelude::*;

use super::*;

fn format(text: &str) -> KeyFormat {
    text.parse().unwrap()
}

#[test]
fn key_formats_round_trip_through_text() {
    for text in [
        "string",
        "int",
        "uuid",
        "time",
        "integer",
        "long",
        "bytes",
        "string/int",
        "uuid/time/string/int",
    ] {
        assert_eq!(format(text).to_string(), text);
    }
    for text in [
        "",
        "String",
        "string/",
        "/int",
        "string/long",
        "bytes/int",
        "int int",
        "i64",
    ] {
        assert!(
            matches!(text.parse::<KeyFormat>(), Err(Error::Invalid { .. })),
            "{text}"
        );
    }
}

#[test]
fn accepts_only_canonical_keys() {
    let uuid = "0f8fad5b-d9cb-469f-a165-70867728950e";
    for (kind, fit, invalid_key) in [
        ("string", vec!["", "a/b%", "größe"], vec![]),
        (
            "int",
            vec!["0", "-7", "18446744073709551615", "-9223372036854775808"],
            vec![
                "",
                "-0",
                "+1",
                "042",
                "1.0",
                " 1",
                "1e3",
                "18446744073709551616",
                "-9223372036854775809",
            ],
        ),
        (
            "uuid",
            vec![uuid],
            vec![
                "",
                "0F8FAD5B-D9CB-469F-A165-70867728950E",
                "0f8fad5bd9cb469fa16570867728950e",
            ],
        ),
        (
            "time",
            vec![
                "2026-05-01",
                "2024-02-29",
                "2026-05-01T23:59:59Z",
                "2026-05-01T00:00:00.123456789Z",
            ],
            vec![
                "",
                "2026-5-1",
                "2026-02-29",
                "2100-02-29",
                "2026-13-01",
                "2026-00-01",
                "2026-04-31",
                "2026-05-01T24:00:00Z",
                "2026-05-01T09:30:00",
                "2026-05-01T09:30:00+02:00",
                "2026-05-01T09:30:00.Z",
                "2026-05-01Z",
                "2026-05-01T09:30Z",
                "+026-05-01",
                "2026-05-01-01",
            ],
        ),
        (
            "string/int",
            vec!["a/1", "/1", "a%2Fb%25/1"],
            vec!["a", "a/b", "a/1/2", "a%2f/1", "a%/1", "100%/1"],
        ),
    ] {
        fit.iter()
            .for_each(|key| assert_eq!(format(kind).check(key.as_bytes()), Ok(()), "{kind} {key}"));
        for key in invalid_key {
            assert!(
                matches!(format(kind).check(key.as_bytes()), Err(Error::Invalid { .. })),
                "{kind} {key}"
            );
        }
    }
    assert!(format("string").check(b"\xFF").is_err());
    assert!(format("integer").check(&[0; 5]).is_err());
    assert_eq!(
        format("int").check(b"042").unwrap_err().to_string(),
        "key '042' does not match kv.key=int: expected an integer such as 42"
    );
    let long = "ä".repeat(100);
    assert!(
        format("int")
            .check(long.as_bytes())
            .unwrap_err()
            .to_string()
            .contains(&format!("'{}…'", "ä".repeat(40)))
    );
    assert_eq!(format("bytes").check(&[0xFF; KEY_LIMIT]), Ok(()));
    assert!(matches!(
        format("bytes").check(&[0; KEY_LIMIT + 1]),
        Err(Error::TooLarge { limit: 16_384, .. })
    ));
}

#[test]
fn fields_are_joined_and_split() {
    assert_eq!(format("string").join(&["a/b%"]).unwrap(), b"a/b%");
    assert_eq!(format("string/int").join(&["a/b%", "42"]).unwrap(), b"a%2Fb%25/42");
    assert_eq!(format("integer").join(&["-2"]).unwrap(), [0xFF, 0xFF, 0xFF, 0xFE]);
    assert_eq!(format("long").split(&[0, 0, 0, 0, 0, 0, 1, 1]).unwrap(), ["257"]);
    assert_eq!(format("integer").split(&[0xFF, 0xFF, 0xFF, 0xFE]).unwrap(), ["-2"]);
    for fields in [&["a"][..], &["a", "b"], &["a", "1", "2"], &[]] {
        assert!(format("string/int").join(fields).is_err());
    }
    for number in ["", "x", "01", "2147483648"] {
        assert!(format("integer").join(&[number]).is_err());
    }
}

#[test]
fn time_keys_sort_chronologically() {
    let times = [
        "2025-12-31T23:59:59.999Z",
        "2026-01-01",
        "2026-01-01T00:00:00Z",
        "2026-01-01T00:00:00.25Z",
        "2026-01-01T00:00:00.3Z",
        "2026-01-01T00:00:01Z",
    ];
    assert!(
        times
            .map(|time| format("time").order(time.as_bytes()).unwrap())
            .is_sorted_by(|one, next| one < next)
    );
}

proptest! {
    #[test]
    fn composite_keys_sort_by_typed_fields(
        one in ("[\u{0}\u{1}/%a]{0,3}", -200_i64..200, any::<u128>()),
        other in ("[\u{0}\u{1}/%a]{0,3}", -200_i64..200, any::<u128>()),
    ) {
        let format = format("string/int/uuid");
        let key = |(text, number, id): &(String, i64, u128)| {
            let hex = format!("{id:032x}");
            let id = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
            let fields = [text.as_str(), &number.to_string(), &id];
            let key = format.join(&fields).unwrap();
            assert_eq!(format.split(&key).unwrap(), fields);
            format.order(&key).unwrap()
        };
        prop_assert_eq!(key(&one).cmp(&key(&other)), one.cmp(&other));
    }

    #[test]
    fn numeric_keys_sort_numerically(a: i64, b: i64, c: i32, d: i32, e: u64) {
        let order = |kind: &str, number: String| {
            let format = format(kind);
            format.order(&format.join(&[&number]).unwrap()).unwrap()
        };
        prop_assert_eq!(order("long", a.to_string()).cmp(&order("long", b.to_string())), a.cmp(&b));
        prop_assert_eq!(order("integer", c.to_string()).cmp(&order("integer", d.to_string())), c.cmp(&d));
        prop_assert_eq!(order("int", a.to_string()).cmp(&order("int", b.to_string())), a.cmp(&b));
        prop_assert_eq!(order("int", a.to_string()).cmp(&order("int", e.to_string())), i128::from(a).cmp(&e.into()));
    }

    #[test]
    fn encoded_key_starts_with_encoded_prefix(text in "[\u{0}/%aä]{0,4}", number: i64, length in 0_usize..40) {
        let number = number.to_string();
        let date = "2026-05-01T09:30:00.5Z";
        let uuid = "0f8fad5b-d9cb-469f-a165-70867728950e";
        for (kind, fields) in [
            ("string", vec![text.as_str()]),
            ("bytes", vec![&text]),
            ("long", vec![&number]),
            ("int", vec![&number]),
            ("time", vec![date]),
            ("uuid", vec![uuid]),
            ("string/int", vec![&text, &number]),
            ("int/string/time", vec![&number, &text, date]),
        ] {
            let format = format(kind);
            let key = format.join(&fields).unwrap();
            let begin = format.order_of_prefix(&key[..length.min(key.len())]);
            prop_assert!(format.order(&key).unwrap().starts_with(&begin), "{} {:?}", kind, key);
        }
    }

    #[test]
    fn arbitrary_keys_never_panic(key in prop::collection::vec(any::<u8>(), 0..40)) {
        for kind in ["string", "int", "uuid", "time", "integer", "long", "bytes", "string/int", "time/uuid"] {
            let format = format(kind);
            prop_assert_eq!(format.check(&key).is_ok(), format.order(&key).is_ok());
            format.order_of_prefix(&key);
        }
    }
}
