//! Sources with schemas, and the sample that `weir view create` tries.

use super::*;

fn register(weir: &Weir, subject: &str, doc: &str, fields: &[(&str, &str)]) {
    let fields = Value::from_iter(
        fields
            .iter()
            .map(|(name, ty)| json!({"name": name, "type": ty, "default": 0})),
    );
    let schema = json!({"type": "record", "name": "P", "doc": doc, "fields": fields});
    let body = json!({"schema": schema.to_string()}).to_string();
    let mut registry = std::net::TcpStream::connect(&weir.admin).unwrap();
    let head = format!(
        "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    write!(
        registry,
        "POST /subjects/{subject}/versions HTTP/1.0\r\n{head}\r\n\r\n{body}"
    )
    .unwrap();
    assert!(std::io::read_to_string(registry).unwrap().contains("\"id\":"));
}

/// Runs `weir view create`, and returns its stderr.
fn create(weir: &Weir, line: &str) -> String {
    let CliOutput { code, err, .. } = weir.cli(&Vec::from_iter(["view", "create"].into_iter().chain(line.split(' '))));
    assert_eq!(code, Some(0), "{err}");
    err
}

fn await_columns(weir: &Weir, view: &str, expected: &str) {
    eventually(|| match run(weir, &format!("config get kv.columns --topic {view}")) {
        columns if columns.trim() == expected => Ok(()),
        columns => Err(columns),
    });
}

#[test]
fn registered_keys_and_values_are_decoded_even_if_their_schema_is_late() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    weir.ok(
        &[
            "view",
            "create",
            "v",
            "--from=t",
            "--format=schema",
            "--on-error=skip",
            "--columns=age smallint",
        ],
        "",
    );
    register(&weir, "t-value", "", &[("id", "int"), ("age", "int")]);
    // Without a key subject, eight bytes are a binary number, although they match schema 2.
    register(&weir, "other-key", "", &[("a", "int"), ("b", "int"), ("c", "int")]);
    let number = "\0\0\0\0\x02\x02\x02\x02";
    feed(&weir, "produce t -K =", &format!("{number}=\0\0\0\0\x01\x02\x02\n"));
    assert_eq!(rows(&weir, "v"), json!({number: {"id": 1, "age": 1}}));
    feed(&weir, "produce t -K = -Z", &format!("{number}=\n"));
    assert_eq!(rows(&weir, "v"), json!({}));
    register(&weir, "t-key", "", &[("id", "int")]);
    feed(
        &weir,
        "produce t -K =",
        "\0\0\0\0\x03\x0e=\0\0\0\0\x01\x0e\x54\nbo=\0garbage\n",
    );
    assert_eq!(rows(&weir, "v"), json!({"7": {"id": 7, "age": 42}}));
    await_columns(&weir, "v", "id integer, age smallint, primary key (id)");

    feed(&weir, "produce t -K =", "\0\0\0\0\x05\x0e=\0\0\0\0\x04\x0e\x56\x02\n");
    assert_eq!(http(&weir, "GET /kv/v/7?fresh&timeout_ms=200", &[], "").status, 504);
    assert!(await_state(&weir, "v", "paused").contains("schema 4 is not registered"));
    let weir = restart(weir);
    assert!(http(&weir, "GET /kv/v/7", &[], "").body.contains("is paused"));
    register(
        &weir,
        "t-value",
        "",
        &[("id", "long"), ("age", "long"), ("pets", "int")],
    );
    register(&weir, "t-key", "documented", &[("id", "int")]);
    assert_eq!(rows(&weir, "v"), json!({"7": {"id": 7, "age": 43, "pets": 1}}));
    assert_eq!(wait(&weir, "v")["skipped"], 1);
    await_columns(&weir, "v", "id bigint, age smallint, pets integer, primary key (id)");

    assert!(create(&weir, "w --from t --on-error skip").contains("Detected --format schema"));
    create(&weir, "w --from t --if-not-exists");
    assert_eq!(rows(&weir, "w"), rows(&weir, "v"));

    feed(&weir, "produce t -K =", "a=\0\0\0\0\x09\x02\nb=\0\0\0\0\x01\x02\x02\n");
    await_state(&weir, "v", "paused");
    run(&weir, "view resume v --accept-loss");
    assert_eq!(rows(&weir, "v")["b"], json!({"id": 1, "age": 1, "pets": 0}));
}

#[test]
fn older_records_get_the_defaults_of_the_latest_schema() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    register(&weir, "t-value", "", &[("id", "int")]);
    register(&weir, "t-value", "", &[("id", "int"), ("tier", "int")]);
    feed(&weir, "produce t -K =", "a=\0\0\0\0\x01\x02\nb=\0\0\0\0\x02\x04\0\n");
    create(&weir, "v --from t --format schema --where tier=0 --group-by tier");
    assert_eq!(rows(&weir, "v"), json!({"0": {"tier": 0, "count": 2}}));
}

#[test]
fn a_new_default_stops_the_views_whose_rows_lack_it() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    register(&weir, "t-value", "", &[("id", "int")]);
    feed(&weir, "produce t -K =", "a=\0\0\0\0\x01\x02\n");
    create(&weir, "v --from t --format schema");
    create(&weir, "sums --from t --format schema --sum id");
    assert_eq!(rows(&weir, "v"), json!({"a": {"id": 1}}));
    wait(&weir, "sums");

    register(&weir, "t-value", "", &[("id", "int"), ("tier", "int")]);
    assert!(await_stopped(&weir, "v").contains("a value for the field tier"));
    feed(&weir, "produce t -K =", "b=\0\0\0\0\x02\x04\x02\n");
    assert_eq!(rows(&weir, "sums"), json!({"all": {"count": 2, "sum_id": 3}}));
    run(&weir, "view resume v --accept-loss");
    assert_eq!(rows(&weir, "v"), json!({"a": {"id": 1}, "b": {"id": 2, "tier": 1}}));
}

#[test]
fn creation_tries_the_definition_on_a_sample() {
    let weir = Weir::start();
    run(&weir, "topic create t");
    feed(
        &weir,
        "produce t -K =",
        "{\"id\":7}={\"op\":\"c\",\"after\":{\"shop\":\"oslo\",\"cents\":5}}\n",
    );
    for (options, expected, warns) in [
        (
            "--group-by shop --sum cents",
            r#"oslo  {"shop":"oslo","count":1,"sum_cents":5}"#,
            false,
        ),
        ("--group-by after.shop", r#"{"after_shop":"oslo","count":1}"#, false),
        (
            "--unwrap debezium --group-by shpo",
            "the field shpo; did you mean shop?",
            true,
        ),
        (
            "--unwrap debezium --sum shop",
            "1 of 1 sampled records are invalid",
            true,
        ),
        ("--where cents>5", "no sampled row meets --where", true),
        ("--window 1h --time-field cents", "before 1973", true),
        ("--format json", "use --unwrap debezium", true),
    ] {
        let report = create(&weir, &format!("v --from t --dry-run {options}"));
        assert!(
            report.contains(expected) && report.contains("warning") == warns,
            "{options}: {report}"
        );
    }
}

#[test]
fn concurrent_column_changes_by_a_user_and_the_view_are_all_kept() {
    let weir = Weir::start();
    run(&weir, "kv create t");
    run(&weir, "view create v --from t");
    wait(&weir, "v");
    let add = |table: &str, n: u32| weir.ok(&["kv", "columns", table, &format!("--set={table}{n} text")], "");
    std::thread::scope(|scope| {
        scope.spawn(|| (0..16).for_each(|n| _ = add("v", n)));
        // The view makes fewer changes than the command has retries.
        for n in 0..10 {
            add("t", n);
            run(&weir, "kv put t 1 {}");
        }
    });
    let columns = || run(&weir, "config get kv.columns --topic v");
    let all = eventually(|| match columns() {
        all if all.matches("text").count() == 26 => Ok(all),
        some => Err(some),
    });

    let outdated = run_err(&weir, "config set kv.columns= weir.expect.kv.columns= --topic v --yes");
    assert!(outdated.contains("kv.columns was changed concurrently"), "{outdated}");
    let invalid = run_err(&weir, "config set kv.columns=( weir.expect.kv.indexes= --topic v --yes");
    assert!(!invalid.contains("has no setting"), "{invalid}");
    assert_eq!(columns(), all);
}
