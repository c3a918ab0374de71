use proptest::prelude::*;

use super::groups::MAX_GROUPS;
use super::*;
use crate::{Condition, KvRow, RawFields, Result, Revision};

fn row(key: usize, value: impl Into<String>) -> KvRow {
    KvRow {
        key: key.to_string().into(),
        value: value.into().into(),
        revision: Revision {
            partition: 0,
            offset: 0,
        },
        expires: None,
    }
}

/// Computes every aggregate function over the field `n`.
fn aggregate(group: &str, rows: impl IntoIterator<Item = impl Into<String>>) -> Result<String> {
    let mut summary = Summary::default();
    if !group.is_empty() {
        summary.group = Column::parse(group)?;
    }
    for measure in Measure::ALL {
        *summary.measured_mut(measure) = Column::parse("n")?;
    }
    let mut groups = Groups::new(&summary);
    for (key, value) in rows.into_iter().enumerate() {
        groups.add(&row(key, value))?;
    }
    groups.into_json()
}

#[test]
fn nulls_form_a_group_but_are_not_aggregated() {
    let rows = [
        r#"{"g":"b","n":1}"#,
        r#"{"g":"b","n":2.5}"#,
        r#"{"g":"b"}"#,
        r#"{"n":null}"#,
    ];
    let expected = r#"[[null,1,0,null,null,null],["b",3,3.5,1.75,1,2.5]]"#;
    assert_eq!(aggregate("g", rows).unwrap(), expected);
    assert!(aggregate("g or 'b'", rows).unwrap().starts_with(r#"[["b",4,"#));
    assert_eq!(aggregate("", [""; 0]).unwrap(), "[[0,0,null,null,null]]");
    assert_eq!(aggregate("g", [""; 0]).unwrap(), "[]");
}

#[test]
fn a_field_with_mixed_types_has_no_maximum() {
    let mut summary = Summary::default();
    *summary.measured_mut(Measure::Max) = Column::parse("n").unwrap();
    let rows = ["31", "100", "7", "\"44\""].map(|n| row(0, format!(r#"{{"n":{n}}}"#)));
    let (mut whole, mut merged) = (Groups::new(&summary), Groups::new(&summary));
    let on_own_node = |row| {
        let mut part = Groups::new(&summary);
        part.add(row)?;
        merged.merge(&part.into_partial())
    };
    for result in [
        rows.iter().try_for_each(|row| whole.add(row)),
        rows.iter().try_for_each(on_own_node),
    ] {
        assert!(result.unwrap_err().to_string().contains("several types"));
    }
}

#[test]
fn wide_numbers_form_their_own_groups() {
    let rows = ["20000000000000000001", "20000000000000000000"].map(|id| format!(r#"{{"n":{id}}}"#));
    let groups: Vec<Vec<Box<serde_json::value::RawValue>>> =
        serde_json::from_str(&aggregate("n", rows).unwrap()).unwrap();
    assert_eq!(groups.len(), 2);
    for column in [0, 2, 4, 5] {
        assert_eq!(groups[1][column].get(), "20000000000000000001");
    }
}

#[test]
fn sums_of_fractions_are_exact() {
    let rows = [r#"{"n":0.10}"#, r#"{"n":0.20}"#];
    assert_eq!(aggregate("", rows).unwrap(), "[[2,0.3,0.15,0.1,0.2]]");
    let rows = [r#"{"n":1e100}"#, r#"{"n":0.5}"#, r#"{"n":-1e100}"#];
    assert!(aggregate("", rows).unwrap().starts_with("[[3,0.5,"));
}

#[test]
fn rejects_wrong_types_and_oversized_results() {
    let refused = |group, rows: Vec<String>| aggregate(group, rows).unwrap_err().to_string();
    assert!(refused("", vec![r#"{"n":"7"}"#.into()]).starts_with("row '0' does not have a number in field n"));
    assert!(refused("g", vec![r#"{"g":[1]}"#.into()]).starts_with("row '0' does not have a scalar value in field g"));
    assert!(refused("", vec![r#"{"n":1e99999}"#.into()]).contains("does not have a number"));
    let numbered = |count, width| {
        (0..count)
            .map(|g| format!(r#"{{"g":"{g:width$}"}}"#))
            .collect::<Vec<_>>()
    };
    assert!(refused("g", numbered(MAX_GROUPS + 1, 1)).contains("100000 groups"));
    assert!(refused("g", numbered(MAX_RESULT_BYTES / 60_000 + 1, 60_000)).contains("32 MiB"));
}

#[test]
fn sample_is_uniform() {
    let mut drawn = [0; 10];
    for seed in 0..2_000 {
        let mut sample = Sample::new(3, seed).unwrap();
        (0..10).for_each(|key| sample.add(&row(key, "{}")).unwrap());
        for row in sample.into_rows() {
            drawn[usize::from(row.key[0] - b'0')] += 1;
        }
    }
    assert_eq!(drawn.iter().sum::<u32>(), 6_000);
    assert!(drawn.iter().all(|times| (500..700).contains(times)), "{drawn:?}");
}

#[test]
fn projection_keeps_only_selected_fields() {
    let row = br#"{"a":{"\udc00":1,"c":[2]},"d":123456789012345678901234567890,"e":3,"\ud800":4}"#;
    let fields = ["a.c", "d", "e.x", "nope"].map(|field| field.parse().unwrap());
    let cut = RawFields::of(row).unwrap().only(&fields);
    assert_eq!(cut, r#"{"a":{"c":[2]},"d":123456789012345678901234567890}"#);
}

proptest! {
    #[test]
    fn decimal_sums_are_exact(numbers in prop::collection::vec("-?(0|[1-9][0-9]{0,22})(\\.[0-9]{1,8})?(e-?[0-9])?", 1..9)) {
        let answer = aggregate("", numbers.iter().map(|n| format!(r#"{{"n":{n}}}"#))).unwrap();
        let decimal = |text: &str| text.parse::<crate::columns::BigDecimal>().unwrap();
        prop_assert_eq!(decimal(answer.split(',').nth(1).unwrap()), numbers.iter().map(|n| decimal(n)).sum::<crate::columns::BigDecimal>());
    }

    #[test]
    fn integer_sums_are_exact(signed: Vec<i64>, unsigned: Vec<u64>) {
        let numbers = signed.into_iter().map(i128::from).chain(unsigned.into_iter().map(i128::from));
        let numbers: Vec<_> = numbers.collect();
        let answer = aggregate("", numbers.iter().map(|n| format!(r#"{{"n":{n}}}"#))).unwrap();
        type Group = (usize, i128, Option<f64>, Option<i128>, Option<i128>);
        let [(count, sum, _, min, max)]: [Group; 1] = serde_json::from_str(&answer).unwrap();
        prop_assert_eq!((count, sum), (numbers.len(), numbers.iter().sum()));
        prop_assert_eq!((min.as_ref(), max.as_ref()), (numbers.iter().min(), numbers.iter().max()));
    }

    #[test]
    fn columns_round_trip_through_text(name: String, text: String, number: f64, bool: bool) {
        let columns = [Value::Null, text.into(), number.into(), bool.into()].map(|missing| Column {
            field: crate::FieldPath::named(name.clone()),
            missing,
        });
        prop_assert_eq!(Column::parse(&Column::text(&columns)), Ok(columns.to_vec()));
    }
}

proptest! {
    #[test]
    fn single_pass_aggregation_matches_filter_then_aggregate(
        rows in prop::collection::vec(
            r#"\{"z":0(,"(g|n|o|\\u0067)" ?:(null|true|-?[0-2]|1\.0|-0|0\.5|1e1|18446744073709551615|"[ab]?"|"\\u0061"|\[1\]|\{"g":[12]\})){0,5}\}"#,
            0..30,
        ),
        condition in prop::sample::select(&["n > 0", "g = 'a' or o.g = 2", "n is null", "not o has 1"][..]),
        skip_invalid: bool,
    ) {
        let condition = Condition::parse(condition, &[]).unwrap();
        let mut summary = Summary { group: Column::parse("g, o.g").unwrap(), skip_invalid, ..Summary::default() };
        for measure in Measure::ALL {
            *summary.measured_mut(measure) = Column::parse("n").unwrap();
        }
        let rows: Vec<_> = rows.into_iter().enumerate().map(|(key, value)| row(key, value)).collect();
        let (mut expected, mut found) = (Groups::new(&summary), Groups::typed(&summary, &condition, &Default::default()));
        let mut matching = rows.iter().filter(|row| condition.holds(&row.value).unwrap());
        prop_assert_eq!(
            found.add_valid(rows.iter().map(|row| (&row.key[..], &row.value[..]))),
            matching.try_for_each(|row| expected.add(row))
        );
        prop_assert_eq!(found.into_json(), expected.into_json());
    }
}

proptest! {
    #[test]
    fn merging_partial_groups_equals_aggregating_all_rows(
        rows in prop::collection::vec((0..3_usize, 0..6_usize, prop::option::of(any::<i64>()), any::<bool>()), 0..60),
    ) {
        let mut summary = Summary { group: Column::parse("g").unwrap(), ..Summary::default() };
        for measure in Measure::ALL {
            *summary.measured_mut(measure) = Column::parse("n").unwrap();
        }
        let (mut whole, mut parts) = (Groups::new(&summary), [(); 3].map(|()| Groups::new(&summary)));
        for (key, (part, group, number, is_whole)) in rows.into_iter().enumerate() {
            let group = ["1", "1.0", "null", "\"1\"", "18446744073709551617", "0.1"][group];
            let number = number.map(|n| if is_whole { n.to_string() } else { ((n % 1000) as f64 / 7.0).to_string() });
            let row = row(key, format!(r#"{{"g":{group},"n":{}}}"#, number.as_deref().unwrap_or("null")));
            whole.add(&row).unwrap();
            parts[part].add(&row).unwrap();
        }
        let mut merged = Groups::new(&summary);
        for part in parts {
            merged.merge(&part.into_partial()).unwrap();
        }
        prop_assert_eq!(merged.into_json(), whole.into_json());
    }
}
