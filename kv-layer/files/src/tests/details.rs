//! Headers, write times and encoded values in each format.

use super::{NOW_MS, imported, lines, options, origin, settings};
use crate::{Base64, Details, Format, Header, Row, Spool};

#[test]
fn details_round_trip_and_set_up_a_new_table() {
    let details = Details {
        headers: [
            (&b"a,\"b"[..], Some(&b"=1\n"[..])),
            (b"a", Some(b"\xff")),
            (b"", Some(b"")),
            (b"null", None),
        ]
        .map(|(key, value)| Header::new(key, value))
        .into(),
        timestamp: Some(NOW_MS - 1),
        ttl: Some(50),
        key: Some("long".to_owned()),
        encoded: Some(Base64(vec![0, 0, 0, 0, 1, 0xfe])),
        reader: Some(2),
    };
    let expired = Details {
        timestamp: Some(NOW_MS - 50),
        ..details.clone()
    };
    let value = br#"{"_kafka_record":"its own"}"#;
    for format in [Format::Parquet, Format::Csv, Format::JsonLines] {
        let (mut spool, mut file) = (Spool::new(&std::env::temp_dir(), 0).unwrap(), Vec::new());
        for (key, details) in [(b"1", &details), (b"2", &Details::default()), (b"3", &expired)] {
            let details = &details.to_json();
            spool
                .put(Row {
                    details,
                    ..Row::new(key, value)
                })
                .unwrap();
        }
        crate::write(&mut spool.finish().unwrap(), &origin(settings(&[])), format, &mut file).unwrap();

        let (read, mut found) = (imported(&file, &options(&[])).unwrap(), Vec::new());
        assert!(read.has_encoded_values);
        assert_eq!([&read.settings["kv.key"], &read.settings["kv.ttl.ms"]], ["long", "50"]);
        let visited = read.spool.finish().unwrap().each(|row| {
            assert_eq!(row.value, value);
            found.push(Details::parse(row.details).unwrap());
            Ok(())
        });
        visited.unwrap();
        assert_eq!(found, [details.clone(), Details::default()], "{format:?}");
    }
}

#[test]
fn rows_of_a_snapshot_without_timestamps_count_from_its_time() {
    for (ttl_ms, count) in [(NOW_MS, 0), (NOW_MS + 1, 1)] {
        let settings = settings(&[("kv.ttl.ms", &ttl_ms.to_string())]);
        let file = super::exported(&[(b"k".to_vec(), b"{}".to_vec(), None)], settings, Format::Parquet);
        assert_eq!(imported(&file, &options(&[])).unwrap().count, count);
    }
}

#[test]
fn an_expiry_in_seconds_and_invalid_details_are_errors() {
    let mut options = options(&[]);
    options.now_ms = 1_800_000_000_000;
    for (field, expected) in [
        (r#""_expires":1900000000"#, "line 1: _expires is 1900000000"),
        (r#""_kafka_record":{"header":[]}"#, "line 1: _kafka_record contains"),
    ] {
        let problem = lines(format!(r#"{{"_key":"k",{field}}}"#), &options).unwrap_err();
        assert!(problem.starts_with(expected), "{problem}");
    }
}
