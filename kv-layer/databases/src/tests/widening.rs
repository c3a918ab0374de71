//! Schema evolution of tables that an export created.

use super::target::Target;

#[tokio::test]
async fn widens_column_instead_of_altering_value() {
    for (values, declared, expected) in [
        (&["20", "19.99"][..], "DOUBLE PRECISION", &["20.0", "19.99"][..]),
        (&["9007199254740993", "0.5"], "JSON TEXT", &["9007199254740993", "0.5"]),
        (
            &["1", "18446744073709551616"],
            "JSON TEXT",
            &["1", "18446744073709551616"],
        ),
        (
            &["1", "0.30000000000000004", "0.12345678901234567890"],
            "JSON TEXT",
            &["1.0", "0.30000000000000004", "0.12345678901234567890"],
        ),
        (&["7", r#""007""#], "JSON TEXT", &["7", r#""007""#]),
        (&["true", "1"], "JSON TEXT", &["true", "1"]),
        (&["1", "false", "[2]"], "JSON TEXT", &["1", "false", "[2]"]),
        (&["1", r#""2""#], "BIGINT", &["1", "2"]),
        (&[r#""a""#, "1.50"], "TEXT", &["a", "1.50"]),
    ] {
        let mut target = Target::new("").await;
        for (key, value) in values.iter().enumerate() {
            target
                .put(&[(&key.to_string(), &format!(r#"{{"v":{value}}}"#))])
                .await
                .unwrap();
            target.run("CREATE INDEX IF NOT EXISTS halves ON t (v / 2, v); CREATE VIEW IF NOT EXISTS shown AS SELECT * FROM t").await;
        }
        assert_eq!(target.rows("SELECT v FROM shown ORDER BY _key").await, expected);
        assert_eq!(
            target
                .rows("SELECT type FROM pragma_table_info('t') WHERE cid = 1")
                .await,
            [declared]
        );
        assert_eq!(target.rows("PRAGMA integrity_check").await, ["ok"]);
    }
}

#[tokio::test]
async fn values_that_an_earlier_release_left_in_rest_move_to_columns() {
    let mut target = Target::new("").await;
    target.put(&[("a", r#"{"price":20}"#)]).await.unwrap();
    target
        .run(
            r#"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 600)
               INSERT INTO t SELECT 'b' || i, NULL, '{"price":19.99,"tag":"x","gone":null}', NULL FROM n"#,
        )
        .await;
    target.restart();
    target.put(&[]).await.unwrap();
    target.put(&[("b1", r#"{"price":20}"#)]).await.unwrap();
    let groups = "SELECT price, tag, _rest, count(*) FROM t GROUP BY 1, 2, 3";
    assert_eq!(
        target.rows(groups).await,
        [r#"19.99 x {"gone":null} 599"#, "20.0 null null 2"]
    );
}

#[tokio::test]
async fn failed_write_rolls_back_schema_changes() {
    let mut target = Target::new("").await;
    target.put(&[("a", r#"{"n":1,"u":1}"#)]).await.unwrap();
    target.run("CREATE UNIQUE INDEX once ON t (u)").await;
    let error = target.put(&[("b", r#"{"n":"x","u":1,"new":1}"#)]).await.unwrap_err();
    assert!(error.is_duplicate(), "{error}");
    assert_eq!(
        target.rows("SELECT typeof(n), * FROM t").await,
        ["integer a 1 1 null null"]
    );
}

#[tokio::test]
async fn never_alters_user_created_table() {
    let mut target = Target::new(r#"CREATE TABLE t (id TEXT PRIMARY KEY, "price" BIGINT)"#).await;
    let error = target
        .put(&[("a", r#"{"price":19.99}"#)])
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains(r#"cannot store "19.99" in column "price""#), "{error}");
}

#[tokio::test]
async fn user_created_table_neither_omits_nor_rounds_a_field() {
    let mut target = Target::new("CREATE TABLE t (id TEXT PRIMARY KEY, n DOUBLE PRECISION)").await;
    for (row, expected) in [
        (r#"{"other":1}"#, r#"field "other" has no column"#),
        (r#"{"n":9007199254740993}"#, r#"field "n" contains "9007199254740993""#),
        (r#"{"n":1,"N":2}"#, "has the same column as another field"),
    ] {
        let error = target.put(&[("a", row)]).await.unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains("--allow-loss"), "{error}");
    }
    target.put(&[("a", r#"{"n":0.5,"other":null}"#)]).await.unwrap();
}
