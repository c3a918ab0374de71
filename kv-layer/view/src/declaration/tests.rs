use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::*;

fn follow(declaration: &Declaration, options: &str, source: &str, seen: &str) -> Declaration {
    let definition = Definition::parse(&format!(r#"{{"version":2,"source":"t"{options}}}"#)).unwrap();
    let [source, seen] = [source, seen].map(|text| text.parse().unwrap());
    declaration.follow_source(&definition, &"int".parse().unwrap(), &source, &seen)
}

#[test]
fn a_new_view_gets_the_columns_and_key_of_its_source() {
    let all = "id integer, shop text, primary key (id)";
    for (options, source, seen, expected) in [
        ("", "", "", ""),
        ("", "", all, all),
        ("", "strict (id int not null primary key, shop text)", "", all),
        ("", "shop uuid", all, "id integer, shop uuid, primary key (id)"),
        ("", "", "a text, b text, primary key (a, b)", "a text, b text"),
        (r#","format":"bytes""#, all, "", ""),
        (r#","unwrap":"connect""#, "payload jsonb", all, all),
        (
            r#","key":["shop"]"#,
            "",
            all,
            "id integer, shop text, primary key (shop)",
        ),
        (r#","key":["shop.id"]"#, "", all, "id integer, shop text"),
        (r#","sum":["id"]"#, "", all, "count bigint, sum_id bigint"),
    ] {
        let declaration = follow(&Declaration::default(), options, source, seen);
        assert_eq!(declaration.columns.to_string(), expected, "{options} {source} {seen}");
    }
}

#[test]
fn a_changed_declaration_replaces_a_type_and_a_removed_one_stays_removed() {
    let first = follow(&Declaration::default(), "", "at text primary key", "");
    let mut second = follow(&first, "", "at date primary key", "");
    assert_eq!(second.columns.to_string(), "at date, primary key (at)");
    second.columns.key.clear();
    assert_eq!(follow(&second, "", "at date primary key", ""), second);
    second.columns = Columns::default();
    assert_eq!(follow(&second, "", "at date, n int", ""), second);
}

/// Two leaders see different schemas and update the setting in turn, while a user edits the columns.
#[test]
fn leaders_converge_and_keep_what_users_declare() {
    let types = [
        "smallint",
        "bigint",
        "real",
        "numeric(8,2)",
        "numeric(9,4)",
        "date",
        "timestamp",
        "text[]",
    ];
    for seed in 0..50 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut declaration, mut seen) = (Declaration::default(), [Columns::default(), Columns::default()]);
        let mut users = Columns::default();
        let update = |from: &Declaration, seen: &Columns| follow(from, "", "", &seen.to_string());
        for round in 0..6 {
            let mut column = |types: &[&str]| -> Columns {
                let name = ["a", "b", "c", "d"].choose(random).unwrap();
                format!("{name} {}", types.choose(random).unwrap()).parse().unwrap()
            };
            seen = seen.map(|it| it.merge(&column(&types)));
            declaration = update(&declaration, &seen[round % 2]);
            if round % 3 == 0 {
                users = overlay(users, &column(&["uuid"]));
                declaration.columns = overlay(declaration.columns, &users);
            }
        }
        let settled = seen
            .iter()
            .chain(&seen)
            .fold(declaration, |from, seen| update(&from, seen));
        assert!(seen.iter().all(|it| update(&settled, it) == settled), "seed {seed}");
        for Column { name, ty, .. } in seen.iter().flat_map(|it| &it.columns) {
            let actual = settled.columns.type_of(name).unwrap();
            assert_eq!(actual, users.type_of(name).unwrap_or(actual.widen(*ty)), "seed {seed}");
        }
    }
}
