use proptest::prelude::*;

use crate::catalog::Column;
use crate::column_type::Kind;
use crate::dialect::Dialect::{MySql, Postgres, Sqlite};
use crate::value::{Cell, CellConversion, Loss, conversion_loss, encode_json_string, time, to_cell, to_json};

#[test]
fn classifies_fit_as_exact_near_or_none() {
    let money = Kind::of("numeric(6,2)", Postgres);
    for (json, kind, fit) in [
        (
            "9223372036854775807",
            Kind::Integer,
            CellConversion::Exact(Cell::Int(i64::MAX)),
        ),
        ("9223372036854775808", Kind::Integer, CellConversion::No),
        ("1.5", Kind::Integer, CellConversion::No),
        ("1e3", Kind::Integer, CellConversion::Near(Cell::Int(1000))),
        (
            "9007199254740993",
            Kind::Float,
            CellConversion::Near(Cell::Float(9007199254740992.0)),
        ),
        ("0.10", Kind::Float, CellConversion::Exact(Cell::Float(0.1))),
        ("1e999", Kind::Float, CellConversion::No),
        ("9999.990", money, CellConversion::Exact("9999.990".into())),
        ("0.001", money, CellConversion::Near("0.001".into())),
        ("\"12.50\"", money, CellConversion::Near("12.50".into())),
        ("1e4", money, CellConversion::No),
        (r#""a\u0000""#, Kind::Text, CellConversion::No),
        (r#""\ud800""#, Kind::Text, CellConversion::No),
        (r#"{"a\u0000":1}"#, Kind::Json, CellConversion::No),
        (
            "\"AP8=\"",
            Kind::Bytes,
            CellConversion::Exact(Cell::Bytes(vec![0, 255])),
        ),
        (
            "\"2030-01-31T08:00:00+02:00\"",
            Kind::TimestampTz(0),
            CellConversion::Near("2030-01-31T06:00:00".into()),
        ),
        (
            "\"9999-12-31T23:59:59.000Z\"",
            Kind::TimestampTz(3),
            CellConversion::Exact("9999-12-31T23:59:59.000".into()),
        ),
        ("\"2030-02-30\"", Kind::Date, CellConversion::No),
    ] {
        assert_eq!(to_cell(json, kind, Postgres), fit, "{json}");
    }
}

#[test]
fn detects_silent_loss_per_column_type() {
    use Loss::{None, Precision, Value};
    for (dialect, declared, json, expected) in [
        (MySql, "json", r#"{"a":[123456789012345678901234567]}"#, Value),
        (MySql, "json", r#"["\\","\"123456789012345678901234567",true]"#, None),
        (MySql, "json", "[18446744073709551615,-1,12.5,1e3]", None),
        (MySql, "json", "[0.9999999999999999]", Precision),
        (MySql, "enum('a','2')", r#""2""#, None),
        (MySql, "enum('a','2')", r#""1""#, Value),
        (MySql, "enum('a','2')", r#""A""#, Precision),
        (MySql, "year(4)", "26", Value),
        (MySql, "double(5,2)", "1.005", Precision),
        (MySql, "time", r#""09:30:00.5""#, Precision),
        (MySql, "datetime", r#""2030-01-31T08:00:00.5""#, Precision),
        (MySql, "timestamp(1)", r#""2030-01-31T08:00:00.50+02:00""#, None),
        (MySql, "char(3)", r#""a ""#, Precision),
        (Postgres, "character varying(2)", r#""a ""#, None),
        (Postgres, "character varying(2)", r#""ab ""#, Precision),
        (Postgres, "numeric(6,2)", r#""1.005""#, Precision),
        (Postgres, "numeric(6,2)", "1.500", None),
        (Postgres, "real", "16777217", Precision),
        (Postgres, "double precision", "9007199254740993", Precision),
        (Postgres, "date", r#""2030-01-31T08:00:00Z""#, Precision),
        (Postgres, "date", r#""2030-01-31""#, None),
        (Sqlite, "string", r#""007""#, Value),
        (Sqlite, "string", r#""nan""#, None),
        (Sqlite, "", r#""007""#, None),
        (Sqlite, "decimal(6,2)", r#""12.50""#, None),
        (Sqlite, "json", "123456789012345678901234567", Value),
        (Sqlite, "json text", "123456789012345678901234567", None),
    ] {
        let column = Column {
            name: "c".to_owned(),
            declared: declared.to_owned(),
            base: declared.to_owned(),
            kind: Kind::of(declared, dialect),
            default: Option::None,
            is_required: false,
            is_immutable: false,
            is_computed: false,
        };
        let cell = to_cell(json, column.kind, dialect).cell().unwrap();
        assert_eq!(
            conversion_loss(json, &cell, &column, dialect),
            expected,
            "{json} in {declared}"
        );
    }
}

proptest! {
    #[test]
    fn any_text_cell_converts_to_valid_json(
        text in "\\PC{0,8}|-?[0-9.eE+]{1,8}|[0-9]{4}-0[0-9]-[0-3][0-9]([T ][0-9:é]{0,8}(\\.[0-9]{0,10})?(Z|\\+0[0-9])?)?",
        declared in "text|boolean|bigint|numeric|real|float|json|uuid|date|bytea|datetime|timestamp with time zone|int\\[\\]",
        dialect in prop::sample::select(vec![Sqlite, Postgres, MySql]),
    ) {
        let kind = Kind::of(&declared, dialect);
        let json = to_json(&text.as_str().into(), kind);
        prop_assert!(serde_json::from_str::<&serde_json::value::RawValue>(&json).is_ok(), "{json}");
        if let (Some(kind), json) = (time::kind_of(&text), encode_json_string(&text)) {
            prop_assert!(to_cell(&json, kind, dialect) != CellConversion::No);
        }
    }
}
