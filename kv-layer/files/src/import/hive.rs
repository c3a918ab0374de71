//! Hive partitioning: a folder named `name=value` gives a field to the rows of all files below it.

use std::collections::HashSet;

use model::columns::{Column, Scalar};
use percent_encoding::percent_decode_str;

use crate::error::quoted;
use crate::field_types::FieldType;
use crate::json::{Number, push_text};
use crate::{Error, FieldTypes, Result};

/// The partition value that stands for `null`.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

/// The partition fields of one file: names, and values unless they are `null`.
type Partition = Vec<(String, Option<String>)>;

/// Partition fields with their values encoded as JSON.
type Fields = Vec<(String, Vec<u8>)>;

/// The partition fields of each file.
///
/// A field is an integer or a boolean if all its values are. Otherwise it is text, and also if it is in `texts` or is text in the table.
pub(super) fn partition_fields(paths: &[String], texts: &[String], in_table: &FieldTypes) -> Result<Vec<Fields>> {
    let partitions = paths
        .iter()
        .map(|path| parse_partition_path(path).map_err(|problem| Error::File(format!("{path}: {problem}"))));
    let partitions = partitions.collect::<Result<Vec<_>>>()?;
    let all = || partitions.iter().flatten();
    if let Some(unknown) = texts.iter().find(|text| all().all(|(name, _)| name != *text)) {
        bail!(
            "--text: there is no partition folder for {}; Parquet columns keep their types",
            quoted(unknown)
        );
    }
    let not_all = |fits: fn(&str) -> bool| -> HashSet<&String> {
        let mismatches = all().filter(|(_, value)| value.as_deref().is_some_and(|value| !fits(value)));
        mismatches.map(|(name, _)| name).collect()
    };
    let not_integers = not_all(|value| {
        let number = Number::of(value.as_bytes());
        number.is_some_and(|number| number.is_whole() && number.int().is_some())
    });
    let not_booleans = not_all(|value| value == "true" || value == "false");
    let field = |(name, value): &(String, Option<String>)| {
        let is_text = not_integers.contains(name) && not_booleans.contains(name)
            || texts.contains(name)
            || in_table.get(name) == Some(FieldType::Text);
        let mut json = Vec::new();
        match value {
            Some(value) if is_text => push_text(value, &mut json),
            value => json.extend_from_slice(value.as_deref().unwrap_or("null").as_bytes()),
        }
        (name.clone(), json)
    };
    Ok(partitions.iter().map(|it| it.iter().map(field).collect()).collect())
}

/// The column of a partition field, unless its value is `null`.
pub(super) fn column_of((name, json): &(String, Vec<u8>)) -> Option<Column> {
    let scalar = match json.first()? {
        b'n' => return None,
        b'"' => Scalar::Text,
        b't' | b'f' => Scalar::Boolean,
        _ => Scalar::BigInt,
    };
    Some(Column::new(name, scalar))
}

fn parse_partition_path(path: &str) -> Result<Partition, String> {
    let folders = path.rsplit_once('/').map_or("", |(folders, _)| folders);
    let decoded = |text: &str| match percent_decode_str(text).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err(format!(
            "{} in a folder name is not percent-encoded UTF-8: rename the folder",
            quoted(text)
        )),
    };
    let mut fields = Partition::new();
    for (name, value) in folders.split('/').filter_map(|folder| folder.split_once('=')) {
        let name = decoded(name)?;
        if fields.iter().any(|(known, _)| *known == name) {
            return Err(format!("two folders set the field {}: rename one", quoted(name)));
        }
        fields.push((name, Some(decoded(value)?).filter(|value| value != NULL)));
    }
    Ok(fields)
}
