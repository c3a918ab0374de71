//! Parquet files from other writers, and numbers that would lose precision as floats.

use std::sync::Arc;

use parquet::basic::Compression;
use parquet::data_type::{ByteArrayType, DataType, DoubleType};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::{exported, lines, options};
use crate::json::Number;
use crate::{Format, Settings};

/// A file of one row, with a value for each column.
fn file<T: DataType>(columns: &str, values: &[T::T]) -> Vec<u8> {
    let schema = parse_message_type(&format!("message m {{ {columns} }}")).unwrap();
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
    let properties = properties.set_dictionary_enabled(false).build();
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties)).unwrap();
    let mut group = file.next_row_group().unwrap();
    for value in values.chunks(1) {
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<T>().write_batch(value, None, None).unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    file.into_inner().unwrap()
}

#[test]
fn rejects_duplicate_columns_and_keeps_nan() {
    let read = |columns: &str| lines(file::<DoubleType>(columns, &[1.5, f64::NAN]), &options(&["id"]));
    let problem = read("required double id; required double id;").unwrap_err();
    assert_eq!(problem, "two columns are named \"id\": rename one");
    let (rows, notes) = read("required double id; required double n;").unwrap();
    assert_eq!(rows, [r#"1.5 {"id":1.5,"n":"NaN"}"#]);
    assert_eq!(notes, "");
}

#[test]
fn an_oversized_value_or_page_is_refused() {
    let mut file = file::<ByteArrayType>("required binary id (STRING);", &[vec![b'x'; 17 << 20].into()]);
    let problem = lines(&file, &options(&["id"])).unwrap_err();
    assert!(
        problem.starts_with("row 1: ") && !problem.contains("16777216"),
        "{problem}"
    );
    // The first page now declares 1.5 GiB, which takes a byte more. Its data is never reached.
    assert_eq!(file[4..7], [0x15, 0, 0x15]);
    file[7..12].copy_from_slice(&[0x80, 0x80, 0x80, 0x80, 0x0c]);
    let problem = lines(&file, &options(&["id"])).unwrap_err();
    assert!(
        problem.starts_with("row 1: a page") && problem.contains("exceeds the limit"),
        "{problem}"
    );
}

#[test]
fn high_precision_decimals_round_trip_exactly() {
    for number in [
        "99999999999999.99",
        "9007199254740993.0",
        "0.12345678901234567",
        "0.10000000000000001",
        "1e-400",
    ] {
        let row = format!(r#"{{"a":{{"n":[{number},1.5]}}}}"#);
        let file = exported(
            &[(b"k".to_vec(), row.clone().into(), None)],
            Settings::new(),
            Format::Parquet,
        );
        assert_eq!(lines(file, &options(&[])).unwrap().0, [format!("k {row}")]);
    }
    for float in [
        "0.30000000000000004",
        "0.10000000000000001",
        "1.5000000000000000000",
        "-0.0e5",
        "1E300",
    ] {
        assert!(Number::of(float.as_bytes()).unwrap().fits_float(), "{float}");
    }
}
