//! Views of records that Debezium 3.6.1 wrote for MongoDB 8.3. Each line of `mongodb.tsv` has a name, a key and a value.
//! `patch` is from `capture.mode=change_streams`, and the `flat` ones passed through `ExtractNewDocumentState`.

use super::rules::Fixture;
use super::upserts::view;

const DEBEZIUM: &str = r#""unwrap":"debezium""#;

/// Feeds the records with this name, and returns the view's rows.
fn feed(view: &mut Fixture, name: &str) -> Vec<String> {
    let lines = include_str!("mongodb.tsv").lines();
    let records = lines.filter_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
    let records = Vec::from_iter(records.map(|it| it.to_owned() + if it.contains('\t') { "" } else { "\t" }));
    assert!(!records.is_empty(), "{name}");
    view.feed(&Vec::from_iter(records.iter().map(String::as_str)))
}

#[test]
fn rows_and_sums_follow_every_operation() {
    let (mut rows, mut sums) = (view(DEBEZIUM), view(&format!(r#"{DEBEZIUM},"sum":["total"]"#)));
    let row =
        |n: u8, fields: &str| format!(r#"596e275826f08b2730779e0{n}={{"_id":"596e275826f08b2730779e0{n}",{fields}}}"#);
    let at = r#""at":"2026-05-01T09:30:00.250Z""#;
    let first = row(1, &format!(r#""shop":"oslo","total":1.10,"n":9007199254740993,{at}"#));
    for (name, second, sum) in [
        ("snapshot", None, "1.1"),
        (
            "insert",
            Some(format!(r#""shop":"rome","total":2.25,"n":2,{at}"#)),
            "3.35",
        ),
        ("update", Some(format!(r#""shop":"oslo","total":2.25,{at}"#)), "3.35"),
        ("replace", Some(r#""shop":"bern","total":1E+3"#.to_owned()), "1001.1"),
        ("delete", None, "1.1"),
        ("tombstone", None, "1.1"),
    ] {
        let mut expected = vec![first.clone()];
        expected.extend(second.map(|fields| row(2, &fields)));
        assert_eq!(feed(&mut rows, name), expected, "{name}");
        let total = format!(r#"all={{"count":{},"sum_total":{sum}}}"#, expected.len());
        assert_eq!(feed(&mut sums, name), [total], "{name}");
    }
    assert_eq!(rows.checkpoint().skipped, 0);
    let inserted = feed(&mut rows, "insert");
    assert_eq!(feed(&mut rows, "patch"), inserted);
    assert!(rows.checkpoint().stop_reason(0).unwrap().contains("post_image"));
}

#[test]
fn values_become_plain_json() {
    let expected = [
        r#"1={"_id":1,"f":1.0,"big":1.0E300,"nan":"NaN","inf":"-Infinity","odd":"NaN","zero":-0.00,"#,
        r#""wide":1234567890123456789012345678.901234,"at":["1969-12-31T23:59:59.999Z"],"b":"a2E=","#,
        r#""u":"D4+tW9nLRp+hZXCGdyiVDg==","ts":{"$timestamp":{"t":1,"i":2}},"re":{"$regex":"a.","$options":"i"},"#,
        r#""min":{"$minKey":1},"null":null,"text":"Åsa \"NaN\" \ud83d\ude00","in":{"e":{},"l":[1,[]]}}"#,
    ];
    assert_eq!(feed(&mut view(DEBEZIUM), "types"), [expected.concat()]);
}

#[test]
fn keys_are_the_ids_of_their_documents() {
    let mut view = view(DEBEZIUM);
    let rows = feed(&mut view, "ids");
    assert_eq!(rows.len(), 11);
    for row in rows {
        let (key, id) = row.strip_suffix('}').unwrap().split_once(r#"={"_id":"#).unwrap();
        assert_eq!(key, model::json::string_lossy(id).unwrap_or(id.into()));
        assert!(!key.contains('$'), "{key}");
    }
    assert!(feed(&mut view, "id tombstones").is_empty());
}

#[test]
fn flattened_decimals_are_summed_if_declared() {
    let mut view = view(r#""unwrap":"connect","upsert":true,"sum":["total"],"columns":"total numeric(8,2)""#);
    assert_eq!(feed(&mut view, "flat"), [r#"all={"count":2,"sum_total":3.35}"#]);
    assert_eq!(feed(&mut view, "flat delete"), [r#"all={"count":1,"sum_total":1.10}"#]);
}
