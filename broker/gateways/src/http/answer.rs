//! Answers: JSON, and errors that say what to do.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use model::{Error, Revision, Values};
use serde_json::{Map, Value, json};

/// Why a request was not done.
#[derive(Debug)]
pub(super) struct Refusal {
    status: StatusCode,
    /// One word for the error, a sentence, and what else is known.
    fields: Map<String, Value>,
    allow: Option<&'static str>,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, error: &str, message: &str) -> Self {
        let mut fields = Map::new();
        fields.insert("error".to_owned(), error.into());
        fields.insert("message".to_owned(), message.into());
        Refusal {
            status,
            fields,
            allow: None,
        }
    }

    /// There is no such table.
    pub(super) fn no_topic(name: &str) -> Self {
        let message = format!("there is no topic '{name}'");
        Refusal::new(StatusCode::NOT_FOUND, "not_found", &message).with("topic", name)
    }

    pub(super) fn method(allowed: &'static str) -> Self {
        let message = format!("this can be asked by {allowed}");
        Refusal {
            allow: Some(allowed),
            ..Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "method", &message)
        }
    }

    pub(super) fn late_body() -> Self {
        Refusal::new(
            StatusCode::REQUEST_TIMEOUT,
            "late",
            "the body did not arrive in time: nothing was written",
        )
    }

    /// The same where an index is being built: if the time was over, that is why.
    pub(super) fn while_building(self) -> Self {
        match self.status {
            StatusCode::GATEWAY_TIMEOUT => Refusal::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "building",
                "an index of the table is being built, which goes on: try again soon",
            ),
            _ => self,
        }
    }

    pub(super) fn of_guard(reason: String) -> Self {
        Refusal::new(StatusCode::FORBIDDEN, "forbidden", &reason)
    }

    fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }

    /// The same where the request had asked it: not the row is at fault, but what was asked. Nobody asks for a value that another
    /// row has in a unique index.
    pub(super) fn of_precondition(mut self) -> Self {
        let is_asked = !self.fields.contains_key("index");
        if is_asked && matches!(self.status, StatusCode::NOT_FOUND | StatusCode::CONFLICT) {
            self.status = StatusCode::PRECONDITION_FAILED;
        }
        self
    }

    /// Another node has to do it, and this one has done nothing.
    pub(super) fn is_elsewhere(&self) -> bool {
        self.status == StatusCode::MISDIRECTED_REQUEST
    }

    /// Whether it can be for what the rows are by now.
    pub(super) fn is_of_rows(&self) -> bool {
        self.status.is_client_error() && !self.is_elsewhere() || self.status == StatusCode::INSUFFICIENT_STORAGE
    }

    /// What has kept it from being done.
    pub(super) fn reason(&self) -> String {
        let reason = self.fields.get("reason").or_else(|| self.fields.get("message"));
        reason.and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    pub(super) fn into_response(self) -> Response {
        let mut response = json(self.status, &Value::Object(self.fields));
        if let Some(allowed) = self.allow {
            response
                .headers_mut()
                .insert(header::ALLOW, HeaderValue::from_static(allowed));
        }
        if self.status == StatusCode::REQUEST_TIMEOUT {
            // The rest of the body may still come.
            response
                .headers_mut()
                .insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response
                .headers_mut()
                .insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::NotFound { .. } => StatusCode::NOT_FOUND,
            Error::Exists { .. } => StatusCode::CONFLICT,
            Error::Conflict { .. } => StatusCode::PRECONDITION_FAILED,
            Error::Invalid { .. } | Error::NeedsIndex { .. } => StatusCode::BAD_REQUEST,
            Error::Decode { .. } => StatusCode::INTERNAL_SERVER_ERROR,
            Error::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Error::Full(_) => StatusCode::INSUFFICIENT_STORAGE,
            Error::Timeout => StatusCode::GATEWAY_TIMEOUT,
            Error::Elsewhere(_) => StatusCode::MISDIRECTED_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Refusal {
            status,
            fields: error.to_json(),
            allow: None,
        }
    }
}

pub(super) fn json(status: StatusCode, body: &Value) -> Response {
    let mut text = body.to_string();
    text.push('\n');
    let mut response = json_text(Body::from(text));
    *response.status_mut() = status;
    response
}

/// JSON that is text already.
pub(super) fn json_text(text: Body) -> Response {
    let mut response = Response::new(text);
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// A row was written.
pub(super) fn written(revision: Revision) -> Response {
    let mut response = json(StatusCode::OK, &json!({ "revision": revision.to_string() }));
    response.headers_mut().insert(header::ETAG, tag(revision));
    response
}

/// A revision as an entity tag.
pub(super) fn tag(revision: Revision) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\"")).expect("digits and a colon can stand in a header")
}

/// A value as it is stored.
pub(super) fn value(value: Body, values: Values, revision: Revision) -> Response {
    let kind = match values {
        Values::Json => "application/json",
        Values::Bytes => "application/octet-stream",
    };
    let mut response = Response::new(value);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(header::ETAG, tag(revision));
    // A browser must not take a value for a page.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
