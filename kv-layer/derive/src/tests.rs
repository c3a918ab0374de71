//! The macro's compile errors and their spans. Valid input is tested in the `weir` crate.

use syn::{DeriveInput, Error};

use crate::expand::{expand, snake_case};
use crate::serde::apply_rename_rule;

/// Returns the source text that the error points to, and its message.
fn error(source: &str) -> (String, String) {
    let input: DeriveInput = syn::parse_str(source).expect("the source is a struct or an enum");
    let error = expand(&input).expect_err(source);
    (error.span().source_text().unwrap_or_default(), error.to_string())
}

#[track_caller]
fn rejects(source: &str, span: &str, reason: &str) {
    let (found, message) = error(source);
    assert!(found == span && message.contains(reason), "'{found}': {message}");
}

#[test]
fn rejects_unsupported_kinds_of_types() {
    rejects(
        "enum Role { Admin }",
        "enum",
        "a row type must be a struct; an enum can be a field",
    );
    rejects("struct User(#[key] String);", "User", "needs named fields");
    rejects("struct User;", "User", "needs named fields");
    rejects("struct User<T> { #[key] id: T }", "<T>", "cannot be generic");
    rejects(
        "#[serde(transparent)] struct User { #[key] id: String }",
        "User",
        "derive `Collection` on the type that is stored",
    );
}

#[test]
fn rejects_invalid_attribute_arguments() {
    let words =
        "expected the topic's name in quotes, `index(…)`, `unique(…)`, `text(…)`, `version`, `from` or `before_write`";
    rejects("#[collection(users)] struct User { #[key] id: String }", "users", words);
    rejects(
        r#"#[collection("users", edition = 2)] struct User { #[key] id: String }"#,
        "edition",
        words,
    );
    rejects(
        "#[collection(version = 2)] struct User { #[key] id: String }",
        "2",
        "needs the previous version's type: add `from = UserV1`",
    );
    rejects(
        "#[collection(from = Old)] struct User { #[key] id: String }",
        "Old",
        "needs a version number: add `version = 2`",
    );
    rejects(
        "#[collection(before_write = tidy)] struct Address { zip: String }",
        "Address",
        "`version`, `from` and `before_write` belong to the type with the `#[key]`",
    );
    rejects("#[collection(2)] struct User { #[key] id: String }", "2", words);
    rejects(
        "#[collection(index())] struct User { #[key] id: String }",
        "index",
        "name the fields in parentheses",
    );
    rejects(
        r#"#[collection("a", "b")] struct User { #[key] id: String }"#,
        r#""b""#,
        "duplicate topic name",
    );
    rejects(
        "struct Address { #[index] zip: String }",
        "#[index]",
        "write it there, as in `index(address.zip)`",
    );
    rejects(
        "struct User { #[key] id: String, #[index(uniq)] email: String }",
        "uniq",
        "expected `#[index]`, `#[index(unique)]` or `#[index(text)]`",
    );
}

#[test]
fn rejects_invalid_topic_names() {
    for name in ["", ".", "..", "my users", "straße", &"a".repeat(250)] {
        let source = format!(r#"#[collection("{name}")] struct User {{ #[key] id: String }}"#);
        rejects(
            &source,
            &format!(r#""{name}""#),
            "a topic name has 1 to 249 ASCII letters",
        );
    }
    rejects(
        "struct Größe { #[key] id: String }",
        "Größe",
        "set one with `#[collection(\"…\")]`",
    );
}

#[test]
fn rejects_missing_or_invalid_keys() {
    rejects(
        r#"#[collection("users")] struct User { id: String }"#,
        r#""users""#,
        "add `#[key]` to a field",
    );
    rejects(
        "struct User { #[key(first)] id: String }",
        "#[key(first)]",
        "`#[key]` takes no arguments",
    );
    rejects(
        "struct User { #[key] #[key] id: String }",
        "#[key]",
        "duplicate `#[key]`",
    );
    rejects(
        "struct User { #[key] id: Option<String> }",
        "Option<String>",
        "cannot be an `Option`",
    );
    rejects("struct User { #[key] id: Vec<String> }", "Vec<String>", "not a list");
    rejects(
        "struct User { #[key] #[serde(skip)] id: String }",
        "String",
        "a key must use its type's own serialization",
    );
    rejects(
        r#"struct User { #[key] #[serde(with = "hex")] id: Id }"#,
        "Id",
        "a key must use its type's own serialization",
    );
}

/// The messages of all `compile_error!` calls in the generated code.
fn compile_errors(source: &str) -> Vec<String> {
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
fn rejects_indexes_on_key_fields() {
    let key = "a key field cannot be indexed, because stored rows may omit it: use `get`";
    assert_eq!(compile_errors("struct User { #[key] #[index] id: String }"), [key]);
    assert_eq!(
        compile_errors("#[collection(index(city, id))] struct User { #[key] id: String, city: String }"),
        [key]
    );
    assert_eq!(
        compile_errors("struct User { #[key] id: String, #[index(unique)] email: String }"),
        [""; 0]
    );
}

#[test]
fn indexes_name_fields_by_their_handles() {
    let input: DeriveInput = syn::parse_str(
        "#[collection(unique(city, address.zip))] struct User { #[key] id: String, #[index] city: String }",
    )
    .expect("the source is a struct");
    let code = expand(&input)
        .expect("the struct is a valid row type")
        .to_string()
        .replace(' ', "");
    assert!(code.contains("Indexed::over(row.city)"), "{code}");
    assert!(code.contains("Indexed::over(row.address.zip)]).unique()"), "{code}");
    assert_eq!(code.matches(".unique()").count(), 1, "{code}");
}

#[test]
fn rename_all_matches_serde() {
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
        assert_eq!(apply_rename_rule("post_code", rule), name, "{rule:?}");
    }
    assert_eq!(apply_rename_rule("_id", Some("camelCase")), "id");
}

#[test]
fn default_topic_is_type_name_in_snake_case() {
    for (name, topic) in [
        ("User", "user"),
        ("UserAccount", "user_account"),
        ("HTTPRoute", "http_route"),
        ("V2Row", "v2_row"),
    ] {
        assert_eq!(snake_case(name), topic);
    }
}

#[test]
fn missing_fields_use_the_default_function_of_the_struct() {
    let source = r#"#[serde(default = "guest")] struct User { #[key] id: String, age: u32 }"#;
    let code = expand(&syn::parse_str(source).unwrap()).unwrap().to_string();
    assert!(code.replace(' ', "").contains("guest().age"), "{code}");
}
