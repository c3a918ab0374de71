//! What the macro refuses, with the place that it points to. What it accepts is tested with the crate `weir`.

use syn::{DeriveInput, Error};

use crate::expand::{expand, snake_case};
use crate::serde::renamed;

/// The error for `source`: the text that it points to, and what it says.
fn error(source: &str) -> (String, String) {
    let input: DeriveInput = syn::parse_str(source).expect("the source is a struct or an enum");
    let error = expand(&input).expect_err(source);
    (error.span().source_text().unwrap_or_default(), error.to_string())
}

#[track_caller]
fn refuses(source: &str, place: &str, reason: &str) {
    let (found, said) = error(source);
    assert!(found == place && said.contains(reason), "'{found}': {said}");
}

#[test]
fn a_wrong_shape_is_refused_with_the_right_one() {
    refuses(
        "enum Role { Admin }",
        "enum",
        "a row type must be a struct; an enum can be a field",
    );
    refuses("struct User(#[key] String);", "User", "needs named fields");
    refuses("struct User;", "User", "needs named fields");
    refuses("struct User<T> { #[key] id: T }", "<T>", "cannot be generic");
    refuses(
        "#[serde(transparent)] struct User { #[key] id: String }",
        "User",
        "derive `Collection` on the type that is stored",
    );
}

#[test]
fn a_wrong_word_is_refused_with_the_right_ones() {
    let words =
        "expected the topic's name in quotes, `index(…)`, `unique(…)`, `text(…)`, `version`, `from` or `before_write`";
    refuses("#[collection(users)] struct User { #[key] id: String }", "users", words);
    refuses(
        r#"#[collection("users", edition = 2)] struct User { #[key] id: String }"#,
        "edition",
        words,
    );
    refuses(
        "#[collection(version = 2)] struct User { #[key] id: String }",
        "2",
        "needs the previous version's type: add `from = UserV1`",
    );
    refuses(
        "#[collection(from = Old)] struct User { #[key] id: String }",
        "Old",
        "needs a version number: add `version = 2`",
    );
    refuses(
        "#[collection(before_write = tidy)] struct Address { zip: String }",
        "Address",
        "`version`, `from` and `before_write` belong to the type with the `#[key]`",
    );
    refuses("#[collection(2)] struct User { #[key] id: String }", "2", words);
    refuses(
        "#[collection(index())] struct User { #[key] id: String }",
        "index",
        "name the fields in parentheses",
    );
    refuses(
        r#"#[collection("a", "b")] struct User { #[key] id: String }"#,
        r#""b""#,
        "duplicate topic name",
    );
    refuses(
        "struct Address { #[index] zip: String }",
        "#[index]",
        "write it there, as in `index(address.zip)`",
    );
    refuses(
        "struct User { #[key] id: String, #[index(uniq)] email: String }",
        "uniq",
        "expected `#[index]`, `#[index(unique)]` or `#[index(text)]`",
    );
}

#[test]
fn a_topic_has_a_name_that_kafka_takes() {
    for name in ["", ".", "..", "my users", "straße", &"a".repeat(250)] {
        let source = format!(r#"#[collection("{name}")] struct User {{ #[key] id: String }}"#);
        refuses(
            &source,
            &format!(r#""{name}""#),
            "a topic name has 1 to 249 ASCII letters",
        );
    }
    refuses(
        "struct Größe { #[key] id: String }",
        "Größe",
        "set one with `#[collection(\"…\")]`",
    );
}

#[test]
fn a_key_is_one_value_that_each_row_has() {
    refuses(
        r#"#[collection("users")] struct User { id: String }"#,
        r#""users""#,
        "add `#[key]` to a field",
    );
    refuses(
        "struct User { #[key(first)] id: String }",
        "#[key(first)]",
        "`#[key]` takes no arguments",
    );
    refuses(
        "struct User { #[key] #[key] id: String }",
        "#[key]",
        "duplicate `#[key]`",
    );
    refuses(
        "struct User { #[key] id: Option<String> }",
        "Option<String>",
        "cannot be an `Option`",
    );
    refuses("struct User { #[key] id: Vec<String> }", "Vec<String>", "not a list");
    refuses(
        "struct User { #[key] #[serde(skip)] id: String }",
        "String",
        "a key must use its type's own serialization",
    );
    refuses(
        r#"struct User { #[key] #[serde(with = "hex")] id: Id }"#,
        "Id",
        "a key must use its type's own serialization",
    );
}

/// All errors that the code for `source` ends in.
fn later(source: &str) -> Vec<String> {
    let input: DeriveInput = syn::parse_str(source).expect("the source is a struct");
    let code = expand(&input).unwrap_or_else(Error::into_compile_error).to_string();
    assert!(
        code.contains(":: Row for User"),
        "the rest of the code is there, so that there is no other error: {code}"
    );
    code.split("compile_error ! {")
        .skip(1)
        .map(|error| error.split('"').nth(1).unwrap_or_default().to_owned())
        .collect()
}

#[test]
fn some_indexes_are_refused() {
    let key = "a key field cannot be indexed, because stored rows may omit it: use `get`";
    assert_eq!(later("struct User { #[key] #[index] id: String }"), [key]);
    assert_eq!(
        later("#[collection(index(city, id))] struct User { #[key] id: String, city: String }"),
        [key]
    );
    assert_eq!(
        later("struct User { #[key] id: String, #[index(unique)] email: String }"),
        [""; 0]
    );
}

#[test]
fn indexes_name_fields_by_their_handles() {
    let input: DeriveInput = syn::parse_str(
        "#[collection(unique(city, address.zip))] struct User { #[key] id: String, #[index] city: String }",
    )
    .expect("the source is a struct");
    let code = expand(&input).expect("it is a row").to_string().replace(' ', "");
    assert!(code.contains("Indexed::over(row.city)"), "{code}");
    assert!(code.contains("Indexed::over(row.address.zip)]).unique()"), "{code}");
    assert_eq!(code.matches(".unique()").count(), 1, "{code}");
}

#[test]
fn names_are_those_of_serde() {
    for (rule, name) in [
        (None, "post_code"),
        (Some("lowercase"), "post_code"),
        (Some("snake_case"), "post_code"),
        (Some("UPPERCASE"), "POST_CODE"),
        (Some("SCREAMING_SNAKE_CASE"), "POST_CODE"),
        (Some("PascalCase"), "PostCode"),
        (Some("camelCase"), "postCode"),
        (Some("kebab-case"), "post-code"),
        (Some("SCREAMING-KEBAB-CASE"), "POST-CODE"),
    ] {
        assert_eq!(renamed("post_code", rule), name, "{rule:?}");
    }
    assert_eq!(renamed("_id", Some("camelCase")), "id");
}

#[test]
fn a_type_names_its_topic() {
    for (name, topic) in [
        ("User", "user"),
        ("UserAccount", "user_account"),
        ("HTTPRoute", "http_route"),
        ("V2Row", "v2_row"),
    ] {
        assert_eq!(snake_case(name), topic);
    }
}
