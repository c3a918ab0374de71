//! `weir acl` against a broker with an authorizer. On a plaintext listener, every client is ANONYMOUS.

use crate::harness::Weir;

#[test]
fn acls_are_created_explained_enforced_removed_and_audited() {
    let notes = tempfile::tempdir().unwrap();
    let audit = notes.path().join("audit.log");
    let audit_to = format!("weir.audit.to=file:{}", audit.display());
    let settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "super.users=User:root",
        &audit_to,
    ];
    let settings: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let mut weir = Weir::open(tempfile::tempdir().unwrap(), &settings);
    let run = |line: &str| weir.cli(&line.split(' ').collect::<Vec<_>>());
    let said = |line: &str| {
        let said = run(line);
        (said.code, said.out.trim().to_owned())
    };
    weir.ok(&["topic", "create", "orders"], "");
    weir.ok(&["produce", "orders"], "one\n");
    assert_eq!(
        run("acl allow ANONYMOUS read,write topic:ord* --host 127.0.0.0/8").code,
        Some(0)
    );
    assert_eq!(run("acl deny * write topic:orders").code, Some(0));
    assert_eq!(weir.ok(&["consume", "orders", "-e"], ""), "one\n");
    assert_eq!(weir.run(&["produce", "orders"], b"two\n").status.code(), Some(1));
    for (question, code, answer) in [
        (
            "ANONYMOUS write topic:orders",
            1,
            "denied: Deny User:* Write on Topic:orders",
        ),
        (
            "ANONYMOUS read topic:orders --host 10.0.0.1",
            1,
            "denied: no ACL allows it",
        ),
        (
            "root write topic:orders",
            0,
            "allowed: super users are allowed every operation",
        ),
        (
            "bob read group:g",
            0,
            "allowed: the resource has no ACLs, and allow.everyone.if.no.acl.found is true",
        ),
    ] {
        assert_eq!(said(&format!("acl check {question}")), (Some(code), answer.to_owned()));
    }
    assert_eq!(
        weir.json(&["acl", "list", "--about", "topic:order"])
            .as_array()
            .unwrap()
            .len(),
        2
    );
    for wrong in [
        "acl remove --yes",
        "acl remove --denying",
        "acl deny bob all topic:t --host a.name",
    ] {
        assert_eq!(run(wrong).code, Some(2), "{wrong}");
    }
    assert_eq!(
        weir.json(&["acl", "remove", "--denying", "--yes"])[0]["principal"],
        "User:*"
    );
    weir.ok(&["produce", "orders"], "two\n");
    assert_eq!(weir.stop(), Some(0));
    let noted = std::fs::read_to_string(audit).unwrap();
    for line in [
        r#""what":"Produce","operation":"Write","resource":"Topic:orders","reason":"Deny User:* Write on Topic:orders"}"#,
        r#""what":"DeleteAcls","resource":"Topic:orders","detail":"Deny User:* Write on Topic:orders","outcome":"done"}"#,
    ] {
        assert!(noted.contains(line), "{noted}");
    }
}

#[test]
fn acl_command_explains_how_to_enable_authorizer() {
    let said = Weir::start().cli(&["acl", "list"]);
    assert!(
        said.code == Some(1) && said.err.contains("authorizer.class.name"),
        "{}",
        said.err
    );
}
