use serde::Serialize;

use super::{Cell, Color, Format, OutputArgs, Page, Report, human_bytes};

#[derive(Serialize)]
struct TestRow {
    name: &'static str,
    count: u64,
    nothing: Option<u8>,
}

#[derive(Serialize)]
struct Rows(Vec<TestRow>);

impl Report for Rows {
    fn draw(&self, page: &mut Page) {
        page.heading("rows");
        let row = |it: &TestRow| vec![Cell::good(it.name), Cell::plain(it.count), Cell::or_dash(it.nothing)];
        page.table(&["name", ">count", "nothing"], self.0.iter().map(row).collect());
    }
}

fn rendered(output: Format) -> String {
    let args = OutputArgs {
        output,
        color: Color::Never,
    };
    let rows = Rows(vec![
        TestRow {
            name: "a: \"b\"\n\u{1b}[31m",
            count: 1000,
            nothing: None,
        },
        TestRow {
            name: "größe",
            count: 7,
            nothing: Some(1),
        },
    ]);
    args.render(&rows).unwrap()
}

fn strip_colors(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}

#[test]
fn table_aligns_columns_and_escapes_control_characters() {
    let text = strip_colors(&rendered(Format::Table));
    let lines: Vec<&str> = text.lines().collect();
    let expected = [
        "rows",
        "NAME                COUNT  NOTHING",
        "a: \"b\"\\n\\u{1b}[31m   1000  -",
        "größe                   7  1",
    ];
    assert_eq!(lines, expected, "{text}");
}

#[test]
fn json_and_yaml_keep_original_values() {
    let json: serde_json::Value = serde_json::from_str(&rendered(Format::Json)).unwrap();
    assert_eq!(json[0]["name"], "a: \"b\"\n\u{1b}[31m");
    assert_eq!(
        (json[1]["count"].as_u64(), json[1]["nothing"].as_u64()),
        (Some(7), Some(1))
    );
    let yaml = rendered(Format::Yaml);
    assert!(
        yaml.contains("name: größe\n") && yaml.contains("count: 1000\n"),
        "{yaml}"
    );
}

#[test]
fn formats_sizes_with_binary_units() {
    assert_eq!(
        [0, 1023, 1024, 1_572_864].map(human_bytes),
        ["0 B", "1023 B", "1.0 KiB", "1.5 MiB"]
    );
    assert_eq!(human_bytes(u64::MAX), "16384.0 PiB");
}
