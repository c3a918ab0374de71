//! `--key-field`: builds a record's key from fields of its JSON value.

use std::borrow::Cow;

use bytes::Bytes;
use client::Cluster;
use model::{FieldPath, KeyFormat, Picker, json};

use crate::cluster_args::topic_setting;
use crate::error::{ToolError, did_you_mean, failed};

#[derive(Debug)]
pub(super) struct KeyFields {
    paths: Vec<FieldPath>,
    /// One string per path: joins the fields into the key's text.
    text: KeyFormat,
    /// The topic's `kv.key`: validates and encodes that text.
    stored: KeyFormat,
}

impl KeyFields {
    /// Returns `None` if `paths` is empty.
    pub(super) async fn for_topic(
        cluster: &Cluster,
        topic: &str,
        paths: &[FieldPath],
    ) -> Result<Option<Self>, ToolError> {
        if paths.is_empty() {
            return Ok(None);
        }
        // The permission to write does not include the permission to read settings. Text could be misread as a binary number.
        let setting = topic_setting(cluster, topic, "kv.key").await.map_err(|problem| {
            failed!(
                "cannot read kv.key of {topic}, which says how to encode --key-field: {problem}\n  allow DescribeConfigs on the topic, or \
                 pass the keys with --key-delimiter"
            )
        })?;
        let format = |name: &str| name.parse::<KeyFormat>().map_err(ToolError::failed);
        Ok(Some(KeyFields {
            paths: paths.to_vec(),
            text: format(&vec!["string"; paths.len()].join("/"))?,
            stored: format(setting.as_deref().unwrap_or("bytes"))?,
        }))
    }

    /// Builds the key from a JSON value.
    pub(super) fn key_of(&self, value: &[u8]) -> Result<Bytes, String> {
        let message = |error: model::Error| error.to_string();
        Picker::new([]).pick(value).map_err(message)?;
        let object = String::from_utf8_lossy(value);
        let fields = self.paths.iter().map(|path| field_text(&object, path));
        let fields = fields.collect::<Result<Vec<_>, _>>()?;
        let fields: Vec<&str> = fields.iter().map(|field| &**field).collect();
        let text = self.text.join(&fields).map_err(message)?;
        Ok(Bytes::copy_from_slice(&self.stored.stored(&text).map_err(message)?))
    }
}

/// Returns a string field's contents, or a number's literal text. If a name is duplicated, the last one wins, as in
/// queries.
fn field_text<'a>(object: &'a str, path: &FieldPath) -> Result<Cow<'a, str>, String> {
    let mut value = object;
    for name in path.names() {
        let mut members: Vec<(Cow<'a, str>, &'a str)> = Vec::new();
        json::each_member(value, |name, value| {
            members.extend(name.to_str().map(|name| (name, value)))
        });
        let Some((_, inner)) = members.iter().rfind(|(member, _)| member == name) else {
            let hint = did_you_mean(name, members.iter().map(|(member, _)| &**member));
            return Err(format!("the value has no field {path}{hint}"));
        };
        value = *inner;
    }
    let found = match value.as_bytes() {
        b"\"\"" => "an empty string",
        [b'"', ..] => match json::Text::of(value.as_bytes()).and_then(json::Text::to_str) {
            Some(text) => return Ok(text),
            None => "invalid Unicode",
        },
        [b'-' | b'0'..=b'9', ..] => return Ok(Cow::Borrowed(value)),
        [b'{', ..] => "an object",
        [b'[', ..] => "a list",
        _ => value,
    };
    Err(format!(
        "field {path} is {found}, but a key needs a non-empty string or a number"
    ))
}
