use proptest::prelude::*;

use crate::Address;
use crate::tls::{Verification, postgres_verification};

fn parse_result(name: &str) -> String {
    match Address::named(name, Some("from-the-environment")) {
        Ok(Some(address)) => address.to_string(),
        Ok(None) => "a file".to_owned(),
        Err(problem) => problem.to_string(),
    }
}

#[test]
fn distinguishes_files_urls_and_invalid_urls() {
    for (name, shown) in [
        ("users.csv", "a file"),
        ("s3://bucket/a@b.csv", "a file"),
        ("abfss://container@account.dfs.core.windows.net/a.csv", "a file"),
        ("08:00.csv", "a file"),
        ("sqlite:shop.db", "sqlite:shop.db"),
        ("sqlite:///var/shop.db", "sqlite:/var/shop.db"),
        (
            "postgresql://ana:secret@db:5433/shop?sslmode=require",
            "postgres://db:5433/shop",
        ),
        ("mariadb://ana@db/shop", "mysql://db/shop"),
    ] {
        assert_eq!(parse_result(name), shown);
    }
    for (name, advice) in [
        ("postgres:///shop", "the host is missing"),
        ("mysql://db", "the database is missing"),
        (
            "postgres://db/shop?sslmod=require",
            "the supported query parameters are",
        ),
        (
            "postgresql+psycopg://ana:secret@db/shop",
            "use postgres://USER@HOST/DATABASE",
        ),
        (
            "jdbc:mysql://db/shop?password=secret",
            "use postgres://USER@HOST/DATABASE",
        ),
        ("sqlite:", "use only a file name"),
    ] {
        assert!(parse_result(name).contains(advice), "{name}: {}", parse_result(name));
    }
}

/// The trusted roots, and whether the host name is checked.
fn checks(verification: Option<Verification>) -> String {
    verification.map_or("none".to_owned(), |it| {
        let host = if it.checks_host { " and host" } else { "" };
        format!("{}{host}", it.roots.as_deref().unwrap_or("system"))
    })
}

#[test]
fn a_given_ca_is_the_only_one_trusted() {
    for (name, expected) in [
        ("postgres://db/shop?sslmode=require&sslrootcert=c%2Ba.pem", "c+a.pem"),
        ("postgres://db/shop?sslmode=verify-full&sslrootcert=ca", "ca and host"),
        ("postgres://db/shop?sslmode=disable&sslrootcert=ca", "none"),
        ("mysql://db/shop?ssl-ca=ca", "ca"),
        ("mysql://db/shop?sslmode=required&sslca=ca", "ca"),
        ("mysql://db/shop?sslmode=verify_identity&sslca=ca", "ca and host"),
        ("mysql://db/shop?sslmode=verify_ca", "system and host"),
        ("mysql://db/shop?sslmode=required", "none"),
    ] {
        let address = Address::named(name, None).unwrap().unwrap();
        assert_eq!(checks(address.verification), expected, "{name}");
    }
}

#[test]
fn libpq_env_vars_are_honored_or_rejected() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".postgresql")).unwrap();
    std::fs::write(home.path().join(".postgresql/root.crt"), "").unwrap();
    let options = "postgres://db/shop".parse().unwrap();
    for (query, (name, value), expected) in [
        ("", ("PGSSLROOTCERT", "ca"), "none"),
        ("sslrootcert=ca", ("PGSSLROOTCERT", "other"), "ca"),
        ("sslmode=require", ("PGSSLROOTCERT", "ca"), "ca"),
        ("sslmode=require", ("HOME", home.path().to_str().unwrap()), "root.crt"),
        ("sslrootcert=system", ("PGCHANNELBINDING", "prefer"), "system and host"),
        ("", ("PGSSLMODE", "verify-ca"), "system and host"),
        ("", ("PGSSLMODE", "verify_full"), "require, verify-ca or verify-full"),
        ("", ("PGCHANNELBINDING", "require"), "use sslmode=verify-full"),
    ] {
        let variable = |asked: &str| (asked == name).then(|| value.to_owned());
        let found = postgres_verification(&options, query, &variable).map_or_else(|it| it.to_string(), checks);
        assert!(found.ends_with(expected), "{query} {name}: {found}");
    }
}

proptest! {
    #[test]
    fn messages_never_leak_part_of_password(
        scheme in "postgres|mysql|mssql",
        password in "(QQ|77|[@/?#&:%=]){1,6}",
    ) {
        let message = parse_result(&format!("{scheme}://ana:{password}@db/shop"));
        prop_assert!(message != "a file" && !message.contains("QQ") && !message.contains("77"), "{message}");
    }
}
