//! Imports with nested and generated keys.

use super::{assert_contains, import, rows};
use crate::harness::Weir;

#[test]
fn key_path_can_be_nested_and_literal_dotted_column_wins() {
    let weir = Weir::start();
    let lines = r#"{"customer":{"id":7}}
        {"customer":{"id":8},"customer.id":"top"}"#;
    import(&weir, &["t", "-", "--key", "customer.id"], lines, 0);
    let expected = [
        r#"{"_key":"7","customer":{"id":7}}"#,
        r#"{"_key":"top","customer":{"id":8},"customer.id":"top"}"#,
    ];
    assert_eq!(rows(&weir, "t"), expected);

    let parquet = weir.run(&["kv", "export", "t", "-", "--format", "parquet"], b"").stdout;
    import(&weir, &["structs", "-", "--key", "customer.id"], parquet, 0);
    assert_contains(&weir.ok(&["kv", "get", "structs", "7"], ""), r#""customer":{"id":7}"#);

    let deep = r#"{"a":{"b.c":{"d":"x/y"}},"n":1}"#;
    import(&weir, &["deep", "-", "--key", "a.b.c.d,n"], deep, 0);
    assert_eq!(weir.ok(&["kv", "get", "deep", "x%2Fy/1"], "").trim(), deep);

    let problem = import(
        &weir,
        &["t", "-", "--key", "customer.id"],
        r#"{"customer":[{"id":1}]}"#,
        1,
    );
    assert_contains(&problem, "line 1: key column \"customer.id\" has no string or number");
}

#[test]
fn generated_keys_repeat_for_the_same_file_only() {
    let weir = Weir::start();
    let (first, second) = ("item;price\ntea;1,5\ntea;1,5\n", "item;price\ntea;1,5\n");
    assert_contains(&import(&weir, &["t", "-"], first, 1), "--generate-key");
    assert_contains(&import(&weir, &["t", "-"], "{\"a\":1}", 1), "--generate-key");
    let args = ["t", "-", "--generate-key"];
    for _ in 0..2 {
        assert_contains(
            &import(&weir, &args, first, 0),
            "the header on line 1 has \"item\", \"price\"",
        );
    }
    // The hash must be the same in every release.
    let expected =
        [1, 2].map(|row| format!(r#"{{"_key":"522b92b83dc2b64f-000000000{row}","item":"tea","price":1.5}}"#));
    assert_eq!(rows(&weir, "t"), expected);
    import(&weir, &args, second, 0);
    import(&weir, &args, "{\"item\":\"tea\"}\n{\"item\":\"tea\"}\n", 0);
    assert_eq!(rows(&weir, "t").len(), 5);

    for titled in ["Prices\nitem;price\ntea;1\n", "Prices,,\nitem,price,n\ntea,1,2\n"] {
        assert_contains(&import(&weir, &args, titled, 1), "remove any title");
    }
    let problem = import(&weir, &["u", "-", "--generate-key", "-c", "kv.key=int"], first, 1);
    assert_contains(&problem, "kv.key=string");
    import(&weir, &["t", "-", "--generate-key", "--key", "item"], first, 2);
}

#[test]
fn an_equal_number_replaces_the_row_under_its_stored_key() {
    let weir = Weir::start();
    import(&weir, &["t", "-", "--key", "id"], r#"{"id":1}{"id":2.0}"#, 0);
    import(&weir, &["t", "-", "--key", "id"], r#"{"id":1.0}"#, 0);
    import(&weir, &["t", "-", "--key", "id"], r#"{"id":2}"#, 0);
    assert_eq!(
        rows(&weir, "t"),
        [r#"{"_key":"1","id":1.0}"#, r#"{"_key":"2.0","id":2}"#]
    );

    for args in [
        &["t", "-", "--key", "id"][..],
        &["u", "-", "--key", "id", "-c", "kv.key=int"],
    ] {
        assert_contains(
            &import(&weir, args, "id\n1\n1.0\n", 1),
            "line 2 and line 3 have the same key",
        );
    }
    import(
        &weir,
        &["u", "-", "--key", "id", "-c", "kv.key=int", "--allow-duplicates"],
        "id\n1\n1.0\n",
        0,
    );
    assert_eq!(rows(&weir, "u"), [r#"{"_key":"1","id":1.0}"#]);
}

#[test]
fn part_of_a_composite_key_can_be_empty_but_not_missing() {
    let weir = Weir::start();
    let (args, row) = (["t", "-", "--key", "id,sku"], r#"{"id":1,"sku":""}"#);
    import(&weir, &args, row, 0);
    assert_eq!(weir.ok(&["kv", "get", "t", "1/"], "").trim(), row);
    assert_contains(&import(&weir, &args, "id,sku\n2,\n", 1), "has no string or number");
}
