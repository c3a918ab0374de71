use proptest::prelude::*;

use super::*;

fn read<'j>(ty: &str, json: &'j str) -> Option<Datum<'j>> {
    ty.parse::<ColumnType>().unwrap().read(json)
}

#[test]
fn declaration_has_one_canonical_text() {
    let text = r#"STRICT(id INT8 primary key, "a ""b" character varying(3)[], primary decimal(5) not null, at timestamp(3) with time zone)"#;
    let canonical = r#"strict (id bigint, "a ""b" varchar(3)[], primary numeric(5,0) not null, at timestamptz(3), primary key (id))"#;
    for (text, canonical) in [
        (text, canonical),
        ("strict bool, ip inet", "strict boolean, ip inet"),
        (" ", ""),
    ] {
        assert_eq!(text.parse::<Columns>().unwrap().to_string(), canonical);
        assert_eq!(text.parse::<Columns>(), canonical.parse());
    }
}

#[test]
fn invalid_declaration_is_explained() {
    for (text, message) in [
        ("a", "expected a type"),
        ("a int, a text", "declared twice"),
        ("a int, primary key (b)", "not a declared column"),
        ("a int, primary key (a, a)", "names a twice"),
        ("a int primary key, b int primary key", "only one"),
        ("a numeric(2,3)", "from 0 to 2"),
        ("a int(4)", "no length"),
        ("a int default 1", "found 'default 1'"),
    ] {
        let error = text.parse::<Columns>().unwrap_err().to_string();
        assert!(error.contains(message), "{text}: {error}");
    }
}

#[test]
fn merged_declaration_fits_the_rows_of_both() {
    let old: Columns = "id int primary key, n numeric(5,2), gone text not null, d date, x int"
        .parse()
        .unwrap();
    let new: Columns = "new bool not null, id bigint, n numeric(5,3), d timestamp, x uuid"
        .parse()
        .unwrap();
    let merged = old.merge(&new);
    assert_eq!(
        merged.to_string(),
        "id bigint, n numeric(6,3), gone text, d timestamp, x text, new boolean, primary key (id)"
    );
    assert_eq!(
        (merged.merge(&old), merged.merge(&new)),
        (merged.clone(), merged.clone())
    );
    let row = br#"{"id": 1, "n": 999.99, "gone": "", "d": "2026-03-01", "x": 5}"#;
    assert_eq!(
        [&old, &new, &merged].map(|it| it.check_row(row).is_ok()),
        [true, false, true]
    );
}

#[test]
fn values_are_read_in_every_spelling() {
    let noon = Datum::Timestamp(1_772_366_400_000_000);
    let interval = Datum::Interval {
        months: 14,
        days: -3,
        micros: 14_706_500_000,
    };
    for (ty, json, expected) in [
        ("timestamptz", r#""2026-03-01 12:00""#, &noon),
        ("timestamptz", r#""2026-03-01T17:30:00.000000999+0530""#, &noon),
        ("timestamptz", r#""2026-02-28 24:00:00-12""#, &noon),
        ("timestamptz", "1772366400000", &noon),
        ("timestamp(0)", "1772366400", &noon),
        ("timestamp", r#""-infinity""#, &Datum::Timestamp(i64::MIN)),
        ("date", r#""4714-11-24 BC""#, &Datum::Date(-2_440_588)),
        ("date", r#""+5874897-12-31""#, &Datum::Date(2_145_042_905)),
        ("date", r#""2000-02-29""#, &Datum::Date(11_016)),
        ("interval", r#""1 year 2 mons -3 days +04:05:06.5""#, &interval),
        ("interval", r#""P1Y2M-3DT4H5M6.5S""#, &interval),
        ("bigint", "9007199254740993.0", &Datum::Int(9_007_199_254_740_993)),
        (
            "int[]",
            r#"[ "1", null ]"#,
            &Datum::Array(vec![Datum::Int(1), Datum::Null]),
        ),
        ("bytea", r#""\\x00ff""#, &Datum::Bytes(vec![0, 255])),
        ("numeric(3,2)", r#""15e-1""#, &Datum::Decimal("1.50".parse().unwrap())),
        ("numeric", r#""Infinity""#, &Datum::Float(f64::INFINITY)),
    ] {
        assert_eq!(read(ty, json).as_ref(), Some(expected), "{ty} {json}");
    }
}

#[test]
fn values_are_not_changed_to_fit() {
    for (ty, json) in [
        ("smallint", "32768"),
        ("int", "1.5"),
        ("real", "1e39"),
        ("numeric(3,2)", "1.005"),
        ("numeric(3,2)", "10"),
        ("numeric", "1e999999999"),
        ("numeric", r#""1_0""#),
        ("varchar(2)", r#""äöü""#),
        ("date", r#""1900-02-29""#),
        ("date", r#""2026-03-01T12:00""#),
        ("time", r#""24:00:01""#),
        ("interval", r#""""#),
        ("int[]", "[[1]]"),
    ] {
        assert_eq!(read(ty, json), None, "{ty} {json}");
    }
}

proptest! {
    #[test]
    fn quoted_and_unquoted_text_read_alike(text in "(P|[0-9]{4,7}-0[0-9]-[0-3]1[ T])?([0-9]{1,19}[-:.+ eTHYé]?){0,4}") {
        let json = format!("\"{text}\"");
        for scalar in [Scalar::Date, Scalar::Time(None), Scalar::Timestamp(None), Scalar::Interval, Scalar::BigInt, Scalar::Uuid] {
            prop_assert_eq!(scalar.read(&json), scalar.read_text(&text));
        }
    }
}
