use proptest::prelude::*;

use crate::Address;
use crate::address::Way;

fn said(name: &str) -> String {
    match Address::named(name, Some("from-the-environment")) {
        Ok(Some(address)) => address.to_string(),
        Ok(None) => "a file".to_owned(),
        Err(problem) => problem.to_string(),
    }
}

#[test]
fn names_are_told_apart() {
    for (name, shown) in [
        ("users.csv", "a file"),
        ("s3://bucket/a@b.csv", "a file"),
        ("08:00.csv", "a file"),
        ("sqlite:shop.db", "sqlite:shop.db"),
        ("sqlite:///var/shop.db", "sqlite:/var/shop.db"),
        (
            "postgresql://ana:secret@db:5433/shop?sslmode=require",
            "postgres://db:5433/shop",
        ),
        ("mariadb://ana@db/shop", "mysql://db/shop"),
    ] {
        assert_eq!(said(name), shown);
    }
    for (name, advice) in [
        ("postgres:///shop", "names no host"),
        ("mysql://db", "names no database"),
        ("postgres://db/shop?sslmod=require", "it can have only"),
        ("postgresql+psycopg://ana:secret@db/shop", "write it as"),
        ("jdbc:mysql://db/shop?password=secret", "write it as"),
        ("sqlite:", "name a file"),
    ] {
        assert!(said(name).contains(advice), "{name}: {}", said(name));
    }
}

#[test]
fn a_root_certificate_is_used() {
    for (name, mode) in [
        ("postgres://db/shop?sslmode=require&sslrootcert=ca.pem", "VerifyCa"),
        (
            "postgres://db/shop?sslmode=verify-full&sslrootcert=ca.pem",
            "VerifyFull",
        ),
        ("postgres://db/shop?sslmode=disable&sslrootcert=ca.pem", "Disable"),
        ("mysql://db/shop?ssl-ca=ca.pem", "VerifyCa"),
        ("mysql://db/shop?sslmode=required&sslca=ca.pem", "VerifyCa"),
        ("mysql://db/shop?sslmode=verify_identity&sslca=ca.pem", "VerifyIdentity"),
        ("mysql://db/shop?sslmode=required", "Required"),
    ] {
        let found = match Address::named(name, None).unwrap().unwrap().way {
            Way::Postgres(options) => format!("{:?}", options.get_ssl_mode()),
            Way::MySql(options) => format!("{:?}", options.get_ssl_mode()),
            Way::Sqlite(_) => unreachable!(),
        };
        assert_eq!(found, mode, "{name}");
    }
}

proptest! {
    #[test]
    fn no_piece_of_a_password_is_shown(
        scheme in "postgres|mysql|mssql",
        password in "(QQ|77|[@/?#&:%=]){1,6}",
    ) {
        let said = said(&format!("{scheme}://ana:{password}@db/shop"));
        prop_assert!(said != "a file" && !said.contains("QQ") && !said.contains("77"), "{said}");
    }
}
