//! The JSON form of errors, from which a client reconstructs the same error.

use serde_json::{Map, Value, json};

use crate::{Error, Revision};

impl Error {
    /// The stable error code, such as `not_found`.
    pub fn word(&self) -> &'static str {
        match self {
            Error::NotFound { .. } => "not_found",
            Error::Exists { .. } => "exists",
            Error::Conflict { .. } => "conflict",
            Error::Invalid { .. } => "invalid",
            Error::NeedsIndex { .. } => "needs_index",
            Error::Decode { .. } => "decode",
            Error::TooLarge { .. } => "too_large",
            Error::Full(_) => "full",
            Error::Timeout => "timeout",
            Error::Unavailable(_) | Error::Elsewhere(_) | Error::Locked(_) => "unavailable",
        }
    }

    /// Serializes the error as `error` (the code), `message`, and the fields of the variant.
    pub fn to_json(&self) -> Map<String, Value> {
        let fields = match self {
            Error::NotFound { key } => json!({ "key": key }),
            Error::Exists { key, index: None } => json!({ "key": key }),
            Error::Exists { key, index } => json!({ "key": key, "index": index }),
            Error::Conflict { key, current } => {
                json!({ "key": key, "current": current.map(|current| current.to_string()) })
            }
            Error::Invalid { field: Some(field), .. } => json!({ "field": field }),
            Error::Invalid { field: None, .. } | Error::Timeout => json!({}),
            Error::NeedsIndex { topic, fields } => json!({ "topic": topic, "fields": fields }),
            Error::Decode { key, reason } => json!({ "key": key, "reason": reason }),
            Error::TooLarge { what, limit } => json!({ "what": what, "limit": limit }),
            Error::Full(reason) | Error::Unavailable(reason) | Error::Elsewhere(reason) | Error::Locked(reason) => {
                json!({ "reason": reason })
            }
        };
        let mut object = Map::new();
        object.insert("error".to_owned(), self.word().into());
        object.insert("message".to_owned(), self.to_string().into());
        if let Value::Object(fields) = fields {
            object.extend(fields);
        }
        object
    }

    /// Parses the output of [`Error::to_json`]. Returns `None` if the code is unknown or a field is missing.
    pub fn from_json(object: &Map<String, Value>) -> Option<Error> {
        let find = |name: &str| object.get(name).and_then(Value::as_str).map(str::to_owned);
        let reason = || find("reason").or_else(|| find("message")).unwrap_or_default();
        Some(match find("error")?.as_str() {
            "not_found" => Error::NotFound { key: find("key")? },
            "exists" => Error::Exists {
                key: find("key")?,
                index: find("index"),
            },
            "conflict" => Error::Conflict {
                key: find("key")?,
                current: match find("current") {
                    Some(current) => Some(current.parse::<Revision>().ok()?),
                    None => None,
                },
            },
            "invalid" => Error::Invalid {
                field: find("field"),
                reason: reason(),
            },
            "needs_index" => Error::NeedsIndex {
                topic: find("topic")?,
                fields: serde_json::from_value(object.get("fields")?.clone()).ok()?,
            },
            "decode" => Error::Decode {
                key: find("key")?,
                reason: reason(),
            },
            "too_large" => Error::TooLarge {
                what: find("what")?,
                limit: object.get("limit")?.as_u64()?,
            },
            "full" => Error::Full(reason()),
            "timeout" => Error::Timeout,
            "unavailable" => Error::Unavailable(reason()),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_round_trip_through_json() {
        let (key, reason) = ("ana".to_owned(), "why".to_owned());
        let current = Some(Revision {
            partition: 1,
            offset: 41,
        });
        for error in [
            Error::NotFound { key: key.clone() },
            Error::Exists {
                key: key.clone(),
                index: None,
            },
            Error::Exists {
                key: key.clone(),
                index: Some("email".to_owned()),
            },
            Error::Conflict {
                key: key.clone(),
                current,
            },
            Error::Conflict {
                key: key.clone(),
                current: None,
            },
            Error::invalid("why"),
            Error::Invalid {
                field: Some("age".to_owned()),
                reason: reason.clone(),
            },
            Error::NeedsIndex {
                topic: "users".to_owned(),
                fields: vec!["city".to_owned()],
            },
            Error::Decode {
                key,
                reason: reason.clone(),
            },
            Error::TooLarge {
                what: reason.clone(),
                limit: 7,
            },
            Error::Full(reason.clone()),
            Error::Unavailable(reason),
            Error::Timeout,
        ] {
            assert_eq!(Error::from_json(&error.to_json()), Some(error));
        }
        assert_eq!(Error::from_json(&Map::new()), None);
    }
}
