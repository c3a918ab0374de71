//! Import of real-world CSV variants, and spreadsheet-safe export.

use super::{exported, file_of, imported, lines, lines_of, options};
use crate::{Decimal, FieldTypes, Format, ImportOptions, Settings, Totals};

const PLAIN: &str = "id,name,zip,price,vip\n1,Zoë €,01234,1.5,TRUE\n2,\"B, \"\"o\"\"\",12345,,false\n";
const ROWS: [&str; 2] = [
    r#"1 {"id":1,"name":"Zoë €","zip":"01234","price":1.5,"vip":true}"#,
    r#"2 {"id":2,"name":"B, \"o\"","zip":"12345","vip":false}"#,
];

fn csv(values: &[&str]) -> String {
    let rows = values
        .iter()
        .zip(b'a'..)
        .map(|(value, key)| (vec![key], value.as_bytes().to_vec(), None));
    String::from_utf8(exported(&rows.collect::<Vec<_>>(), Settings::new(), Format::Csv)).unwrap()
}

#[test]
fn csv_dialects_and_encodings_give_same_rows() {
    let semicolons = "id;name;zip;price;vip\n1;Zoë €;01234;1,5;TRUE\n2;\"B, \"\"o\"\"\";12345;;false\n";
    let utf_16 = format!("\u{feff}{}", semicolons.replace(';', "\t"));
    let files: [Vec<u8>; 10] = [
        PLAIN.into(),
        PLAIN.trim_end().into(),
        format!("\u{feff}{}", PLAIN.replace('\n', "\r\n")).into(),
        PLAIN.replace('\n', "\r").into(),
        PLAIN.replace('\n', ",,\n").into(),
        format!("Customers, by id\n\n{PLAIN},,,,\n\n").into(),
        PLAIN.replace("id,name", "id, name").replace("1,Z", " 1 , Z").into(),
        semicolons.into(),
        format!("sep=;\r\n{semicolons}").into(),
        utf_16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    for file in files {
        assert_eq!(
            lines(&file, &options(&["ID"])).unwrap().0,
            ROWS,
            "{}",
            file.escape_ascii()
        );
    }
}

#[test]
fn amounts_and_codes_stay_text() {
    let (rows, notes) = lines("id,b,c,d\n1,(7),31.01.2024,007\n", &options(&["id"])).unwrap();
    assert_eq!(rows, [r#"1 {"id":1,"b":"(7)","c":"31.01.2024","d":"007"}"#]);
    assert_eq!(
        ["\"b\"", "\"c\"", "\"d\""].map(|part| notes.contains(part)),
        [true, false, false],
        "{notes}"
    );
    let as_text = ImportOptions {
        texts: vec!["id".to_owned()],
        ..options(&["id"])
    };
    assert_eq!(
        lines("id,n:text,q\n1,2,'=3\n", &as_text).unwrap().0,
        [r#"1 {"id":"1","n":"2","q":"'=3"}"#]
    );
}

#[test]
fn a_number_whose_value_depends_on_the_notation_is_an_error() {
    for separator in [",", ";", "\t", "|"] {
        for (first, cell, other) in [
            ("950", "1.200", "x"),
            ("950", "1.234", "x"),
            ("3.450", "3.450", "x"),
            ("", "1.234", "2,75"),
            ("", "1.234", "12,50 €"),
            ("7", "1,500", "x"),
            ("1,5", "1.200", "x"),
            ("12,50", "1.234,50", "x"),
            ("12.5", "1,234.50", "x"),
        ] {
            let text = format!("id;n;other\na;\"{first}\";\nb;\"{cell}\";\"{other}\"\n").replace(';', separator);
            let problem = lines(&text, &options(&["id"])).unwrap_err();
            let line = if first == cell { 2 } else { 3 };
            assert!(
                problem.starts_with(&format!("line {line}: column \"n\" contains \"{cell}\""))
                    && problem.contains("--decimal comma"),
                "{text}{problem}"
            );
        }
    }
    assert!(lines("id;lat\na;59.913\n", &options(&["id"])).is_err());
}

#[test]
fn rows_of_totals_need_a_decision() {
    for label in [
        "Total",
        "TOTAL:",
        "Summe",
        "Gesamtergebnis",
        "North Total",
        "Total (EUR)",
        "Total 2026",
        "Summe Q1",
        "合計",
    ] {
        let text = format!("item,n\ntea,1\n{label},1.000\nTotal Recall,2\n");
        let read = |totals| {
            let mut import = options(&["item"]);
            (import.totals, import.decimal) = (totals, (totals == Some(Totals::Keep)).then_some(Decimal::Comma));
            lines_of(import.read(file_of(text.as_bytes()), FieldTypes::default()))
        };
        let problem = read(None).unwrap_err();
        assert!(
            problem.starts_with(&format!("line 3: \"{label}\"")) && problem.contains("--totals skip"),
            "{problem}"
        );
        assert_eq!(
            read(Some(Totals::Skip)).unwrap().0,
            [
                r#"tea {"item":"tea","n":1}"#,
                r#"Total Recall {"item":"Total Recall","n":2}"#
            ]
        );
        assert_eq!(read(Some(Totals::Keep)).unwrap().0.len(), 3);
    }
}

#[test]
fn rows_of_totals_are_recognized_by_their_sums() {
    for (rows, line) in [
        ("tea;450;\nrice;500;\nAlles;950;", 4),
        ("tea;1;4,50 €\nrice;2;1.000,25 €\nΣ;3;1.004,75 €", 4),
        ("a;10;2.5\nb;-5;3.5\nc;30;6\nOverall;35;4.0\n;;", 5),
        ("a;20.33;\nb;33.33;\nc;46.33;\nAll;100.00;", 5),
        ("1;10;\n2;20;\nAll;30;", 4),
        ("a;1;\nb;2;\nTotal sales;3;\nc;7;", 4),
    ] {
        let text = format!("item;n;price\n{rows}\n");
        let problem = lines(&text, &options(&["item"])).unwrap_err();
        assert!(
            problem.starts_with(&format!("line {line}:")) && problem.contains("--totals skip"),
            "{text}{problem}"
        );
        let mut import = options(&["item"]);
        import.totals = Some(Totals::Skip);
        let (kept, notes) = lines_of(import.read(file_of(text.as_bytes()), FieldTypes::default())).unwrap();
        assert_eq!(kept.len(), rows.lines().filter(|row| *row != ";;").count() - 1);
        assert!(notes.contains("rows of totals that were skipped: 1"), "{notes}");
    }
    for rows in [
        "a;1;10\nb;2;20\nc;3;30",
        "a;3;0\nb;4;0\nc;7;0",
        "1;450;\n2;500;\n3;950;",
        "a;450;\nb;500;\nc;950;\nd;20;",
        "a;450;\nb;450;",
        "a;450;\nb;500;\nTotal Recall;951;",
    ] {
        let (kept, _) = lines(format!("item;n;price\n{rows}\n"), &options(&["item"])).unwrap();
        assert_eq!(kept.len(), rows.lines().count());
    }
}

#[test]
fn duplicate_keys_are_named_by_their_lines() {
    let read = imported(b"Title\nid,n\na,1\n\nb,\"x\ny\"\nc,3\nd,4\nb,5\n", &options(&["id"])).unwrap();
    let problem = read.positions.reject_duplicates(&mut read.spool.finish().unwrap());
    let problem = problem.unwrap_err().to_string();
    assert!(
        problem.starts_with("line 5 and line 9 have the same key, \"b\""),
        "{problem}"
    );
}

#[test]
fn a_point_is_decimal_if_the_file_shows_it() {
    for text in [
        "id,n\na,1.125\n",
        "id,n,m\na,1.125,0.5\nb,7,\n",
        "id;n\na;1.125\nb;0.125\n",
        "id\tn\na\t1.125\nb\t2.5\n",
    ] {
        let (rows, notes) = lines(text, &options(&["id"])).unwrap();
        assert!(
            rows[0].starts_with(r#"a {"id":"a","n":1.125"#) && notes.is_empty(),
            "{text}"
        );
    }
    let export = csv(&[r#"{"n":1.125,"text":"1,5"}"#]);
    assert_eq!(
        lines(export, &options(&[])).unwrap().0,
        [r#"a {"n":1.125,"text":"1,5"}"#]
    );
}

#[test]
fn declared_decimal_separator_overrides_detection() {
    for (cell, with_point, with_comma) in [
        ("1.200", "1.200", "1200"),
        ("1,200", "1200", "1.200"),
        ("-1.234.567,50", "", "-1234567.50"),
        ("1,234.5", "1234.5", ""),
        ("1.5", "1.5", ""),
        ("1,5", "", "1.5"),
        ("0.125", "0.125", ""),
        ("1234.567", "1234.567", ""),
        ("1,5e-3", "", "1.5e-3"),
        ("7", "7", "7"),
        ("007", "", ""),
        ("1,2,3", "", ""),
        ("31.01.2024", "", ""),
    ] {
        for (decimal, number) in [(Decimal::Point, with_point), (Decimal::Comma, with_comma)] {
            for separator in [',', ';'] {
                let file = file_of(format!("id{separator}n\na{separator}\"{cell}\"\n").as_bytes());
                let mut import = options(&["id"]);
                import.decimal = Some(decimal);
                let read = import.read(file, FieldTypes::default());
                let value = match number {
                    "" => format!("\"{cell}\""),
                    number => number.to_owned(),
                };
                assert_eq!(
                    lines_of(read).unwrap().0,
                    [format!(r#"a {{"id":"a","n":{value}}}"#)],
                    "{decimal:?}"
                );
            }
        }
    }
}

#[test]
fn stray_quote_in_tsv_does_not_swallow_rows() {
    let problem = lines("id\tsize\n1\t\"big\n2\tsmall\n3\t6\"\n", &options(&["id"])).unwrap_err();
    assert!(problem.starts_with("line 2: a cell starts with a quote"), "{problem}");
    let rows = lines("id\tnote\n1\t\"two\nlines\"\n", &options(&["id"])).unwrap().0;
    assert_eq!(rows, [r#"1 {"id":1,"note":"two\nlines"}"#]);
}

#[test]
fn quotes_inside_cell_are_preserved_or_rejected() {
    for text in [
        "id\tsize\n1\t\"big\" pipe\n",
        "id,size\n1,\"a \"b\" c\"\n",
        "id,size\n1,\"big\n2,6\" pipe\n",
    ] {
        let problem = lines(text, &options(&["id"])).unwrap_err();
        assert!(
            problem.starts_with("line 2: a cell has text after its closing quote"),
            "{problem}"
        );
    }
    let text = "\"Pipes\" of 2024\nid, a, b\n1,6\" \"x\" y,\"c\"\"\" \n";
    assert_eq!(
        lines(text, &options(&["id"])).unwrap().0,
        [r#"1 {"id":1,"a":"6\" \"x\" y","b":"c\""}"#]
    );
}

#[test]
fn preserves_codes_and_long_numbers_verbatim() {
    let read = |cells: [&str; 2]| lines(format!("id,n\na,{}\nb,{}\n", cells[0], cells[1]), &options(&["id"])).unwrap();
    for cell in ["12E3", "1e5", "007", "+47", "NaN", "inf", "true", "null"] {
        let (rows, notes) = read([cell, "5003"]);
        assert_eq!(
            rows,
            [
                format!(r#"a {{"id":"a","n":"{cell}"}}"#),
                r#"b {"id":"b","n":"5003"}"#.to_owned()
            ]
        );
        assert!(
            notes.contains("\"n\" was read as text") && notes.contains("line 2"),
            "{notes}"
        );
    }
    for cells in [
        ["1e5", "0.5"],
        ["1e-05", "7"],
        ["1.0E10", "7"],
        ["123456789012345678901234567890", "7"],
        ["0.1234567890123456789012", "7"],
    ] {
        assert_eq!(read(cells).0[0], format!(r#"a {{"id":"a","n":{}}}"#, cells[0]));
    }
}

#[test]
fn errors_report_line_number() {
    for (text, said) in [
        (
            &b"id,a\r\n1,\"x\r\ny\"\r\n\r\n2,b,c\r\n"[..],
            "line 5: found 3 cells, but the header on line 1 has 2 columns",
        ),
        (b"id,a\n\n1\n", "line 3: found 1 cells"),
        (b"id,a\n,x\n", "line 2: key column \"id\" has no string or number"),
        (b"id,a\n1,x\nid,a\n", "line 3: the header is repeated"),
        (b"id,a,a\n", "line 1: two columns are named \"a\""),
        (
            b"id,a\n1,x\n2,\xe9\n",
            "line 3: invalid UTF-8: name the file's encoding with --encoding",
        ),
        (b"id,a\n1,\"x\n2,y\n", "row 2 of the file has an unclosed quote"),
        (
            b"nr;a\n1;2\n",
            "no header line has the --key column \"id\"; line 1 has \"nr\", \"a\"",
        ),
    ] {
        let problem = lines(text, &options(&["id"])).unwrap_err();
        assert!(problem.starts_with(said), "{problem}");
    }
}

#[test]
fn export_escapes_spreadsheet_formulas() {
    let file = csv(&[
        r#"{"=a":"=1+1","n":-1}"#,
        r#"{"=a":" @x"}"#,
        r#"{"=a":"'-2"}"#,
        r#"{"=a":"\t+1,"}"#,
    ]);
    assert_eq!(file, "_key,'=a,n\na,'=1+1,-1\nb,' @x,\nc,''-2,\nd,\"'\t+1,\",\n");
}

#[test]
fn edited_cell_overrides_rest_column() {
    let file = csv(&[r#"{"zip":"12345","note":null}"#]);
    assert_eq!(file, "_key,zip:text,note,_rest\na,12345,,\"{\"\"note\"\":null}\"\n");
    let rows = lines(file.replace(",,", ",new,"), &options(&[])).unwrap().0;
    assert_eq!(rows, [r#"a {"zip":"12345","note":"new"}"#]);
}

#[test]
fn exported_empty_strings_can_be_parts_of_a_key() {
    let file = csv(&[r#"{"a":"x","b":""}"#, r#"{"a":"","b":"y"}"#, r#"{"a":"","b":""}"#]);
    let (rows, _) = lines(&file, &options(&["a", "b"])).unwrap();
    let mut keys = Vec::from_iter(rows.iter().map(|row| row.split_once(' ').unwrap().0));
    keys.sort_unstable();
    assert_eq!(keys, ["/", "/y", "x/"]);
    for (file, keys) in [(file, &["a"][..]), (csv(&[r#"{"a":"x","b":null}"#]), &["a", "b"][..])] {
        let problem = lines(file, &options(keys)).unwrap_err();
        assert!(problem.contains("has no string or number"), "{problem}");
    }
}
